//! The upkeep of an index, and the search in it.
//!
//! **Invariant:** an index has all notes of a partition up to its [last](VectorIndex::last) one. The writers of a
//! space commit in the order of their numbers, so reading on from there misses no note, whichever node wrote it.

use std::collections::BTreeSet;

use umbel_database::__private::Statements;
use umbel_database::sqlx::AssertSqlSafe;

use super::{Memory, PAGE, marks};
use crate::memory::operation::fetch;
use crate::memory::schema::{Fallible, stored};
use crate::memory::{IndexEntry, IndexQuery, Partition, VectorIndex};
use crate::trail::digest;
use crate::{Note, StoreError};

/// Number of notes that one step adds to an index. It exceeds a batch of `add`, so that writers catch up.
const STEP: usize = 128;

/// Number of times that an index is asked, if it answers with removed notes.
const ATTEMPTS: usize = 3;

/// The state of a partition after a step.
enum Progress {
    /// The space has no vectors.
    Empty,
    /// The index may lack notes, or cannot take them.
    Behind,
    Complete(Partition),
}

impl Memory {
    /// Brings the index in line with the database: removes the entries of removed notes, and adds all notes.
    ///
    /// Searches and writes do most of that by themselves, in small steps. Call this to index existing notes at once,
    /// after a restore of the database, or after a memory without the index has removed notes. It can run beside
    /// all other calls, and does nothing without an index.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the database or the index has failed. The call can be repeated.
    pub async fn reindex(&self) -> Result<(), StoreError> {
        let Some(index) = self.index.as_deref() else { return Ok(()) };
        stored(async {
            let mut numbers = index.numbers(0, PAGE as u32).await?;
            while let Some(&last) = numbers.last() {
                self.remove_orphans(index, &numbers).await?;
                numbers = index.numbers(last, PAGE as u32).await?;
                numbers.retain(|it| *it > last);
            }
            let mut after = None;
            while let Some(space) = self.next_space(after).await? {
                let mut entries = self.entries(&space, 0).await?;
                while let Some(last) = entries.last().map(|it| it.number) {
                    let partition = self.partition(&space, entries[0].vector.len());
                    if partition.dimensions > index.dimensions_max() {
                        break;
                    }
                    self.add_entries(index, &partition, &entries).await?;
                    entries = self.entries(&space, last + 1).await?;
                }
                after = Some(space);
            }
            Ok(())
        })
        .await
    }

    async fn next_space(&self, after: Option<String>) -> Fallible<Option<String>> {
        let next = match after {
            None => self.database.query_scalar("SELECT MIN(name) FROM agent_space"),
            Some(it) => self
                .database
                .query_scalar("SELECT MIN(name) FROM agent_space WHERE name > $1")
                .bind(it),
        };
        fetch(&self.database, async |it| next.fetch_one(it).await).await
    }

    /// Passes a committed write on to the index. If that fails, later steps make up for it.
    pub(super) async fn follow(
        &self,
        written: impl Iterator<Item = (&Note, &Option<Vec<u8>>)>,
        replaced: &[i64],
    ) -> Fallible<()> {
        let Some(index) = self.index.as_deref() else { return Ok(()) };
        let mut spaces = BTreeSet::new();
        for (note, vector) in written {
            spaces.extend(vector.as_ref().map(|it| (&note.space, it.len())));
        }
        if !replaced.is_empty() {
            index.remove(replaced).await?;
        }
        for (space, dimensions) in spaces {
            self.step(index, space, dimensions).await?;
        }
        Ok(())
    }

    /// Returns the numbers of the nearest notes, or `None` if the space must be scanned.
    pub(super) async fn by_index(
        &self,
        space: &str,
        wanted: &[u8],
        count: usize,
    ) -> Fallible<Option<Vec<i64>>> {
        let Some(index) = self.index.as_deref() else { return Ok(None) };
        let partition = match self.step(index, space, wanted.len()).await? {
            Progress::Empty => return Ok(Some(Vec::new())),
            Progress::Behind => return Ok(None),
            Progress::Complete(partition) => partition,
        };
        let query =
            IndexQuery { vector: floats(wanted), tags: digests(&self.filter), count: count as u32 };
        for _ in 0..ATTEMPTS {
            let mut found = index.nearest(&partition, &query).await?;
            found.truncate(count);
            let notes = self.fetch(&found).await?;
            // After a restore of the database, a number can belong to a note that this search must not find.
            let is_wanted = |note: &Note| {
                let marks = marks(&note.tags);
                note.space == space && query.tags.iter().all(|it| marks.contains(it))
            };
            let stale = found.iter().filter(|it| !notes.get(it).is_some_and(is_wanted));
            match Vec::from_iter(stale.copied()) {
                stale if stale.is_empty() => {
                    self.cache.lock().retain(|key, _| key.0 != space);
                    return Ok(Some(found));
                }
                stale => index.remove(&stale).await?,
            }
        }
        Ok(None)
    }

