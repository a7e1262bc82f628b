//! Handling of SQLite's foreign keys during a migration.
//!
//! While foreign keys are on, `DROP TABLE` first deletes the rows of the table. By `ON DELETE`,
//! this also deletes the rows that refer to them. A table can therefore be replaced only while
//! foreign keys are off. They cannot be switched off within a transaction: see
//! <https://www.sqlite.org/lang_altertable.html#otheralter>.

use std::collections::BTreeMap;

use sqlx::{AnyConnection, Executor, Row};

use super::tables::Tables;

/// The state of SQLite's foreign keys on a connection. While they are off, `ON DELETE` and `ON
/// UPDATE` have no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ForeignKeys {
    On,
    Off,
}

/// Returns the state that a script needs.
///
/// It is `Off` if the script contains the pragma, or if it drops a table that a remaining or new
/// table refers to. This does not depend on the current rows, because the script may add some
/// before it drops the table.
pub(super) async fn required(
    connection: &mut AnyConnection,
    tables: &Tables,
) -> Result<ForeignKeys, sqlx::Error> {
    if tables.switches_foreign_keys_off() {
        return Ok(ForeignKeys::Off);
    }
    if !tables.drops() {
        return Ok(ForeignKeys::On);
    }
    if tables.refers_to_removed() {
        return Ok(ForeignKeys::Off);
    }
    let references = "SELECT child.name, key.\"table\"
         FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS key
         WHERE child.type = 'table'";
    for row in connection.fetch_all(references).await? {
        let (child, parent) = (row.try_get::<String, _>(0)?, row.try_get::<String, _>(1)?);
        if tables.removes(&parent) && !tables.ends_without(&child) {
            return Ok(ForeignKeys::Off);
        }
    }
    Ok(ForeignKeys::On)
}

/// Number of rows whose foreign key refers to a missing row, by their table and the table that they
/// refer to.
#[derive(Debug, Default)]
pub(super) struct Orphans(BTreeMap<(String, String), i64>);

impl Orphans {
    pub(super) async fn count(connection: &mut AnyConnection) -> Result<Self, sqlx::Error> {
        let check = "SELECT lower(\"table\"), lower(parent), COUNT(*) FROM pragma_foreign_key_check
             GROUP BY 1, 2";
        let rows = connection.fetch_all(check).await?;
        let rows = rows.iter().map(|row| Ok(((row.try_get(0)?, row.try_get(1)?), row.try_get(2)?)));
        rows.collect::<Result<_, _>>().map(Self)
    }

    /// Returns the first table that has more of these rows than before, the table that it refers
    /// to, and the difference.
    pub(super) fn more_than(self, before: &Self) -> Option<(String, String, i64)> {
        self.0.into_iter().find_map(|(tables, rows)| {
            let more = rows - before.0.get(&tables).copied().unwrap_or_default();
            (more > 0).then_some((tables.0, tables.1, more))
        })
    }
}
