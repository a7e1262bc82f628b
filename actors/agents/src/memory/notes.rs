//! The writing of notes.

mod indexing;
mod removal;
mod search;
mod words;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::{Clock, WallClock};
use umbel_database::__private::{Statements, migrate_own};
use umbel_database::Database;
use umbel_database::sqlx::AnyConnection;

use self::indexing::short_digest;
use self::search::Cache;
use crate::memory::VectorIndex;
use crate::memory::embedding::{TEXT_BYTES_MAX, embed};
use crate::memory::operation::fetch;
use crate::memory::pgvector::PgVector;
use crate::memory::schema::{Fallible, NOTES, stored, write};
use crate::{BoxFuture, Embedder, Note, Recall, Recalled, StoreError};

/// Number of notes in one request to the embedder, and in one transaction.
const BATCH: usize = 64;

/// Number of notes that a removal examines in one transaction, so that each holds its locks briefly.
const PAGE: i64 = 1024;

/// The long-term memory of agents, for `AgentsBuilder::memory`.
///
/// ```
/// use umbel::agents::{Note, Recall};
/// use umbel::database::Database;
/// use umbel::agents::memory::Memory;
/// use umbel::tokio;
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let memory = Memory::open(&Database::open("sqlite::memory:").await?).await?;
///     let refunds = Note::new("handbook", "refunds.md", "A refund takes three days.");
///     let shipping = Note::new("handbook", "shipping.md", "Parcels leave on Mondays.");
///     memory.add(&[refunds, shipping]).await?;
///
///     let found = memory.recall(&["handbook".into()], "When do I get my refund?").await?;
///     assert_eq!(found.notes[0].source, "refunds.md");
///     Ok(())
/// }
/// ```
#[derive(Clone)]
#[must_use]
pub struct Memory {
    database: Database,
    embedder: Option<Arc<dyn Embedder>>,
    index: Option<Arc<dyn VectorIndex>>,
    cache: Arc<Cache>,
    /// The pattern for the [`marks`] of the notes that a search may find. Empty for all notes.
    filter: String,
    notes_max: u32,
}

impl Memory {
    /// Creates the tables, unless they exist.
    ///
    /// If a PostgreSQL database has the extension `vector`, from version 0.8 on, it becomes the index of the vectors.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the database is unreachable, or a migration has failed.
    pub async fn open(database: &Database) -> Result<Self, StoreError> {
        stored(async { Ok(migrate_own(database, "agent_notes", NOTES).await?) }).await?;
        let index = stored(PgVector::find(database)).await?;
        Ok(Self {
            index: index.map(|it| Arc::new(it) as _),
            database: database.clone(),
            embedder: None,
            cache: Arc::default(),
            filter: String::new(),
            notes_max: 1_000_000,
        })
    }

    /// Adds the search by meaning. Call [`reembed`](Self::reembed) for older notes.
    pub fn embedder(self, embedder: impl Embedder) -> Self {
        Self { embedder: Some(Arc::new(embedder)), cache: Arc::default(), ..self }
    }

    /// Searches the vectors by an index, such as Qdrant. Call [`reindex`](Self::reindex) for older notes.
    pub fn index(self, index: impl VectorIndex) -> Self {
        Self { index: Some(Arc::new(index)), ..self }
    }

    /// Sets the number of notes at which a space refuses more. Default: 1,000,000.
    pub fn notes_max(self, notes_max: u32) -> Self {
        Self { notes_max, ..self }
    }

    /// Stores notes of up to 64 KiB, and replaces those with the same space and id. Repeat it after an error.
    ///
    /// A note that is too long for the embedder gets the vector of its beginning. If the embedder fails, notes are
    /// stored without vectors. Both are logged as warnings, and searches warn of missing vectors.
    ///
    /// # Errors
    /// Returns [`StoreError::Invalid`] if a note is too long, a space is full, or the embedder's dimensions
    /// have changed. Returns [`StoreError::Failed`] if the database has failed. Notes are stored in batches
    /// of 64, so earlier batches may remain after an error.
    pub async fn add(&self, notes: &[Note]) -> Result<(), StoreError> {
        if let Some(note) = notes.iter().find(|it| it.text.len() > TEXT_BYTES_MAX) {
            return Err(StoreError::Invalid(format!(
                "the note {:?} is longer than 64 KiB; divide it",
                note.id
            )));
        }
        let mut memory = self.clone();
        for batch in notes.chunks(BATCH) {
            stored(memory.add_batch(batch)).await?;
        }
        Ok(())
    }

