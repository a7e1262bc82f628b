use std::cmp::Ordering;
use std::sync::Arc;

use super::MountError;

/// Maximum number of mounted routers.
pub const ROUTES_MAX: usize = 4096;

/// Maximum length of a prefix.
pub const PREFIX_BYTES_MAX: usize = 256;

/// Values by prefix, sorted. No prefix is below another one.
#[derive(Clone)]
pub(super) struct Table<T> {
    entries: Vec<(Arc<str>, T)>,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { entries: Vec::new() }
    }
}

impl<T> Table<T> {
    /// Returns the entry whose prefix is `path` or above it.
    ///
    /// Prefixes are sorted as if each had a slash at its end. In this order, all paths below a
    /// prefix follow it directly. So only the last prefix that is not greater than `path` can
    /// match.
    pub(super) fn find(&self, path: &str) -> Option<(&Arc<str>, &T)> {
        let behind = self.entries.partition_point(|(prefix, _)| order(prefix, path).is_le());
        let (prefix, value) = self.entries.get(behind.checked_sub(1)?)?;
        is_within(path, prefix).then_some((prefix, value))
    }

    pub(super) fn insert(&mut self, prefix: Arc<str>, value: T) -> Result<(), MountError> {
        let at = self.entries.partition_point(|(other, _)| order(other, &prefix).is_lt());
        let neighbours = [at.checked_sub(1), Some(at)].into_iter().flatten();
        let mut neighbours = neighbours.filter_map(|index| self.entries.get(index));
        if let Some((by, _)) = neighbours.find(|(other, _)| overlap(other, &prefix)) {
            return Err(MountError::Taken { prefix: (*prefix).into(), by: (**by).into() });
        }
        if self.entries.len() >= ROUTES_MAX {
            return Err(MountError::Full { prefix: (*prefix).into() });
        }
        self.entries.insert(at, (prefix, value));
        Ok(())
    }

    /// Replaces the value of a prefix, and returns the old one.
    pub(super) fn replace(&mut self, prefix: &str, value: T) -> Option<T> {
        let at = self.position(prefix)?;
        Some(std::mem::replace(&mut self.entries[at].1, value))
    }

    /// Removes a prefix, and returns its value.
    pub(super) fn remove(&mut self, prefix: &str) -> Option<T> {
        Some(self.entries.remove(self.position(prefix)?).1)
    }

    /// Removes `prefix`, each prefix below it, and the one above it.
    pub(super) fn remove_overlapping(&mut self, prefix: &str) {
        self.entries.retain(|(other, _)| !overlap(other, prefix));
    }

    pub(super) fn prefixes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.entries.iter().map(|(prefix, _)| prefix)
    }

    fn position(&self, prefix: &str) -> Option<usize> {
        self.entries.binary_search_by(|(other, _)| order(other, prefix)).ok()
    }
}

/// Compares two paths as if each had a slash at its end.
fn order(one: &str, other: &str) -> Ordering {
    let slash = || std::iter::once(b'/');
    one.bytes().chain(slash()).cmp(other.bytes().chain(slash()))
}

