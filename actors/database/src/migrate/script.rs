//! The statements that a migration runs, and the rules by which it runs once or not at all.

use super::statements::{self, Refusal, Statement};
use super::tokens::after;
use crate::url::DatabaseKind;

/// The way in which a script runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Transaction,
    Outside,
    /// Outside a transaction, on sessions that other clients share.
    OutsideBehindPooler,
}

/// A script without its own `BEGIN` and `COMMIT`. All of it runs in one transaction, which also records it.
#[derive(Debug)]
pub(super) struct Script<'a> {
    pub(super) statements: Vec<Statement<'a>>,
}

/// The names of an index and its table, as the script spells them.
#[derive(Debug)]
pub(super) struct Index<'a> {
    pub(super) name: &'a str,
    pub(super) table: String,
}

/// `pg_dump` switches this limit off since version 17, also for older servers, which do not have it.
const NO_TRANSACTION_TIMEOUT: &str = "SELECT pg_catalog.set_config(name, '0', false) \
    FROM pg_catalog.pg_settings WHERE name = 'transaction_timeout'";

const BEGIN: &[&str] = &["BEGIN", "START TRANSACTION"];
const COMMIT: &[&str] = &["COMMIT", "END"];

/// The words that can follow the first one in [`BEGIN`] and [`COMMIT`].
const TRANSACTION_WORDS: &str = "TRANSACTION WORK DEFERRED IMMEDIATE EXCLUSIVE ISOLATION LEVEL READ COMMITTED \
    UNCOMMITTED WRITE NOT DEFERRABLE , AND NO CHAIN";

impl<'a> Script<'a> {
    pub(super) fn read(sql: &'a str, kind: DatabaseKind, mode: Mode) -> Result<Self, Refusal> {
        let mut statements = Vec::new();
        // The line of an open `BEGIN`, and the number of statements before it.
        let mut begun = None;
        // The line of an effect that ends at a commit, and that of one whose transaction has ended.
        let mut local = None;
        let mut expired = None;
        for mut statement in statements::split(sql, kind)? {
            if let Some(why) = obstacle(&statement, kind, mode) {
                return Err(statement.refusal(why));
            }
            if statement.begins(BEGIN) {
                begun = begun.or(Some((statement.line, statements.len())));
            } else if statement.begins(COMMIT) {
                begun = statement.has(&["AND CHAIN"]).then_some((statement.line, statements.len()));
                expired = local;
            } else if let Some(line) = expired {
                let why = "this SET LOCAL or similar effect would outlast its COMMIT, because a migration is one transaction; move the \
                           statements after that COMMIT into another migration";
                return Err(Refusal { line, why });
            } else {
                let (name, value) = statement.setting().unwrap_or_default();
                // A timeout changes no result.
                if ends_at_commit(&statement) && !name.ends_with("_timeout") {
                    local = Some(statement.line);
                }
                if name == "transaction_timeout" && value == "0" && kind == DatabaseKind::Postgres {
                    statement.sql = NO_TRANSACTION_TIMEOUT.into();
                }
                statements.push(statement);
            }
        }
        match begun {
            Some((line, before)) if before < statements.len() => {
                let why = "this BEGIN has no COMMIT; check that the file is complete";
                Err(Refusal { line, why })
            }
            _ => Ok(Self { statements }),
        }
    }

    /// Returns the text of one request, in which each statement is on the same line as in the script.
    pub(super) fn request(&self) -> String {
        let mut request = String::new();
        let mut line = 1;
        for statement in &self.statements {
            request += &"\n".repeat(statement.line.saturating_sub(line));
            request += &statement.sql;
            request.push(';');
            line = line.max(statement.line) + statement.sql.matches('\n').count();
        }
        request
    }

    /// Returns whether the script only creates what is missing, so that a second run changes no data.
    pub(super) fn is_harmless_to_repeat(&self) -> bool {
        self.statements.iter().all(|it| {
            it.begins(&["CREATE OR REPLACE", "SET", "PRAGMA"])
                || (it.begins(&["CREATE"]) && it.has(&["IF NOT EXISTS"]))
        })
    }
}

