//! A statement with its arguments, and the two ways to send it.

use std::fmt::Write;

use serde::Serialize;
use umbel_database::sqlx::any::AnyArguments;
use umbel_database::sqlx::query::Query;
use umbel_database::sqlx::{self, Any, AssertSqlSafe, SqlSafeStr, SqlStr};

/// The value of a parameter.
#[derive(Clone)]
pub(crate) enum Argument {
    Number(i64),
    Text(String),
    /// Text that the database gets as bytes, so that it finds a part without counting characters.
    Bytes(String),
}

/// The statements of a call for PostgreSQL and for SQLite.
pub(crate) enum Sql {
    Query(&'static str, &'static str),
    Change(&'static str, &'static str),
}

/// The way in which statements reach a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Each connection prepares a statement once, and gets its arguments apart from it.
    Direct,
    /// The arguments are written into the statement. A pooler may give each request another connection,
    /// on which a prepared statement is missing, or is that of another client.
    Pooled,
}

/// A statement that sqlx can run.
pub(crate) enum Statement {
    Bound(Query<'static, Any, AnyArguments>),
    Written(SqlStr),
}

impl Route {
    /// Returns a statement whose parameters `$1`, `$2` and so on have these values.
    pub(crate) fn statement(self, sql: impl SqlSafeStr, arguments: Vec<Argument>) -> Statement {
        let sql = sql.into_sql_str();
        match self {
            Self::Direct => Statement::Bound(arguments.into_iter().fold(
                sqlx::query(sql),
                |query, it| match it {
                    Argument::Number(number) => query.bind(number),
                    Argument::Text(text) => query.bind(text),
                    Argument::Bytes(text) => query.bind(text.into_bytes()),
                },
            )),
            Self::Pooled => {
                Statement::Written(AssertSqlSafe(written(sql.as_str(), &arguments)).into_sql_str())
            }
        }
    }
}

impl sqlx::Execute<'static, Any> for Statement {
    fn sql(self) -> SqlStr {
        match self {
            Self::Bound(query) => query.sql(),
            Self::Written(sql) => sql,
        }
    }

    fn statement(&self) -> Option<&sqlx::any::AnyStatement> {
        None
    }

    fn take_arguments(&mut self) -> Result<Option<AnyArguments>, sqlx::error::BoxDynError> {
        match self {
            Self::Bound(query) => query.take_arguments(),
            Self::Written(_) => Ok(None),
        }
    }

    fn persistent(&self) -> bool {
        true
    }
}

/// Replaces the parameters by PostgreSQL's literals. The form `E'..'` means the same under all settings,
/// and the driver's connections always use UTF-8.
fn written(sql: &str, arguments: &[Argument]) -> String {
    let mut parts = sql.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit());
        let number: usize =
            part[..part.len() - rest.len()].parse().expect("`$` begins a parameter");
        match &arguments[number - 1] {
            Argument::Number(number) => drop(write!(text, "({number})")),
            Argument::Text(value) => quote(value, &mut text),
            Argument::Bytes(value) => {
                text.push_str("convert_to(");
                quote(value, &mut text);
                text.push_str(", 'UTF8')");
            }
        }
        text.push_str(rest);
    }
    text
}

fn quote(value: &str, text: &mut String) {
    text.push_str("E'");
    for piece in value.split_inclusive(['\'', '\\']) {
        text.push_str(piece);
        text.extend(piece.chars().next_back().filter(|it| matches!(it, '\'' | '\\')));
    }
    text.push('\'');
}

impl Argument {
    /// Returns a list as a JSON array.
    pub(crate) fn list(items: impl IntoIterator<Item: Serialize>) -> Self {
        let mut json = Vec::with_capacity(128);
        serde::Serializer::collect_seq(&mut serde_json::Serializer::new(&mut json), items)
            .expect("texts and numbers can be written as JSON");
        Self::Text(String::from_utf8(json).expect("JSON is UTF-8"))
    }
}

impl From<i64> for Argument {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

impl From<u64> for Argument {
    fn from(number: u64) -> Self {
        Self::Number(number.try_into().unwrap_or(i64::MAX))
    }
}

impl From<usize> for Argument {
    fn from(number: usize) -> Self {
        Self::from(number as u64)
    }
}

impl From<&str> for Argument {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}
