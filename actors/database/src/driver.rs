//! The two drivers of sqlx that a database has pools for.

use std::pin::Pin;

use sqlx::{Any, AnyConnection, Executor, PgConnection, Postgres, Row};

type Answer<'a> = Pin<Box<dyn Future<Output = Result<Vec<String>, sqlx::Error>> + Send + 'a>>;

/// A driver. It spares generic code the bounds of sqlx's traits.
pub(crate) trait Driver: sqlx::Database {
    /// Runs statements without preparing them. Returns the first column of all rows, which must be text.
    fn texts<'a>(connection: &'a mut Self::Connection, sql: &'static str) -> Answer<'a>;
}

impl Driver for Any {
    fn texts<'a>(connection: &'a mut AnyConnection, sql: &'static str) -> Answer<'a> {
        let rows = connection.fetch_all(sql);
        Box::pin(async { rows.await?.iter().map(|row| row.try_get(0)).collect() })
    }
}

impl Driver for Postgres {
    fn texts<'a>(connection: &'a mut PgConnection, sql: &'static str) -> Answer<'a> {
        let rows = connection.fetch_all(sql);
        Box::pin(async { rows.await?.iter().map(|row| row.try_get(0)).collect() })
    }
}
