//! Queries for actors in a registry.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Entry, EntryName};

/// A query for actors in a registry: by name, by tags (an actor must have all of them), or by both.
/// It finds only healthy actors, unless [`Query::whatever_health`] is set.
///
/// ```
/// use umbel::cluster::Query;
///
/// let by_name: Query = "orders".into();
/// let fast = Query::name("orders").tag("fast");
/// let all_fast = Query::tagged("fast").whatever_health();
/// # let _ = (by_name, fast, all_fast);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    pub(super) name: Option<String>,
    pub(super) tags: BTreeSet<String>,
    whatever_health: bool,
}

impl Query {
    /// Finds actors with this name.
    #[must_use]
    pub fn name(name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), tags: BTreeSet::new(), whatever_health: false }
    }

    /// Finds actors with this tag, under any name.
    #[must_use]
    pub fn tagged(tag: impl Into<String>) -> Self {
        Self { name: None, tags: BTreeSet::from([tag.into()]), whatever_health: false }
    }

    /// Restricts the query to actors that also have this tag.
    #[must_use]
    pub fn tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.insert(tag.into());
        self
    }

    /// Includes actors that are starting, unhealthy or draining.
    #[must_use]
    pub fn whatever_health(mut self) -> Self {
        self.whatever_health = true;
        self
    }

    /// Returns whether an entry matches this query.
    #[must_use]
    pub fn matches(&self, name: &EntryName, entry: &Entry) -> bool {
        self.name.as_ref().is_none_or(|wanted| wanted == name.as_str())
            && self.tags.iter().all(|tag| entry.tags().contains(tag.as_str()))
            && (self.whatever_health || entry.health().takes_work())
    }
}

/// Methods for addresses that follow a query.
impl Query {
    /// Returns the name that an actor must have.
    #[must_use]
    pub(crate) fn wanted_name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the tags that an actor must have.
    pub(crate) fn wanted_tags(&self) -> impl Iterator<Item = &str> {
        self.tags.iter().map(String::as_str)
    }

    /// Returns the name and the tags without quotes, such as `orders tagged eu`.
    #[must_use]
    pub(crate) fn label(&self) -> String {
        let name = self.wanted_name().unwrap_or("anything").to_owned();
        self.tags.iter().fold(name, |label, tag| label + " tagged " + tag)
    }

    /// Returns the text under which the query travels, such as `n6:orderst2:eu`. Each part has a
    /// letter for its kind, its length in bytes, a colon and its value.
    #[must_use]
    pub(crate) fn to_path(&self) -> String {
        let name = self.name.iter().map(|name| ('n', name.as_str()));
        let tags = self.tags.iter().map(|tag| ('t', tag.as_str()));
        let parts = name.chain(tags).chain(self.whatever_health.then_some(('h', "")));
        let parts = parts.map(|(kind, value)| format!("{kind}{}:{value}", value.len()));
        parts.collect::<Vec<_>>().concat()
    }

    /// Reads the text of [`Query::to_path`]. Returns `None` if it is malformed.
    #[must_use]
    pub(crate) fn from_path(mut text: &str) -> Option<Self> {
        let mut query = Self { name: None, tags: BTreeSet::new(), whatever_health: false };
        while !text.is_empty() {
            let (kind, rest) = text.split_at_checked(1)?;
            let (bytes, rest) = rest.split_once(':')?;
            let (value, rest) = rest.split_at_checked(bytes.parse().ok()?)?;
            match kind {
                "n" => query.name = Some(value.to_owned()),
                "t" => query = query.tag(value),
                "h" => query.whatever_health = true,
                _ => return None,
            }
            text = rest;
        }
        Some(query)
    }
}

impl From<&str> for Query {
    fn from(name: &str) -> Self {
        Self::name(name)
    }
}

impl From<&String> for Query {
    fn from(name: &String) -> Self {
        name.as_str().into()
    }
}

impl From<String> for Query {
    fn from(name: String) -> Self {
        Self::name(name)
    }
}

impl From<&Query> for Query {
    fn from(query: &Query) -> Self {
        query.clone()
    }
}

impl std::fmt::Display for Query {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name:?}")?,
            None => f.write_str("anything")?,
        }
        for tag in &self.tags {
            write!(f, " tagged {tag:?}")?;
        }
        Ok(())
    }
}
