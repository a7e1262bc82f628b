//! The session that PostgreSQL has given to a connection. A pooler may have dropped the settings that
//! the connection asked for.

use std::collections::BTreeMap;
use std::mem::take;

use sqlx::any::AnyConnectOptions;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AnyConnection, AssertSqlSafe, Executor, Row};

use crate::url::DatabaseUrl;

/// Returns the fields of a [`Session`]. The driver sends `extra_float_digits` when it connects, and
/// PgBouncer drops it. The store of durable actors recognizes a pooler in the same way.
const FACTS: &str = "SELECT
    NOT EXISTS (SELECT 1 FROM pg_catalog.pg_settings WHERE name = 'extra_float_digits' AND source = 'client'),
    current_setting('search_path'), current_schema()::text,
    (SELECT nspname::text FROM pg_catalog.pg_namespace WHERE nspname = current_user)";

/// Returns the command that removes this very statement, if the server has it under the driver's own name. A pooler that
/// tracks prepared statements gives them other names.
const UNDER_DRIVERS_NAME: &str =
    "SELECT format('DEALLOCATE %I', name) FROM pg_catalog.pg_prepared_statements
    WHERE name LIKE $1 AND statement = current_query()";

/// The length to which PostgreSQL cuts a name.
const NAME_BYTES: usize = 63;

const DUPLICATE_STATEMENT: &str = "42P05";

/// Warns if a pooler passes prepared statements through. The driver's names for them are equal on all connections.
///
/// It leaves a transaction open, which the caller rolls back also after an error or a timeout.
pub(crate) async fn check_pooler(
    url: &DatabaseUrl,
    connection: &mut AnyConnection,
) -> Result<(), sqlx::Error> {
    connection.execute("BEGIN").await?;
    let probe = sqlx::query_scalar::<_, String>(UNDER_DRIVERS_NAME).bind("sqlx%");
    let is_passed_through = match probe.fetch_optional(&mut *connection).await {
        Ok(Some(removal)) => connection.execute(AssertSqlSafe(removal)).await.map(|_| true)?,
        Ok(None) => false,
        // Another client has left a statement of that name.
        Err(why) => why
            .as_database_error()
            .and_then(|it| it.code())
            .is_some_and(|it| it == DUPLICATE_STATEMENT),
    };
    if is_passed_through {
        tracing::warn!(
            %url,
            "the pooler does not track the statements that clients prepare, so your own queries can fail or run those of another client, \
             unless its `pool_mode` is `session`; use PgBouncer 1.21 or later with `max_prepared_statements` above 0"
        );
    }
    Ok(())
}

pub(crate) struct Session {
    /// True if a pooler is between the driver and the server.
    pub(crate) is_pooled: bool,
    search_path: String,
    /// The schema that gets new tables.
    schema: Option<String>,
    /// The schema that `$user` stands for, if it exists.
    user_schema: Option<String>,
}

impl Session {
    pub(crate) async fn read(connection: &mut AnyConnection) -> Result<Self, sqlx::Error> {
        let row = connection.fetch_one(FACTS).await?;
        Ok(Self {
            is_pooled: row.try_get(0)?,
            search_path: row.try_get(1)?,
            schema: row.try_get(2)?,
            user_schema: row.try_get(3)?,
        })
    }

    /// Compares the session with the settings that the driver has sent, which include `PGOPTIONS`, and checks its schema.
    pub(crate) fn check(
        &self,
        url: &DatabaseUrl,
        connect: &AnyConnectOptions,
    ) -> Result<(), sqlx::Error> {
        let sent = PgConnectOptions::try_from(connect)?;
        for (name, value) in settings(sent.get_options().unwrap_or_default()) {
            if name == "search_path" {
                self.check_path(&value)?;
            } else if self.is_pooled {
                tracing::warn!(%url, "the pooler may ignore the setting `{name}`; set it by `ALTER ROLE` instead");
            }
        }
        self.check_schema()
    }

    /// Fails if the server skips the first schema of the path. The next one may have the tables of another tenant.
    fn check_schema(&self) -> Result<(), sqlx::Error> {
        match self.schemas(&self.search_path).first() {
            Some(wanted) if Some(wanted) != self.schema.as_ref() => {
                let why = format!(
                    "the search path begins with the schema `{wanted}`, which is missing or not granted to the role; \
                     run `CREATE SCHEMA` or `GRANT USAGE ON SCHEMA`; if your tables are already in another schema, \
                     put that one first in the path instead"
                );
                Err(sqlx::Error::Configuration(why.into()))
            }
            _ => Ok(()),
        }
    }

    fn check_path(&self, path: &str) -> Result<(), sqlx::Error> {
        let wanted = self.schemas(path);
        let got = self.schemas(&self.search_path);
        // Further schemas at the end of one path hide no table, and get no new one.
        if wanted.first() != got.first() || !(wanted.starts_with(&got) || got.starts_with(&wanted))
        {
            let why = format!(
                "`options` asks for the search path `{path}`, but the connection has `{}`, because a pooler \
                 has ignored it; connect as a role of its own, after `ALTER ROLE NAME SET search_path = {path}`; \
                 tables that were created through this pooler are in the other path, so move them first",
                self.search_path
            );
            return Err(sqlx::Error::Configuration(why.into()));
        }
        Ok(())
    }

    /// Returns the names in a search path, as the server reads them.
    fn schemas(&self, path: &str) -> Vec<String> {
        let mut names = Vec::new();
        let mut name = String::new();
        let mut is_quoted = false;
        let mut letters = path.chars().chain([',']).peekable();
        while let Some(letter) = letters.next() {
            match letter {
                '"' if is_quoted && letters.next_if_eq(&'"').is_some() => name.push('"'),
                '"' => is_quoted = !is_quoted,
                _ if is_quoted => name.push(letter),
                ',' => {
                    name.truncate(name.floor_char_boundary(NAME_BYTES));
                    names.push(take(&mut name));
                }
                _ if letter.is_ascii_whitespace() => {}
                _ => name.push(letter.to_ascii_lowercase()),
            }
        }
        let resolve = |name| if name == "$user" { self.user_schema.clone() } else { Some(name) };
        // Supabase's path begins with `"\$user"`, which names no schema.
        names
            .into_iter()
            .filter(|it| !it.is_empty() && it != r"\$user")
            .filter_map(resolve)
            .collect()
    }
}

/// Returns the settings in `options`. Each has the form `-c NAME=VALUE`, `-cNAME=VALUE` or
/// `--NAME=VALUE`, and a backslash escapes a space. The last value of a name counts.
fn settings(options: &str) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let mut word = String::new();
    let mut letters = options.chars().chain([' ']);
    while let Some(letter) = letters.next() {
        if letter == '\\' {
            word.extend(letters.next());
        } else if !letter.is_ascii_whitespace() {
            word.push(letter);
        } else if let Some((name, value)) = take(&mut word).split_once('=') {
            let name = name.strip_prefix("--").or(name.strip_prefix("-c")).unwrap_or(name);
            settings.insert(name.replace('-', "_").to_ascii_lowercase(), value.to_owned());
        }
    }
    settings
}
