//! The settings of a connection, which a script may change only for itself.

use sqlx::{AnyConnection, AssertSqlSafe, Executor, Row};

use super::script::Script;
use crate::database::Database;
use crate::url::DatabaseKind;

/// Returns the statements that set PostgreSQL's present settings again. `LOCAL` stands for the names of those that
/// belong to the migration's transaction. The roles come last, because they may lack the right to set the others.
const SET_AGAIN: &str = "SELECT format('SELECT pg_catalog.set_config(%L, %L, %L)', name, current_setting(name), name IN (LOCAL))
    FROM (SELECT name FROM pg_catalog.pg_settings WHERE source = 'session' AND name NOT LIKE 'transaction%'
        UNION ALL VALUES ('session_authorization'), ('role')) own
    ORDER BY name = 'role', name = 'session_authorization'";

/// Deferred triggers run first, with the settings of their script.
const RESET: &str = "SET CONSTRAINTS ALL IMMEDIATE; SET SESSION AUTHORIZATION DEFAULT; RESET ALL; CLOSE ALL; DISCARD TEMP";

/// Takes the search path that `ALTER ROLE` and `ALTER DATABASE` give to a new connection.
const TAKE_DEFAULT_PATH: &str = "SELECT set_config('search_path', path, true) FROM (
        SELECT substr(it, length('search_path=') + 1) AS path FROM pg_catalog.pg_db_role_setting, unnest(setconfig) it
        WHERE it LIKE 'search_path=%'
            AND setdatabase IN (0, (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database()))
            AND setrole IN (0, (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = session_user))
        ORDER BY setrole = 0, setdatabase = 0 LIMIT 1) nearest
    WHERE (SELECT source FROM pg_catalog.pg_settings WHERE name = 'search_path') NOT IN ('client', 'session')";

const CURRENT_SCHEMA: &str = "SELECT coalesce(current_schema()::text, '')";

/// The pragmas of a connection that change the results of statements.
const FLAGS: [&str; 8] = [
    "case_sensitive_like",
    "ignore_check_constraints",
    "legacy_alter_table",
    "query_only",
    "recursive_triggers",
    "reverse_unordered_selects",
    "trusted_schema",
    "writable_schema",
];

const DROP_TEMPORARY: &str = r#"SELECT printf('DROP %s IF EXISTS temp."%w"', type, name)
    FROM temp.sqlite_schema WHERE name NOT GLOB 'sqlite_*'"#;

/// The state of a connection before a script.
pub(super) enum Settings {
    Postgres { set_again: Vec<String>, schema: String },
    Sqlite { set_again: Vec<String>, temporary: Vec<String> },
}

impl Settings {
    pub(super) async fn read(
        connection: &mut AnyConnection,
        database: &Database,
        script: &Script<'_>,
    ) -> Result<Self, sqlx::Error> {
        if database.kind() == DatabaseKind::Postgres {
            let local = match database.options().statement_within {
                Some(_) => "'idle_in_transaction_session_timeout', 'statement_timeout'",
                None => "'idle_in_transaction_session_timeout'",
            };
            let query = format!("{}; {CURRENT_SCHEMA}", SET_AGAIN.replace("LOCAL", local));
            let mut set_again = texts(connection, &query).await?;
            let schema = set_again.pop().unwrap_or_default();
            return Ok(Self::Postgres { set_again, schema });
        }
        let mut set_again = Vec::new();
        for flag in FLAGS.into_iter().filter(|flag| pragmas(script).any(|it| it == *flag)) {
            // `case_sensitive_like` cannot be read.
            let row = connection.fetch_optional(AssertSqlSafe(format!("PRAGMA {flag}"))).await?;
            let value: i64 = row.map_or(Ok(0), |it| it.try_get(0))?;
            set_again.push(match flag {
                // A dump writes its virtual tables into the schema, which the connection must then read again.
                "writable_schema" => format!("PRAGMA {flag} = RESET"),
                _ => format!("PRAGMA {flag} = {value}"),
            });
        }
        Ok(Self::Sqlite { set_again, temporary: texts(connection, DROP_TEMPORARY).await? })
    }

    /// Restores the settings, and drops the script's temporary tables. Returns the schema in which new connections
    /// will look for the history, if the script has changed it.
    pub(super) async fn restore(
        &self,
        connection: &mut AnyConnection,
    ) -> Result<Option<String>, sqlx::Error> {
        match self {
            Self::Postgres { set_again, schema } => {
                let set_again = set_again.join(";");
                let request =
                    format!("{RESET}; {set_again}; {TAKE_DEFAULT_PATH}; {CURRENT_SCHEMA}");
                Ok(texts(connection, &request).await?.pop().filter(|it| it != schema))
            }
            Self::Sqlite { set_again, temporary } => {
                texts(connection, &set_again.join(";")).await?;
                let mut drops = texts(connection, DROP_TEMPORARY).await?;
                drops.retain(|it| !temporary.contains(it));
                texts(connection, &drops.join(";")).await.map(|_| None)
            }
        }
    }
}

/// Returns the names of the pragmas that a script sets, except `foreign_keys`, which the pool restores.
pub(super) fn pragmas(script: &Script<'_>) -> impl Iterator<Item = String> {
    let names = script.statements.iter().filter_map(|it| Some(it.setting()?.0));
    names.filter(|it| it != "foreign_keys")
}

/// Returns the first column of all rows.
async fn texts(connection: &mut AnyConnection, sql: &str) -> Result<Vec<String>, sqlx::Error> {
    let rows = connection.fetch_all(AssertSqlSafe(sql)).await?;
    rows.iter().map(|row| row.try_get(0)).collect()
}
