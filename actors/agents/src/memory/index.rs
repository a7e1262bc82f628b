//! The interface of indexes for the search by meaning.

use crate::{BoxFuture, StoreError};

/// An index of the vectors of notes, for [`Memory::index`](crate::memory::Memory::index).
///
/// The database has all notes and vectors, and the index is derived from it. The memory adds the notes of each
/// [`Partition`] in the order of their numbers, and checks each search result against the database. An index gets
/// no text: all names are digests. Each method must have a deadline, and can be called again after an error.
pub trait VectorIndex: Send + Sync + 'static {
    /// Returns the highest number of dimensions that the index takes. Longer vectors are scanned in memory.
    fn dimensions_max(&self) -> usize {
        usize::MAX
    }

    /// Adds entries, whose numbers ascend. An entry that exists may be replaced.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if an entry may be missing.
    fn add<'a>(
        &'a self,
        partition: &'a Partition,
        entries: &'a [IndexEntry],
    ) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Returns the number of an entry up to which no [`add`](Self::add) is incomplete, usually the highest one.
    ///
    /// The memory continues after it. So an index that has lost its latest entries, or all, gets them again.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the index has failed.
    fn last<'a>(
        &'a self,
        partition: &'a Partition,
    ) -> BoxFuture<'a, Result<Option<i64>, StoreError>>;

    /// Returns the numbers of the entries with the highest cosine, the best first.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the index has failed.
    fn nearest<'a>(
        &'a self,
        partition: &'a Partition,
        query: &'a IndexQuery,
    ) -> BoxFuture<'a, Result<Vec<i64>, StoreError>>;

    /// Returns the first `count` numbers above `after` of all partitions, in ascending order.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the index has failed.
    fn numbers(&self, after: i64, count: u32) -> BoxFuture<'_, Result<Vec<i64>, StoreError>>;

    /// Removes the entries with these numbers, if they exist.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if an entry may remain.
    fn remove<'a>(&'a self, numbers: &'a [i64]) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Removes the entries with this [`author`](IndexEntry::author).
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if an entry may remain.
    fn forget<'a>(&'a self, author: &'a str) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Removes the entries with a [time](IndexEntry::time_ms) up to `until_ms`.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if an entry may remain.
    fn expire(&self, until_ms: i64) -> BoxFuture<'_, Result<(), StoreError>>;
}

/// The vectors of one space by one embedder. A search compares only these.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Partition {
    /// The digest of the space and the embedder together, as 32 hexadecimal digits.
    pub id: String,
    /// The digest of the embedder alone.
    pub embedder: String,
    /// The length of each vector.
    pub dimensions: usize,
}

/// The part of a note that a [`VectorIndex`] keeps.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct IndexEntry {
    /// The number of the note, from 1. A note that is replaced gets a new one.
    pub number: i64,
    /// The vector, which is not normalized.
    pub vector: Vec<f32>,
    /// The digests of the tags.
    pub tags: Vec<String>,
    /// The digest of the author.
    pub author: String,
    /// The time at which the note was stored, since 1970.
    pub time_ms: i64,
}

/// A search in a [`VectorIndex`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct IndexQuery {
    /// The vector of the question.
    pub vector: Vec<f32>,
    /// The digests of the tags that each result must have.
    pub tags: Vec<String>,
    /// The number of results. There may be fewer only if fewer entries have the tags.
    pub count: u32,
}
