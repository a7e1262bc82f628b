//! The queries of Umbel's own crates, which must work behind any pooler.

use sqlx::any::{AnyArguments, AnyRow};
use sqlx::query::{Query, QueryAs, QueryScalar};
use sqlx::{Any, FromRow, SqlSafeStr};

use crate::database::Database;

/// The functions of sqlx that create a query. Behind a pooler, these leave its statement unnamed, because a named one
/// would stay on the server and collide with that of another client.
///
/// Run such a query in a transaction. Outside one, the pooler can change the server between its two round trips.
pub trait Statements {
    /// Creates a query as [`sqlx::query()`] does.
    fn query<'q>(&self, sql: impl SqlSafeStr) -> Query<'q, Any, AnyArguments>;

    /// Creates a query as [`sqlx::query_as()`] does.
    fn query_as<'q, O: for<'r> FromRow<'r, AnyRow>>(
        &self,
        sql: impl SqlSafeStr,
    ) -> QueryAs<'q, Any, O, AnyArguments>;

    /// Creates a query as [`sqlx::query_scalar()`] does.
    fn query_scalar<'q, O>(&self, sql: impl SqlSafeStr) -> QueryScalar<'q, Any, O, AnyArguments>
    where
        (O,): for<'r> FromRow<'r, AnyRow>;
}

impl Statements for Database {
    fn query<'q>(&self, sql: impl SqlSafeStr) -> Query<'q, Any, AnyArguments> {
        sqlx::query(sql).persistent(!self.is_pooled)
    }

    fn query_as<'q, O: for<'r> FromRow<'r, AnyRow>>(
        &self,
        sql: impl SqlSafeStr,
    ) -> QueryAs<'q, Any, O, AnyArguments> {
        sqlx::query_as(sql).persistent(!self.is_pooled)
    }

    fn query_scalar<'q, O>(&self, sql: impl SqlSafeStr) -> QueryScalar<'q, Any, O, AnyArguments>
    where
        (O,): for<'r> FromRow<'r, AnyRow>,
    {
        sqlx::query_scalar(sql).persistent(!self.is_pooled)
    }
}