    async fn add_batch(&mut self, notes: &[Note]) -> Fallible<()> {
        let vectors = self.embed_notes(notes).await.unwrap_or_else(|why| {
            tracing::warn!(target: "umbel::memory", %why, "notes are stored without vectors; call `reembed` later");
            Vec::new()
        });
        let replaced =
            write(&self.database, async |it| self.store(it, notes, &vectors).await).await?;
        if let Err(why) = self.follow(notes.iter().zip(&vectors), &replaced).await {
            tracing::warn!(target: "umbel::memory", %why, "notes are stored, but not indexed yet");
            // The other batches must not each wait for the deadline of a silent index.
            self.index = None;
        }
        Ok(())
    }

    /// Returns the numbers of the notes that it has replaced.
    async fn store(
        &self,
        connection: &mut AnyConnection,
        notes: &[Note],
        vectors: &[Option<Vec<u8>>],
    ) -> Fallible<Vec<i64>> {
        let (now_ms, mut replaced) = (WallClock.now().as_millis() as i64, Vec::new());
        for space in BTreeSet::from_iter(notes.iter().map(|it| &*it.space)) {
            self.lock_space(connection, space, vectors.iter().flatten().next()).await?;
            let mut added = 0;
            for (at, note) in notes.iter().enumerate().filter(|(_, it)| it.space == space) {
                let replace = self.database.query_scalar(
                    "DELETE FROM agent_note WHERE space = $1 AND id = $2 RETURNING n",
                );
                let old: Vec<i64> =
                    replace.bind(space).bind(&note.id).fetch_all(&mut *connection).await?;
                added += 1 - old.len() as i64;
                replaced.extend(old);
                self.insert(connection, (note, now_ms), vectors.get(at).and_then(Option::as_ref))
                    .await?;
            }
            if self.count(connection, space, added).await? > self.notes_max.into() {
                return Err(StoreError::Invalid(format!(
                    "the space is limited to {} notes; remove some",
                    self.notes_max
                ))
                .into());
            }
        }
        Ok(replaced)
    }

    /// Orders the writers of a space, so that readers see its notes in the order of their numbers.
    async fn lock_space(
        &self,
        connection: &mut AnyConnection,
        space: &str,
        vector: Option<&Vec<u8>>,
    ) -> Fallible<()> {
        self.count(connection, space, 0).await?;
        let Some(vector) = vector else { return Ok(()) };
        let any = self.database.query_scalar(
            "SELECT vector FROM agent_note WHERE space = $1 AND embedder = $2 LIMIT 1",
        );
        let any: Option<Vec<u8>> =
            any.bind(space).bind(self.embedder_name()).fetch_optional(connection).await?;
        match any.map(|it| it.len()).filter(|it| *it != vector.len()) {
            Some(old) => Err(StoreError::Invalid(format!(
                "the space has {old} dimensions, but the embedder now has {}",
                vector.len()
            ))
            .into()),
            None => Ok(()),
        }
    }

    /// Adds to the number of notes in a space, and returns the sum.
    async fn count(
        &self,
        connection: &mut AnyConnection,
        space: &str,
        added: i64,
    ) -> Fallible<i64> {
        let count = self.database.query_scalar(
            "INSERT INTO agent_space VALUES ($1, $2)
             ON CONFLICT (name) DO UPDATE SET notes = agent_space.notes + $2 RETURNING notes",
        );
        Ok(count.bind(space).bind(added).fetch_one(connection).await?)
    }

    async fn insert(
        &self,
        connection: &mut AnyConnection,
        (note, time_ms): (&Note, i64),
        vector: Option<&Vec<u8>>,
    ) -> Fallible<()> {
        let insert = self.database.query(
            "INSERT INTO agent_note (space, id, author, source, labels, time_ms, embedder, body, vector, tags, marks)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)",
        );
        let embedder = vector.map(|_| self.embedder_name()).unwrap_or_default();
        let insert = insert.bind(&note.space).bind(&note.id).bind(&note.author).bind(&note.source);
        let insert = insert.bind(serde_json::to_string(&note.labels)?).bind(time_ms).bind(embedder);
        // PostgreSQL refuses the character 0.
        insert
            .bind(note.text.replace('\0', " "))
            .bind(vector.cloned().unwrap_or_default())
            .bind(serde_json::to_string(&note.tags)?)
            .bind(marks(&note.tags))
            .execute(connection)
            .await?;
        Ok(())
    }

