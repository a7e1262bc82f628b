//! Paths of files below a storage's root.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Maximum length of a name in bytes: the limit of most file systems, including those of Linux.
const NAME_BYTES_MAX: usize = 255;

/// Maximum length of a path in bytes: a quarter of Linux's `PATH_MAX`, which includes the root.
const PATH_BYTES_MAX: usize = 1024;

/// The path of a file or directory below the root of a [`Storage`](crate::Storage): names
/// separated by `/`, such as `agents/7/memory`. It cannot refer to anything outside the root.
///
/// A path means the same on every operating system:
/// - A name has 1 to 255 bytes, is neither `.` nor `..`, and does not end with a dot or a space.
/// - It contains neither control characters nor `/ \ : * ? " < > |`.
/// - A path has at most 1,024 bytes.
///
/// Some file systems do not distinguish upper and lower case, so use only one of them.
///
/// ```
/// use umbel::actors::storage::StoragePath;
///
/// let memory: StoragePath = "agents/7/memory".parse()?;
/// assert_eq!(memory.parent(), StoragePath::root().join("agents")?.join("7")?);
/// assert!("../secrets".parse::<StoragePath>().is_err());
/// # Ok::<_, umbel::actors::storage::StoragePathError>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoragePath(Arc<str>);

impl StoragePath {
    /// Returns the path of the root directory, which always exists.
    #[must_use]
    pub fn root() -> Self {
        Self("".into())
    }

    /// Returns a path below this directory. `below` may consist of several names.
    ///
    /// # Errors
    /// Returns a [`StoragePathError`] if the result is not a valid path.
    pub fn join(&self, below: &str) -> Result<Self, StoragePathError> {
        if self.is_root() { below.parse() } else { format!("{self}/{below}").parse() }
    }

    /// Returns the path with `suffix` appended to its last name.
    ///
    /// # Errors
    /// Returns a [`StoragePathError`] if the name becomes too long, or if this path is the root.
    pub fn with_suffix(&self, suffix: &str) -> Result<Self, StoragePathError> {
        format!("{self}{suffix}").parse()
    }

    /// Returns the parent directory. The parent of the root is the root.
    #[must_use]
    pub fn parent(&self) -> Self {
        self.0.rsplit_once('/').map_or_else(Self::root, |(parent, _)| Self(parent.into()))
    }

    /// Returns the last name, or an empty string for the root.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.rsplit_once('/').map_or(&*self.0, |(_, name)| name)
    }

    /// Iterates over the names of the path, starting below the root.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.split('/').filter(|name| !name.is_empty())
    }

    /// Returns whether this is the root.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the path as text, which is empty for the root.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for StoragePath {
    type Err = StoragePathError;

    fn from_str(text: &str) -> Result<Self, StoragePathError> {
        let refused = |why| {
            // The path may be of any length, so the error quotes only its beginning.
            let shown = text.chars().take(80).collect();
            Err(StoragePathError { path: shown, why })
        };
        if text.len() > PATH_BYTES_MAX {
            return refused("is longer than 1024 bytes");
        }
        if text.starts_with('/') {
            return refused("is absolute; start it below the storage's root");
        }
        for name in text.split('/') {
            match name {
                "" => return refused("has an empty name"),
                "." | ".." => return refused("contains the name `.` or `..`"),
                _ if name.len() > NAME_BYTES_MAX => {
                    return refused("has a name longer than 255 bytes");
                }
                _ if name.chars().any(|c| c.is_control() || "\\:*?\"<>|".contains(c)) => {
                    return refused(
                        "contains a character that some file systems do not allow in names",
                    );
                }
                // Windows removes these characters and would open another file.
                _ if name.ends_with(['.', ' ']) => {
                    return refused("has a name that ends with a dot or a space");
                }
                _ => {}
            }
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Display for StoragePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StoragePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

/// The error for a text that is not a valid [`StoragePath`].
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("`{path}` {why}")]
pub struct StoragePathError {
    path: String,
    why: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_could_leave_the_root_is_rejected() {
        let long = "a".repeat(256);
        let deep = "ab/".repeat(400) + "c";
        let refused = [
            "",
            "/",
            "/etc/passwd",
            "..",
            "../a",
            "a/../b",
            "a/..",
            ".",
            "a/./b",
            "a//b",
            "a/",
            "a\0b",
            "a\nb",
            "C:\\a",
            "c:a",
            "a\\..\\b",
            "a.",
            "a ",
            &long,
            &deep,
        ];
        for text in refused {
            assert!(text.parse::<StoragePath>().is_err(), "{text:?}");
        }
        for text in ["a", "a/b/c", ".hidden", "a..b", "...a", "Straße", &long[..255]] {
            assert_eq!(text.parse::<StoragePath>().expect(text).as_str(), text);
        }
    }

    #[test]
    fn a_path_knows_its_parts() {
        let path: StoragePath = "a/b/c".parse().unwrap();
        assert_eq!((path.parent().as_str(), path.name()), ("a/b", "c"));
        assert_eq!(path.names().collect::<Vec<_>>(), ["a", "b", "c"]);
        assert_eq!(path.with_suffix(".new").unwrap().as_str(), "a/b/c.new");
        assert_eq!(StoragePath::root().parent(), StoragePath::root());
        assert_eq!(StoragePath::root().names().count(), 0);
        assert!(StoragePath::root().join("..").is_err());
        assert!(path.join("").is_err());
        assert!(path.join("/d").is_err());
    }
}
