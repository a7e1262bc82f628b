//! Schema migrations.

use std::fmt;
use std::iter::once_with;

use sha2::{Digest, Sha256};

use crate::url::DatabaseKind;

pub(crate) const BYTE_ORDER_MARK: &str = "\u{feff}";

/// A schema change of a module. It runs once on each database.
///
/// ```
/// use umbel::database::Migration;
///
/// const MIGRATIONS: &[Migration] = &[
///     Migration::new(1, "items", "CREATE TABLE item (name TEXT PRIMARY KEY, price BIGINT NOT NULL)"),
///     Migration::new(2, "pictures", "CREATE TABLE picture (item TEXT NOT NULL, png BLOB NOT NULL)")
///         .on_postgres("CREATE TABLE picture (item TEXT NOT NULL, png BYTEA NOT NULL)"),
/// ];
/// ```
///
/// # Scripts
/// The SQL may be a whole file, as people, `pg_dump`, `sqlite3` or another migration tool write it. All of it runs in
/// one transaction, together with its entry in the migration history.
///
/// | in the file | effect |
/// |---|---|
/// | `BEGIN` and `COMMIT` | left out, so a failure also undoes the statements before a `COMMIT` |
/// | the part after `-- migrate:down`, `-- +goose Down`, `-- +migrate Down` and the like | left out |
/// | statements after a heading of no known tool, such as `-- Down` or `-- 1 down` | refused |
/// | `SET`, `SET ROLE`, `PRAGMA`, temporary tables | last until the end of the script |
/// | `COPY ... FROM stdin`, with rows as `pg_dump` writes them | runs as an `INSERT` |
/// | a byte-order mark, `\restrict`, `\echo`, `.bail` and the like | left out |
/// | other commands of `psql` and `sqlite3`, such as `\connect`, `\i` and `.read` | refused |
/// | `ROLLBACK`, a `BEGIN` without `COMMIT`, an isolation level, `ATTACH` | refused |
///
/// A [refusal](crate::MigrateError::Script) names the line, and comes before any pending migration of the module runs.
///
/// A migration fails and is rolled back if it contains a statement that cannot run in a
/// transaction, such as `VACUUM`, or PostgreSQL's `CREATE INDEX CONCURRENTLY`. On PostgreSQL, run those
/// [outside a transaction](Self::outside_transaction). SQLite's `PRAGMA journal_mode` is refused,
/// because files are kept in WAL mode.
///
/// # Replacing a table on SQLite
/// SQLite supports only a few changes to an existing table. For all others, create a new table and
/// replace the old one with it, as SQLite's [manual](https://www.sqlite.org/lang_altertable.html)
/// describes:
///
/// ```
/// # use umbel::database::Migration;
/// const PRICE: Migration = Migration::new(
///     3,
///     "each item has a price",
///     "PRAGMA foreign_keys=OFF;
///      CREATE TABLE new_item (name TEXT PRIMARY KEY, price BIGINT NOT NULL);
///      INSERT INTO new_item SELECT name, COALESCE(price, 0) FROM item;
///      DROP TABLE item;
///      ALTER TABLE new_item RENAME TO item;",
/// );
/// ```
///
/// `PRAGMA foreign_keys=OFF` switches foreign keys off for the whole migration, whatever its
/// position in the SQL. Rows that refer to the old table are kept, and `ON DELETE` and `ON UPDATE`
/// have no effect.
///
/// If the migration leaves rows that refer to a missing row, it
/// [fails](crate::MigrateError::Orphans) and is rolled back. A migration without the pragma runs in
/// the same way if it drops a table that a remaining or new table refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    version: u32,
    name: &'static str,
    sql: &'static str,
    on_postgres: Option<&'static str>,
    is_outside_transaction: bool,
}

impl Migration {
    /// Creates a migration from its number, a short description, and its SQL. Numbers start at 1
    /// and ascend within a module.
    pub const fn new(version: u32, name: &'static str, sql: &'static str) -> Self {
        Self { version, name, sql, on_postgres: None, is_outside_transaction: false }
    }

    /// Sets different SQL for PostgreSQL, if the same SQL does not work on both.
    #[must_use]
    pub const fn on_postgres(mut self, sql: &'static str) -> Self {
        self.on_postgres = Some(sql);
        self
    }

    /// Runs the statements one by one and outside a transaction; PostgreSQL only. SQLite still uses one.
    ///
    /// ```
    /// # use umbel::database::Migration;
    /// const BY_PRICE: Migration = Migration::new(3, "by price", "CREATE INDEX by_price ON item (price)")
    ///     .on_postgres("CREATE INDEX CONCURRENTLY IF NOT EXISTS by_price ON item (price)")
    ///     .outside_transaction();
    /// ```
    ///
    /// One process runs the migration at a time, on two connections. After a
    /// [failure](crate::MigrateError::Incomplete) or a kill, it runs again from its first statement.
    /// **So each statement must be safe to repeat.** `CREATE INDEX CONCURRENTLY` is refused without
    /// `IF NOT EXISTS`. An index that an interrupted build has left invalid is dropped, and built again.
    ///
    /// Prepared statements are renewed only at the end, so change columns in another migration.
    /// `SET` is refused behind PgBouncer, where it would apply to other clients.
    #[must_use]
    pub const fn outside_transaction(mut self) -> Self {
        self.is_outside_transaction = true;
        self
    }

    pub(crate) fn is_outside_transaction(&self, kind: DatabaseKind) -> bool {
        self.is_outside_transaction && kind == DatabaseKind::Postgres
    }

    /// Returns the number.
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Returns the description.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the SQL for a kind of database.
    pub const fn sql(&self, kind: DatabaseKind) -> &'static str {
        match (kind, self.on_postgres) {
            (DatabaseKind::Postgres, Some(sql)) => sql,
            _ => self.sql,
        }
    }

    /// Returns the SHA-256 checksum of the SQL in hexadecimal, which is stored in the migration
    /// history. `\r\n` counts as `\n`, because some checkouts change line endings.
    pub(crate) fn checksum(&self, kind: DatabaseKind) -> String {
        checksum(self.sql(kind))
    }

    /// Returns each checksum that the history may have for this migration. An editor can add or remove a byte-order mark.
    pub(crate) fn checksums(&self, kind: DatabaseKind) -> impl Iterator<Item = String> {
        let sql = self.sql(kind).trim_start_matches(BYTE_ORDER_MARK);
        let marked = once_with(move || checksum(&format!("{BYTE_ORDER_MARK}{sql}")));
        [self.sql(kind), sql].into_iter().map(checksum).chain(marked)
    }
}

fn checksum(sql: &str) -> String {
    let sql = sql.replace("\r\n", "\n");
    Sha256::digest(sql.as_bytes()).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl fmt::Display for Migration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.version, self.name)
    }
}