    /// Embeds all notes that have no vector of the current embedder, and returns their number.
    ///
    /// A note that the embedder refuses at any length is skipped, and a warning is logged.
    ///
    /// # Errors
    /// Returns [`StoreError::Failed`] if the embedder, the database or the index has failed, and [`StoreError::Invalid`]
    /// if the embedder's dimensions have changed. Another call continues with the remaining notes.
    pub async fn reembed(&self) -> Result<u64, StoreError> {
        stored(async {
            let (mut done, mut last) = (0, 0);
            while self.embedder.is_some() {
                let stale = self.database.query_scalar(
                    "SELECT n FROM agent_note WHERE n > $1 AND embedder <> $2 ORDER BY n LIMIT 64",
                );
                let stale = stale.bind(last).bind(self.embedder_name());
                let stale: Vec<i64> =
                    fetch(&self.database, async |it| stale.fetch_all(it).await).await?;
                let Some(end) = stale.last() else { break };
                let notes = self.fetch(&stale).await?;
                let vectors = self.embed_notes(notes.values()).await?;
                let replaced = write(&self.database, async |connection| {
                    let mut replaced = Vec::new();
                    for ((number, note), vector) in notes.iter().zip(&vectors) {
                        let Some(vector) = vector else { continue };
                        self.lock_space(connection, &note.space, Some(vector)).await?;
                        // A note that was forgotten meanwhile must not return.
                        let take = self
                            .database
                            .query_scalar("DELETE FROM agent_note WHERE n = $1 RETURNING time_ms")
                            .bind(number);
                        if let Some(time_ms) = take.fetch_optional(&mut *connection).await? {
                            self.insert(connection, (note, time_ms), Some(vector)).await?;
                            replaced.push(*number);
                        }
                    }
                    Ok(replaced)
                })
                .await?;
                self.follow(notes.values().zip(&vectors), &replaced).await?;
                (done, last) = (done + replaced.len() as u64, *end);
            }
            Ok(done)
        })
        .await
    }

    /// Returns the stored name of the embedder, which is never empty.
    fn embedder_name(&self) -> String {
        format!("i8:{}", self.embedder.as_ref().map_or("", |it| it.name()))
    }

    /// Returns an entry for each note, or none without an embedder.
    async fn embed_notes(
        &self,
        notes: impl IntoIterator<Item = &Note>,
    ) -> Fallible<Vec<Option<Vec<u8>>>> {
        let texts = Vec::from_iter(notes.into_iter().map(|it| &*it.text));
        let Some(embedder) = self.embedder.as_deref().filter(|_| !texts.is_empty()) else {
            return Ok(Vec::new());
        };
        let embeddings = embed(embedder, &texts).await?;
        let shortened = embeddings.iter().flatten().filter(|it| it.is_partial).count();
        if shortened > 0 {
            tracing::warn!(target: "umbel::memory", notes = shortened, "only the beginnings of long notes are embedded; divide them");
        }
        let refused = embeddings.iter().filter(|it| it.is_none()).count();
        if refused > 0 {
            tracing::warn!(target: "umbel::memory", notes = refused, "the embedder refuses notes, so only their words find them");
        }
        Ok(embeddings.into_iter().map(|it| Some(it?.vector)).collect())
    }
}

/// Returns the digests of tags in their order. As a pattern for `LIKE`, this text matches that of each superset.
fn marks(tags: &BTreeSet<String>) -> String {
    tags.iter().map(|it| format!("%{}%", short_digest(it))).collect()
}

impl Recall for Memory {
    fn remember(&self, note: Note) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move { self.add(&[note]).await })
    }

    fn recall_tagged<'a>(
        &'a self,
        spaces: &'a [String],
        question: &'a str,
        tags: BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Recalled, StoreError>> {
        let tagged = Self { filter: marks(&tags), ..self.clone() };
        stored(async move { tagged.search(spaces, question).await })
    }

    fn expire(&self, age: Duration) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.remove_older(age))
    }

    fn forget<'a>(&'a self, author: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        stored(self.remove_by(author))
    }
}
