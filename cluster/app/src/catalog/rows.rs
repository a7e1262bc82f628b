//! The rows of the catalog, and the questions about the data of a name. Each answer needs only a few rows of an index.
//!
//! The entries are states of a reserved kind. So every backup and copy has them.

use std::collections::BTreeMap;

use umbel_actors::shapes::shape::word;
use umbel_database::__private::{Statements, begin_long_operation};
use umbel_database::sqlx::AnyConnection;
use umbel_database::{AcquireError, Database, DatabaseKind, Transaction};

use super::entry::{Entry, Name};
use super::indexes::Index;
use super::review::{Change, Entries, Program, Review, Stage, Usage};
use crate::modules::Failure;
use crate::stored::{inbox_kind, topic_kind};

const KIND: &str = "$umbel/catalog/1";

/// Maximum number of messages of a kind whose methods are read.
const MAIL_MAX: usize = 1000;

const READ: &str =
    "SELECT key, CAST(state AS TEXT) FROM umbel_state WHERE kind = $1 AND key > $2 AND key < $3";

/// Each writes a row unless another node has changed it. The first is for PostgreSQL.
const WRITE: [&str; 2] = [
    "INSERT INTO umbel_state (kind, key, format, state) VALUES ($1, $2, 1, CAST($3 AS json))
    ON CONFLICT (kind, key) DO UPDATE SET state = excluded.state WHERE CAST(umbel_state.state AS TEXT) = $4",
    "INSERT INTO umbel_state (kind, key, format, state) VALUES ($1, $2, 1, $3)
    ON CONFLICT (kind, key) DO UPDATE SET state = excluded.state WHERE umbel_state.state = $4",
];

/// `min` uses an index. For `EXISTS`, PostgreSQL may scan all rows of the other kinds.
const USAGE: &str = "SELECT
    (SELECT count(key) FROM (SELECT min(key) AS key FROM umbel_state WHERE kind = $1) first),
    (SELECT count(shard) FROM (SELECT min(shard) AS shard FROM umbel_event WHERE kind = $2) first),
    (SELECT count(*) FROM umbel_cursor WHERE kind = $2 AND name = $3)";

const MAIL: &str = "SELECT substr(CAST(message AS TEXT), 1, 300) FROM umbel_mail
    WHERE kind = $1 ORDER BY shard, due LIMIT $2";

/// Each returns the name and the definition of each unique index on the states. The first is for PostgreSQL.
const INDEXES: [&str; 2] = [
    "SELECT CAST(CAST(indexrelid AS regclass) AS TEXT), pg_get_indexdef(indexrelid) FROM pg_index
    WHERE indrelid = CAST('umbel_state' AS regclass) AND indisunique",
    "SELECT name, sql FROM sqlite_schema
    WHERE sql IS NOT NULL AND name IN (SELECT name FROM pragma_index_list('umbel_state') WHERE \"unique\")",
];

/// The entries of one application.
pub(super) struct Rows<'a> {
    database: &'a Database,
    connection: &'a mut AnyConnection,
    program: &'a Program,
    /// The stored text of each key.
    texts: BTreeMap<String, String>,
    pub(super) entries: Entries,
}

/// Begins a transaction. PostgreSQL ends it if this node vanishes, so that its locks hold up no other start.
pub(super) async fn begin(database: &Database) -> Result<Transaction, AcquireError> {
    match database.kind() {
        DatabaseKind::Postgres => begin_long_operation(database).await,
        _ => database.begin().await,
    }
}

impl<'a> Rows<'a> {
    /// Reads the entries. On PostgreSQL, a pooler needs the connection to be in a transaction.
    pub(super) async fn read(
        database: &'a Database,
        connection: &'a mut AnyConnection,
        program: &'a Program,
    ) -> Result<Self, Failure> {
        // `0` is the character after `/`.
        let (after, before) = (format!("{}/", program.name), format!("{}0", program.name));
        let read = database.query_as(READ).bind(KIND).bind(after).bind(before);
        let rows: Vec<(String, String)> = read.fetch_all(&mut *connection).await?;
        let mut entries = Entries::new();
        for (key, text) in &rows {
            match serde_json::from_str::<Entry>(text) {
                Ok(entry) => _ = entries.insert(entry.name.clone(), entry),
                Err(why) => {
                    tracing::warn!(target: "umbel", key, %why, "an entry of the catalog is unreadable, so changes of its name are not checked");
                }
            }
        }
        Ok(Self { database, connection, program, texts: rows.into_iter().collect(), entries })
    }

