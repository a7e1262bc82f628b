//! The interface of long-term memory.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::StoreError;
use crate::{BoxFuture, Labels};

/// The name of the space that each agent has for itself. All other spaces are shared.
pub const OWN_SPACE: &str = "own";

/// A store of notes. The module `memory` has one.
pub trait Recall: Send + Sync + 'static {
    /// Stores a note. Replaces the one with the same space and id.
    ///
    /// # Errors
    /// Returns [`StoreError::Invalid`] if the note exceeds a limit, and [`StoreError::Failed`] if the store
    /// has failed.
    fn remember(&self, note: Note) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Returns the notes that best match a question, the best first.
    ///
    /// # Errors
    /// Returns an error if the store has failed. The turn then continues without notes, and its outcome has a
    /// warning.
    fn recall<'a>(
        &'a self,
        spaces: &'a [String],
        question: &'a str,
    ) -> BoxFuture<'a, Result<Recalled, StoreError>> {
        self.recall_tagged(spaces, question, BTreeSet::new())
    }

    /// Does the same as [`recall`](Self::recall) among the notes that have all these tags.
    ///
    /// # Errors
    /// Returns the same errors as [`recall`](Self::recall).
    fn recall_tagged<'a>(
        &'a self,
        spaces: &'a [String],
        question: &'a str,
        tags: BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Recalled, StoreError>>;

    /// Removes the notes that are older than `age`.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the store has failed.
    fn expire(&self, age: Duration) -> BoxFuture<'_, Result<(), StoreError>>;

    /// Removes all notes of an author.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if a note may remain.
    fn forget<'a>(&'a self, author: &'a str) -> BoxFuture<'a, Result<(), StoreError>>;
}

/// A text in a memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The space.
    pub space: String,
    /// The identity within the space.
    pub id: String,
    /// The text.
    pub text: String,
    /// The origin of the text, for citations.
    pub source: String,
    /// The agent that wrote the note, as `kind/key`, or any name by which to remove it.
    pub author: String,
    /// The labels, which a reading session takes on.
    pub labels: Labels,
    /// The tags by which a search can be restricted.
    #[serde(default)]
    pub tags: BTreeSet<String>,
}

impl Note {
    /// Creates a note whose id and source are `source`.
    pub fn new(space: &str, source: &str, text: impl Into<String>) -> Self {
        Self {
            space: space.into(),
            id: source.into(),
            source: source.into(),
            text: text.into(),
            ..Self::default()
        }
    }
}

/// The result of a search for notes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recalled {
    /// The notes.
    pub notes: Vec<Note>,
    /// The reasons why the search was incomplete.
    pub warnings: Vec<String>,
}

/// Returns the name under which an agent's space is stored.
pub(crate) fn space_of(agent: &str, space: &str) -> String {
    if space == OWN_SPACE { format!("{OWN_SPACE}/{agent}") } else { space.into() }
}
