//! The routers of modules, which share the root.
//!
//! **Invariant:** no group has a route within the prefix of another one, or below a fallback that another one has nested.
//! The layers of that group would seem to guard the route, and would never see its requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::http::{Method, Uri};

use super::index::{Index, handlers, has_fallback};
use super::table::{PREFIX_BYTES_MAX, ROUTES_MAX, is_within};
use super::{Found, Generation, MountError, RESERVED, Retired, Routes, check_prefix};

const ROOT: &str = "/";

/// The routers of one module, which are replaced together. Dropping it unmounts them.
#[derive(Debug)]
pub struct Group {
    routes: Routes,
    name: Arc<str>,
}

impl Group {
    /// Creates a group without routers. A table must not have two groups with one name.
    pub fn new(routes: &Routes, name: &str) -> Self {
        Self { routes: routes.clone(), name: name.into() }
    }

    /// Returns whether a router has a route or a fallback.
    pub fn is_needed(router: &Router) -> bool {
        router.has_routes() || has_fallback(router) || handlers(router) > handlers(&Router::new())
    }

    /// Replaces all routers in one step. Each new one comes with its prefix, and only one with another than the root.
    ///
    /// # Errors
    /// Returns an error if a prefix is invalid or a route is taken. The table is then unchanged.
    pub fn replace(&self, routers: &[(String, Router)]) -> Result<Vec<Retired>, MountError> {
        self.routes
            .change(|table| {
                let mut groups = table.groups.clone();
                let old = groups.remove(|entry| entry.group == self.name);
                for (prefix, router) in routers {
                    groups.insert(&self.name, prefix, router)?;
                    if old.iter().all(|entry| *entry.prefix != **prefix) {
                        // The group takes the place of those that were suspended here.
                        groups.remove(|it| {
                            it.generation.is_none() && !it.is_reserved && *it.prefix == **prefix
                        });
                    }
                }
                groups.update_index();
                table.groups = groups;
                Ok(old)
            })
            .map(|old| old.into_iter().filter_map(|it| Some(it.generation?.retired())).collect())
    }

    /// Makes the paths of these routers get status 503 until a group with this name or with a
    /// conflicting route is mounted.
    ///
    /// # Errors
    /// Returns the error of [`replace`](Self::replace).
    pub fn reserve(self, routers: &[(String, Router)]) -> Result<(), MountError> {
        // The old routers are returned, so that they are dropped outside the table's lock.
        self.routes
            .change(|table| {
                let mut groups = table.groups.clone();
                let old = groups.remove(|entry| entry.group == self.name);
                for (prefix, router) in routers {
                    groups.insert(&self.name, prefix, router)?;
                }
                let entries = groups.entries.values_mut().flatten();
                for entry in entries.filter(|it| it.group == self.name) {
                    entry.generation = None;
                    entry.is_reserved = true;
                }
                groups.update_index();
                table.groups = groups;
                Ok(old)
            })
            .map(drop)
    }

    /// Unmounts the routers. Their paths get status 503 until other routers take their place.
    pub fn suspend(self) -> Vec<Retired> {
        let old: Vec<_> = self.routes.change(|table| {
            let entries = table.groups.entries.values_mut().flatten();
            entries
                .filter(|it| it.group == self.name)
                .filter_map(|it| it.generation.take())
                .collect()
        });
        old.into_iter().map(Generation::retired).collect()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // The routers are returned, so that they are dropped outside the table's lock.
        self.routes.change(|table| {
            let old = table.groups.remove(|it| it.group == self.name && it.generation.is_some());
            table.groups.update_index();
            old
        });
    }
}

/// The routers of all groups. No two of them conflict.
#[derive(Clone, Default)]
pub(super) struct Groups {
    entries: BTreeMap<Arc<str>, Vec<Entry>>,
    /// The routes of all entries. Empty if no prefixes overlap.
    index: Index,
    /// Number of entries so far.
    inserted: u64,
}

#[derive(Clone)]
struct Entry {
    number: u64,
    group: Arc<str>,
    prefix: Arc<str>,
    index: Index,
    has_fallback: bool,
    inner_fallbacks: Index,
    /// The prefix, or at the root the patterns of the routes and nested fallbacks.
    paths: Arc<BTreeSet<String>>,
    /// `None` if the group is suspended.
    generation: Option<Arc<Generation>>,
    /// True if the group is still to be mounted. Sharing its prefix does not take its place.
    is_reserved: bool,
}

impl Groups {
    /// Returns the router that has a route for the request, or else the nearest one.
    pub(super) fn find(&self, method: &Method, uri: &Uri, is_incomplete: bool) -> Option<Found> {
        let path = uri.path();
        let mut above = self.above(path);
        let first = above.next()?;
        let index = match above.next() {
            None if first.generation.is_some() && !is_incomplete => return Some(first.found()),
            None => &first.index,
            Some(_) => &self.index,
        };
        let routed = |uri| {
            let number = index.find(method, uri)?.number;
            self.above(path).find(|entry| entry.number == number)
        };
        // A router gets its prefix as `/`, with or without a slash at the end.
        let at_prefix = path.strip_suffix('/').filter(|it| *it != ROOT).and_then(|prefix| {
            self.entries.get(prefix)?;
            routed(prefix.parse().ok()?).filter(|entry| *entry.prefix == *prefix)
        });
        if let Some(entry) = at_prefix.or_else(|| routed(uri.clone())) {
            return Some(entry.found());
        }
        let ((_, has_fallback), nearest) = self
            .above(path)
            .map(|entry| (entry.reach(path), entry))
            .max_by_key(|&(reach, entry)| (reach, entry.generation.is_some(), &entry.group))?;
        let is_suspended_root = nearest.generation.is_none() && *nearest.prefix == *ROOT;
        (has_fallback || !(is_incomplete || is_suspended_root)).then(|| nearest.found())
    }