/// Returns the index that a statement creates concurrently, if the statement can be repeated.
pub(super) fn concurrent_index<'a>(statement: &Statement<'a>) -> Option<Index<'a>> {
    let rest = CONCURRENT_INDEX.iter().find_map(|it| after(&statement.tokens, it))?;
    let [name, _on, rest @ ..] = after(rest, "IF NOT EXISTS")? else { return None };
    let table = after(rest, "ONLY").unwrap_or(rest).iter().copied();
    let table = table.take_while(|it| !["(", "*", "USING"].contains(&&*it.to_ascii_uppercase()));
    Some(Index { name, table: table.collect() })
}

const CONCURRENT_INDEX: &[&str] =
    &["CREATE INDEX CONCURRENTLY", "CREATE UNIQUE INDEX CONCURRENTLY"];

/// Returns whether a statement has an effect that lasts only for its transaction.
fn ends_at_commit(statement: &Statement<'_>) -> bool {
    statement.begins(&["SET LOCAL", "SET CONSTRAINTS"])
        || statement.has(&["ON COMMIT DROP", "ON COMMIT DELETE"])
        || (statement.has(&["set_config ("]) && statement.has(&[", true )"]))
}

/// Returns whether a statement has only words that begin or end a transaction, so that nothing is lost without it.
fn is_transaction_control(statement: &Statement<'_>) -> bool {
    let is_known =
        |token: &&str| TRANSACTION_WORDS.split(' ').any(|it| it.eq_ignore_ascii_case(token));
    statement.tokens.iter().skip(1).all(is_known)
}

/// Returns the reason why a statement cannot be a part of a migration.
fn obstacle(statement: &Statement<'_>, kind: DatabaseKind, mode: Mode) -> Option<&'static str> {
    let begins = |phrases| statement.begins(phrases);
    let (name, value) = statement.setting().unwrap_or_default();
    let is_outside = mode != Mode::Transaction;
    Some(match kind {
        _ if begins(&["PREPARE TRANSACTION", "COMMIT PREPARED", "ROLLBACK PREPARED"]) => {
            "a migration cannot commit in two phases; use COMMIT"
        }
        _ if begins(&["ROLLBACK", "ABORT"]) && !statement.has(&["TO"]) => {
            "ROLLBACK would undo the whole migration; remove it, or roll back to a savepoint"
        }
        _ if begins(BEGIN) && is_outside => {
            "a migration outside a transaction cannot begin one; move that part into a migration of its own"
        }
        _ if begins(BEGIN) && statement.has(&["SERIALIZABLE", "REPEATABLE READ", "READ ONLY"]) => {
            "a migration runs with READ COMMITTED and READ WRITE; remove the mode, and use LOCK TABLE if you need it"
        }
        _ if (begins(BEGIN) || begins(COMMIT)) && !is_transaction_control(statement) => {
            "this BEGIN or COMMIT runs on into another statement; end it with a semicolon"
        }
        _ if begins(&["CREATE TABLE"])
            && statement.has(&["umbel_migrations (", "\"umbel_migrations\" ("]) =>
        {
            "this dump has Umbel's own tables; run your scripts on an empty database by psql or sqlite3, and dump that"
        }
        _ if begins(CONCURRENT_INDEX) && is_outside && concurrent_index(statement).is_none() => {
            "this statement may run again, so write CREATE INDEX CONCURRENTLY IF NOT EXISTS with a name"
        }
        _ if mode == Mode::OutsideBehindPooler
            && (begins(&["SET", "RESET"]) || statement.has(&["set_config ("])) =>
        {
            "behind a pooler, this setting would apply to other clients; remove it, or migrate without the pooler"
        }
        DatabaseKind::Postgres
            if name == "standard_conforming_strings" && !["on", "true", "1"].contains(&&*value) =>
        {
            "a backslash escapes only in strings of the form E'..'; use that form, and remove this statement"
        }
        DatabaseKind::Sqlite if name == "journal_mode" && value != "wal" => {
            "PRAGMA journal_mode has no effect within a transaction; remove it, because the file is kept in WAL mode"
        }
        DatabaseKind::Sqlite if begins(&["ATTACH"]) => {
            "ATTACH adds a file that would not commit together with this one; copy its rows in your program"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
