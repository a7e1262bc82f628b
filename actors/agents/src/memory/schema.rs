//! The tables, and the rules for writing to them.

use umbel_database::sqlx::{self, AnyConnection};
use umbel_database::{Database, DatabaseKind, Migration};

pub(crate) use crate::memory::operation::Fallible;
use crate::memory::operation::transact;
use crate::{BoxFuture, StoreError};

pub(crate) const SESSIONS: &[Migration] = &[Migration::new(1, "sessions",
    "CREATE TABLE agent_session (agent TEXT PRIMARY KEY, holder TEXT NOT NULL, busy SMALLINT NOT NULL);
     CREATE INDEX agent_session_busy ON agent_session (busy);
     CREATE TABLE agent_record (
         agent TEXT NOT NULL REFERENCES agent_session ON DELETE CASCADE, n BIGINT NOT NULL,
         record TEXT NOT NULL, PRIMARY KEY (agent, n))",
), Migration::new(2, "dates",
    "ALTER TABLE agent_session ADD COLUMN dated_ms BIGINT NOT NULL DEFAULT 0;
     CREATE INDEX agent_session_dated ON agent_session (dated_ms)",
)];

pub(crate) const TRAIL: &[Migration] = &[Migration::new(
    1,
    "trails",
    "CREATE TABLE agent_trail (
         trail TEXT NOT NULL, start BIGINT NOT NULL, bytes BIGINT NOT NULL, segment TEXT NOT NULL,
         PRIMARY KEY (trail, start));
     CREATE TABLE agent_trail_key (trail TEXT PRIMARY KEY, sealed TEXT NOT NULL)",
)];

pub(crate) const NOTES: &[Migration] = &[
    Migration::new(1, "notes",
        "CREATE TABLE agent_note (
             n INTEGER PRIMARY KEY AUTOINCREMENT, space TEXT NOT NULL, id TEXT NOT NULL, author TEXT NOT NULL,
             source TEXT NOT NULL, labels TEXT NOT NULL, time_ms BIGINT NOT NULL, embedder TEXT NOT NULL,
             body TEXT NOT NULL, vector BLOB NOT NULL, UNIQUE (space, id));
         CREATE VIRTUAL TABLE agent_word USING fts5(body, content=agent_note, content_rowid=n, tokenize=porter);
         INSERT INTO agent_word (agent_word, rank) VALUES ('secure-delete', 1);
         CREATE TRIGGER agent_note_added AFTER INSERT ON agent_note BEGIN
             INSERT INTO agent_word (rowid, body) VALUES (new.n, new.body);
         END;
         CREATE TRIGGER agent_note_removed AFTER DELETE ON agent_note BEGIN
             INSERT INTO agent_word (agent_word, rowid, body) VALUES ('delete', old.n, old.body);
         END",
    )
    .on_postgres(
        "CREATE TABLE agent_note (
             n BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, space TEXT NOT NULL, id TEXT NOT NULL,
             author TEXT NOT NULL, source TEXT NOT NULL, labels TEXT NOT NULL, time_ms BIGINT NOT NULL,
             embedder TEXT NOT NULL, body TEXT NOT NULL, vector BYTEA NOT NULL, UNIQUE (space, id),
             words TSVECTOR GENERATED ALWAYS AS (to_tsvector('english', body)) STORED);
         CREATE INDEX agent_word ON agent_note USING GIN (words)",
    ),
    Migration::new(2, "spaces",
        "CREATE TABLE agent_space (name TEXT PRIMARY KEY, notes BIGINT NOT NULL);
         CREATE INDEX agent_note_vectors ON agent_note (space, embedder, n);
         CREATE INDEX agent_note_author ON agent_note (author)",
    ),
    Migration::new(3, "tags",
        "ALTER TABLE agent_note ADD COLUMN tags TEXT NOT NULL DEFAULT '[]';
         ALTER TABLE agent_note ADD COLUMN marks TEXT NOT NULL DEFAULT ''",
    ),
];

/// Runs `work` in a transaction in which SQLite overwrites what it deletes.
pub(crate) async fn write<T>(
    database: &Database,
    work: impl AsyncFnOnce(&mut AnyConnection) -> Fallible<T>,
) -> Fallible<T> {
    let securely = async |connection: &mut AnyConnection| {
        if database.kind() == DatabaseKind::Sqlite {
            let secure = sqlx::query("PRAGMA secure_delete = ON").persistent(false);
            secure.execute(&mut *connection).await?;
        }
        work(connection).await
    };
    transact(database, securely).await
}

/// Empties SQLite's write-ahead log, which still has the data of committed deletions.
pub(crate) async fn erase(database: &Database) -> Fallible<()> {
    if database.kind() == DatabaseKind::Sqlite {
        let blocked: i64 = sqlx::query_scalar("PRAGMA wal_checkpoint(TRUNCATE)")
            .fetch_one(database.pool())
            .await?;
        if blocked != 0 {
            return Err("the data is deleted, but still in the write-ahead log; try again".into());
        }
    }
    Ok(())
}

/// Gives an operation the signature of the traits of agents.
pub(crate) fn stored<'a, T>(
    work: impl Future<Output = Fallible<T>> + Send + 'a,
) -> BoxFuture<'a, Result<T, StoreError>> {
    Box::pin(async {
        work.await.map_err(|why| {
            why.downcast().map_or_else(|why| StoreError::Failed(why.to_string()), |it| *it)
        })
    })
}