    /// Adds the next notes of a space to the index.
    async fn step(
        &self,
        index: &dyn VectorIndex,
        space: &str,
        dimensions: usize,
    ) -> Fallible<Progress> {
        if dimensions > index.dimensions_max() {
            return Ok(Progress::Behind);
        }
        let partition = self.partition(space, dimensions);
        for _ in 0..ATTEMPTS {
            let last = index.last(&partition).await?;
            let entries = self.entries(space, last.unwrap_or(0)).await?;
            let new = match (last, entries.split_first()) {
                (None, None) => return Ok(Progress::Empty),
                (None, Some(_)) => &entries[..],
                (Some(last), Some((first, new))) if first.number == last => new,
                // That note is removed, or the database was restored, and will use lower numbers again.
                (Some(last), _) => {
                    index.remove(&[last]).await?;
                    continue;
                }
            };
            if !new.is_empty() {
                self.add_entries(index, &partition, new).await?;
            }
            return Ok(if entries.len() < STEP {
                Progress::Complete(partition)
            } else {
                Progress::Behind
            });
        }
        Ok(Progress::Behind)
    }

    async fn add_entries(
        &self,
        index: &dyn VectorIndex,
        partition: &Partition,
        entries: &[IndexEntry],
    ) -> Fallible<()> {
        if let Some(other) = entries.iter().find(|it| it.vector.len() != partition.dimensions) {
            let (old, new) = (other.vector.len(), partition.dimensions);
            return Err(format!("the space has {old} dimensions, but the vector has {new}").into());
        }
        index.add(partition, entries).await?;
        // A removal may have passed through the index before these entries arrived.
        self.remove_orphans(index, &Vec::from_iter(entries.iter().map(|it| it.number))).await
    }

    /// Removes those of these entries whose notes do not exist.
    async fn remove_orphans(&self, index: &dyn VectorIndex, numbers: &[i64]) -> Fallible<()> {
        let list: String = numbers.iter().map(|it| format!(",{it}")).collect();
        let sql = format!("SELECT n FROM agent_note WHERE n IN (0{list})");
        let known = self.database.query_scalar(AssertSqlSafe(sql)).persistent(false);
        let known: Vec<i64> = fetch(&self.database, async |it| known.fetch_all(it).await).await?;
        let orphans = Vec::from_iter(numbers.iter().copied().filter(|it| !known.contains(it)));
        if !orphans.is_empty() {
            index.remove(&orphans).await?;
        }
        Ok(())
    }

    /// Reads the notes of one step, from the number `first` on.
    async fn entries(&self, space: &str, first: i64) -> Fallible<Vec<IndexEntry>> {
        let read = self.database.query_as(
            "SELECT n, vector, marks, author, time_ms FROM agent_note
             WHERE space = $1 AND embedder = $2 AND n >= $3 ORDER BY n LIMIT $4",
        );
        let read = read.bind(space).bind(self.embedder_name()).bind(first).bind(STEP as i64);
        let rows: Vec<(i64, Vec<u8>, String, String, i64)> =
            fetch(&self.database, async |it| read.fetch_all(it).await).await?;
        let entry = |(number, vector, marks, author, time_ms): (_, Vec<_>, String, String, _)| {
            let (vector, tags, author) = (floats(&vector), digests(&marks), short_digest(&author));
            IndexEntry { number, vector, tags, author, time_ms }
        };
        Ok(rows.into_iter().map(entry).collect())
    }

    fn partition(&self, space: &str, dimensions: usize) -> Partition {
        let embedder = short_digest(&self.embedder_name());
        Partition { id: short_digest(&format!("{embedder}{space}")), embedder, dimensions }
    }
}

pub(super) fn short_digest(name: &str) -> String {
    format!("{:.32}", digest::plain(name))
}

/// Returns the digests in a text of [`marks`].
fn digests(marks: &str) -> Vec<String> {
    marks.split('%').filter(|it| !it.is_empty()).map(String::from).collect()
}

fn floats(quantized: &[u8]) -> Vec<f32> {
    quantized.iter().map(|it| f32::from(*it as i8)).collect()
}