pub(super) fn is_within(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether the paths are equal or one is below the other.
pub(super) fn overlap(one: &str, other: &str) -> bool {
    is_within(one, other) || is_within(other, one)
}

/// Checks that a text is a valid prefix.
pub(super) fn check(prefix: &str) -> Result<(), MountError> {
    let refused = |why| Err(MountError::NotAPrefix { prefix: prefix.into(), why });
    let Some(segments) = prefix.strip_prefix('/') else {
        return refused("it does not begin with a slash");
    };
    if segments.is_empty() {
        return refused("it is the root, which contains the server's own paths");
    }
    if prefix.len() > PREFIX_BYTES_MAX {
        return refused("it is longer than 256 bytes");
    }
    for segment in segments.split('/') {
        if segment.is_empty() {
            return refused("it ends with a slash, or has two in a row");
        }
        if [".", ".."].contains(&segment) {
            return refused("clients remove the segments `.` and `..`");
        }
        // These characters need no escape (RFC 3986), so each prefix can be written in only one
        // way.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        if !segment.bytes().all(is_plain) {
            return refused("it has other characters than letters, digits, '-', '.', '_' and '~'");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(prefixes: &[&str]) -> Table<String> {
        let mut table = Table::default();
        for prefix in prefixes {
            table.insert((*prefix).into(), (*prefix).into()).unwrap();
        }
        table
    }

    #[test]
    fn a_path_belongs_to_the_prefix_above_it() {
        let prefixes = ["/cat", "/catalog", "/catalog-old", "/catalog.v2", "/a/b", "/a/c", "/zoo"];
        let table = table(&prefixes);
        let found = |path: &str| table.find(path).map(|(_, value)| value.as_str());
        for prefix in prefixes {
            for rest in ["", "/", "/x", "/x/y/", "/-", "/!"] {
                assert_eq!(found(&format!("{prefix}{rest}")), Some(prefix));
            }
            for rest in ["x", "!", "0"] {
                assert_eq!(found(&format!("{prefix}{rest}")), None);
            }
        }
        for path in ["", "/", "*", "/a", "/a/", "/a/bb", "//cat", "/catalog-", "/zz", "cat"] {
            assert_eq!(found(path), None, "{path:?}");
        }
        assert_eq!(Table::<()>::default().find("/cat"), None);
    }

    #[test]
    fn an_overlapping_prefix_is_refused_with_the_existing_one_named() {
        let mut table = table(&["/a/b", "/a/b-c", "/shop"]);
        for (prefix, by) in
            [("/a", "/a/b-c"), ("/a/b", "/a/b"), ("/a/b/c", "/a/b"), ("/shop/x/y", "/shop")]
        {
            let refused = table.insert(prefix.into(), String::new()).unwrap_err();
            assert_eq!(refused, MountError::Taken { prefix: prefix.into(), by: by.into() });
        }
        table.insert("/a/bc".into(), String::new()).unwrap();
        table.insert("/shop-2".into(), String::new()).unwrap();
    }

    #[test]
    fn replace_and_remove_return_the_old_value() {
        let mut table = table(&["/a", "/b"]);
        assert_eq!(table.replace("/a", "new".into()).as_deref(), Some("/a"));
        assert_eq!(table.find("/a/x").map(|(_, value)| value.as_str()), Some("new"));
        assert_eq!(table.remove("/a").as_deref(), Some("new"));
        assert_eq!(table.find("/a"), None);
        assert_eq!(table.remove("/a"), None);
        assert_eq!(table.replace("/a/x", String::new()), None);
    }

    #[test]
    fn a_full_table_refuses_another_prefix() {
        let mut table = Table::default();
        for number in 0..ROUTES_MAX {
            table.insert(format!("/m{number}").into(), number).unwrap();
        }
        let refused = table.insert("/one-too-many".into(), 0).unwrap_err();
        assert_eq!(refused, MountError::Full { prefix: "/one-too-many".into() });
        assert_eq!(table.find("/m4095/x").map(|(_, value)| *value), Some(4095));
    }

    #[test]
    fn invalid_prefixes_are_refused() {
        for prefix in ["/catalog", "/shop/catalog", "/v1.2/a_b~c-d", "/..a"] {
            assert_eq!(check(prefix), Ok(()));
        }
        let long = format!("/{}", "x".repeat(PREFIX_BYTES_MAX));
        for prefix in [
            "", "/", "catalog", "/a/", "/a//b", "//", "/{id}", "/*rest", "/:id", "/a b", "/ä",
            "/..", "/a/./b", "/a?b", "/a#b", "/%61", &long,
        ] {
            assert!(check(prefix).is_err(), "{prefix:?}");
        }
    }
}