    /// Returns the entries whose prefix is `path` or above it. Within a group's prefix, these are only its own.
    fn above<'a>(&'a self, path: &'a str) -> impl Iterator<Item = &'a Entry> {
        let entries = prefixes(path).chain([ROOT]).filter_map(|it| self.entries.get(it)).flatten();
        let mut entries = entries.peekable();
        let owner = entries.peek().copied().filter(|it| *it.prefix != *ROOT);
        entries.filter(move |entry| owner.is_none_or(|owner| owner.group == entry.group))
    }

    fn all(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().flatten()
    }

    fn insert(
        &mut self,
        group: &Arc<str>,
        prefix: &str,
        router: &Router,
    ) -> Result<(), MountError> {
        self.inserted += 1;
        let new = Entry::new(self.inserted, group, prefix, router)?;
        let is_full = self.all().count() >= ROUTES_MAX;
        self.remove(|old| {
            old.generation.is_none() && (is_full || new.check(old).is_err()) && !old.keeps_out(&new)
        });
        if self.all().count() >= ROUTES_MAX {
            return Err(MountError::Full { prefix: prefix.into() });
        }
        self.all().try_for_each(|other| new.check(other))?;
        self.entries.entry(new.prefix.clone()).or_default().push(new);
        Ok(())
    }

    fn remove(&mut self, is_removed: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let mut removed = Vec::new();
        self.entries.retain(|_, entries| {
            removed.extend(entries.extract_if(.., |entry| is_removed(entry)));
            !entries.is_empty()
        });
        removed
    }

    fn update_index(&mut self) {
        let mut index = Index::default();
        if self.entries.keys().any(|prefix| self.above(prefix).count() > 1) {
            for entry in self.all() {
                index = index.merge(&entry.index).expect("`insert` has checked each pair");
            }
        }
        self.index = index;
    }
}

/// Returns the prefixes of a path, except the root, from the shortest to the path itself.
fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
    let ends = ends.filter(|end| *end > ROOT.len()).take_while(|end| *end <= PREFIX_BYTES_MAX);
    ends.map(|end| &path[..end])
}

impl Entry {
    fn new(
        number: u64,
        group: &Arc<str>,
        prefix: &str,
        router: &Router,
    ) -> Result<Self, MountError> {
        if prefix != ROOT {
            check_prefix(prefix)?;
        }
        let index = Index::new(number, prefix, router);
        for by in RESERVED {
            let pattern = index.find(&Method::GET, Uri::from_static(by)).and_then(|it| it.pattern);
            if pattern.is_some_and(|pattern| pattern.as_str() == by) {
                return Err(MountError::Reserved { prefix: by.into(), by });
            }
        }
        let prefix = prefix.into();
        let generation = Some(Generation::new(&prefix, router.clone()));
        let has_fallback = has_fallback(router);
        let inner_fallbacks = Index::with_inner_fallbacks(&prefix, router);
        let mut paths = BTreeSet::from([prefix.to_string()]);
        if *prefix == *ROOT {
            paths = inner_fallbacks.patterns();
        }
        let group = group.clone();
        Ok(Self {
            number,
            group,
            prefix,
            index,
            has_fallback,
            inner_fallbacks,
            paths: Arc::new(paths),
            generation,
            is_reserved: false,
        })
    }

    /// Returns the length of the prefix under which this entry gets a path without a route, and
    /// whether it has a fallback there.
    fn reach(&self, path: &str) -> (usize, bool) {
        let is_covered = |path: &&str| self.inner_fallbacks.has_fallback_below(path);
        match is_covered(&path).then(|| prefixes(path).find(is_covered)).flatten() {
            Some(inner) => (inner.len(), true),
            None => (self.prefix.len(), self.has_fallback),
        }
    }

    /// Returns a path of this entry that belongs to another group, by its prefix or by a nested fallback.
    fn path_within(&self, outer: &Self) -> Option<&String> {
        let mut paths = self.paths.iter().filter(|_| self.group != outer.group);
        match &*outer.prefix {
            ROOT => paths.find(|path| outer.inner_fallbacks.has_fallback_below(path)),
            prefix => paths.find(|path| is_within(path, prefix)),
        }
    }

    /// Returns whether this suspended entry still refuses a new one, which would have a part of its paths.
    fn keeps_out(&self, new: &Self) -> bool {
        new.path_within(self).is_some() && (self.is_reserved || self.path_within(new).is_none())
    }

    /// Returns an error if both entries claim the same requests.
    fn check(&self, other: &Self) -> Result<(), MountError> {
        let conflict = |why| MountError::Conflict { module: (*other.group).into(), why };
        for (inner, outer) in [(self, other), (other, self)] {
            if let Some(path) = inner.path_within(outer) {
                return Err(conflict(format!(
                    "{path} lies within the paths of '{}', whose layers would not guard it; move it, or \
                     give both modules routes with whole paths, and guard those by `AppBuilder::layer`",
                    outer.group
                )));
            }
        }
        if self.prefix == other.prefix && self.has_fallback && other.has_fallback {
            return Err(conflict(format!("both have a fallback at {}", self.prefix)));
        }
        if *self.prefix == *ROOT || *other.prefix == *ROOT {
            other.index.clone().merge(&self.index).map_err(conflict)?;
        }
        Ok(())
    }

    fn found(&self) -> Found {
        match &self.generation {
            Some(generation) => Found::Mounted(generation.clone()),
            None => Found::Suspended(self.prefix.clone()),
        }
    }
}