    /// Reviews entries of the program, and writes nothing.
    pub(super) async fn review(
        &mut self,
        declared: &[Entry],
        stage: Stage,
    ) -> Result<Review, Failure> {
        let change = Change { program: self.program, stored: &self.entries, declared, stage };
        let mut usages = BTreeMap::new();
        for name in change.names_in_question() {
            usages.insert(name.clone(), usage(self.database, self.connection, name).await?);
        }
        Ok(change.review(&usages))
    }

    /// Stores entries. Fails if another node has changed one of them since it was read.
    pub(super) async fn write(mut self, entries: &[Entry]) -> Result<(), Failure> {
        // All nodes lock the rows in one order.
        let mut rows = BTreeMap::new();
        for entry in entries {
            rows.insert(self.key(&entry.name), serde_json::to_string(entry)?);
        }
        let sql = WRITE[usize::from(self.database.kind() != DatabaseKind::Postgres)];
        for (key, text) in rows {
            let before = self.texts.remove(&key).unwrap_or_default();
            let write = self.database.query(sql).bind(KIND).bind(key).bind(text).bind(before);
            if write.execute(&mut *self.connection).await?.rows_affected() == 0 {
                return Err(Failure::new("another node has changed the catalog"));
            }
        }
        Ok(())
    }

    fn key(&self, name: &Name) -> String {
        let application = &self.program.name;
        match name {
            Name::Kind(kind) => format!("{application}/kind/{kind}"),
            Name::Projection { kind, name } => format!("{application}/projection/{kind}/{name}"),
            Name::Subscription { module, topic } => {
                format!("{application}/subscription/{module}/{topic}")
            }
        }
    }
}

async fn usage(
    database: &Database,
    connection: &mut AnyConnection,
    name: &Name,
) -> Result<Usage, Failure> {
    // No kind and no cursor has the empty name.
    let (own, source, cursor) = match name {
        Name::Kind(kind) => (kind.clone(), kind.clone(), String::new()),
        Name::Projection { kind, name } => (String::new(), kind.clone(), name.clone()),
        Name::Subscription { module, topic } => {
            (inbox_kind(module, topic), topic_kind(topic), inbox_kind(module, topic))
        }
    };
    let counts = database.query_as(USAGE).bind(own.clone()).bind(source).bind(cursor);
    let (states, events, cursors): (i64, i64, i64) = counts.fetch_one(&mut *connection).await?;
    let indexes = match name {
        Name::Kind(kind) => unique_indexes(database, connection, kind).await?,
        _ => Vec::new(),
    };
    let mail = database.query_scalar(MAIL).bind(own).bind(MAIL_MAX as i64);
    let mail: Vec<String> = mail.fetch_all(&mut *connection).await?;
    Ok(Usage {
        has_states: states > 0,
        has_events: events > 0,
        has_cursor: cursors > 0,
        methods: mail.iter().map(|it| method(it).unwrap_or_default()).collect(),
        has_more_mail: mail.len() == MAIL_MAX,
        indexes,
    })
}

async fn unique_indexes(
    database: &Database,
    connection: &mut AnyConnection,
    kind: &str,
) -> Result<Vec<Index>, Failure> {
    let sql = INDEXES[usize::from(database.kind() != DatabaseKind::Postgres)];
    let all: Vec<(String, String)> = database.query_as(sql).fetch_all(connection).await?;
    let all = all.into_iter().map(|(name, definition)| Index::new(name, &definition));
    Ok(all.filter(|it| it.is_of_kind(kind)).collect())
}

/// Returns the outermost variant in the beginning of a message.
fn method(json: &str) -> Option<String> {
    let rest = json.strip_prefix('{').unwrap_or(json);
    let name = serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?.ok()?;
    Some(word(&name))
}
