//! The description of a registered actor.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::protocol::replica::Bounded;
use crate::protocol::{Health, Load, Text};

/// A name of actors in the registry, of at most 255 bytes. That is the limit of file names on
/// common systems.
pub type EntryName = Text<255>;

/// The schema name of a message type, of at most 255 bytes.
pub type SchemaName = Text<255>;

/// A tag or a metadata key, of at most 63 bytes. That is the limit of Kubernetes labels.
pub type Tag = Text<63>;

/// A metadata value, of at most 255 bytes.
pub type Detail = Text<255>;

/// The key of an entry, unique within its node. An actor can have several names, and a name several
/// actors.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryKey {
    /// The name.
    pub name: EntryName,
    /// The actor's id on its node.
    pub actor: u64,
}

impl Bounded for EntryKey {
    fn is_within_bounds(&self) -> bool {
        self.name.is_within_bounds()
    }
}

/// The description of a registered actor that its node sends to all others. It has at most about 7
/// KiB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    message_type: SchemaName,
    tags: BTreeSet<Tag>,
    metadata: BTreeMap<Tag, Detail>,
    health: Health,
    is_busy: bool,
    load: Load,
}

impl Entry {
    /// Maximum number of tags.
    pub const TAGS_MAX: usize = 16;
    /// Maximum number of metadata entries.
    pub const METADATA_MAX: usize = 16;

    /// Creates the entry of a healthy, idle actor that receives messages of the schema
    /// `message_type`.
    #[must_use]
    pub fn new(message_type: SchemaName) -> Self {
        let (tags, metadata) = (BTreeSet::new(), BTreeMap::new());
        Self {
            message_type,
            tags,
            metadata,
            health: Health::default(),
            is_busy: false,
            load: Load::default(),
        }
    }

    /// Adds a tag.
    ///
    /// # Errors
    /// [`EntryError`] if there are already 16 others.
    pub fn tag(mut self, tag: Tag) -> Result<Self, EntryError> {
        self.tags.insert(tag);
        self.checked()
    }

    /// Adds a metadata entry. Replaces an earlier one with the same key.
    ///
    /// # Errors
    /// [`EntryError`] if there are already 16 others.
    pub fn detail(mut self, key: Tag, detail: Detail) -> Result<Self, EntryError> {
        self.metadata.insert(key, detail);
        self.checked()
    }

    /// Returns the entry with this health.
    #[must_use]
    pub(crate) fn in_health(self, health: Health) -> Self {
        Self { health, is_busy: false, ..self }
    }

    /// Returns the entry of an actor that is unhealthy only because a call takes long.
    #[must_use]
    pub(crate) fn busy(self) -> Self {
        Self { health: Health::Unhealthy, is_busy: true, ..self }
    }

    /// Returns whether the actor is unhealthy only because a call takes long.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Returns the entry with this load.
    #[must_use]
    pub(crate) fn under_load(self, load: Load) -> Self {
        Self { load, ..self }
    }

    /// Returns the health of the actor.
    #[must_use]
    pub fn health(&self) -> Health {
        self.health
    }

    /// Returns the load of the actor that its node last reported.
    #[must_use]
    pub fn load(&self) -> Load {
        self.load
    }

    /// Returns the schema name of the messages that the actor receives.
    #[must_use]
    pub fn message_type(&self) -> &SchemaName {
        &self.message_type
    }

    /// Returns the tags, in order.
    #[must_use]
    pub fn tags(&self) -> &BTreeSet<Tag> {
        &self.tags
    }

    /// Returns the metadata, by key.
    #[must_use]
    pub fn metadata(&self) -> &BTreeMap<Tag, Detail> {
        &self.metadata
    }

    /// Returns the approximate size of the encoded entry, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let tags = self.tags.iter().map(|tag| tag.as_str().len() + 1);
        let metadata = self.metadata.iter();
        let metadata = metadata.map(|(key, value)| key.as_str().len() + value.as_str().len() + 2);
        self.message_type.as_str().len() + tags.sum::<usize>() + metadata.sum::<usize>() + 8
    }

    fn checked(self) -> Result<Self, EntryError> {
        if self.tags.len() > Self::TAGS_MAX {
            return Err(EntryError::TooManyTags);
        }
        if self.metadata.len() > Self::METADATA_MAX {
            return Err(EntryError::TooMuchMetadata);
        }
        Ok(self)
    }
}

/// Returns an entry after these reports of its actor, for a model of the registry.
#[must_use]
pub fn reported(entry: &Entry, health: Health, load: Load) -> Entry {
    Entry { health, load, ..entry.clone() }
}

impl Bounded for Entry {
    /// Decoding does not check these limits, so an entry from a peer may exceed them.
    fn is_within_bounds(&self) -> bool {
        self.tags.len() <= Self::TAGS_MAX && self.metadata.len() <= Self::METADATA_MAX
    }
}

/// The error for an entry that exceeds a limit.
#[derive(Clone, Copy, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum EntryError {
    /// There are more than 16 tags.
    #[error("an entry can have at most {} tags", Entry::TAGS_MAX)]
    TooManyTags,
    /// There are more than 16 metadata entries.
    #[error("an entry can have at most {} metadata entries", Entry::METADATA_MAX)]
    TooMuchMetadata,
}

#[cfg(test)]
impl Entry {
    /// Creates an entry that may exceed the limits, as a faulty peer could send it.
    pub(super) fn with_tags_unchecked(tags: BTreeSet<Tag>) -> Self {
        Self { tags, ..Self::new(SchemaName::cut("T")) }
    }
}
