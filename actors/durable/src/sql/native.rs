//! The store's statements on a connection of sqlx's native driver for PostgreSQL.

use futures_util::future::BoxFuture;
use umbel_database::sqlx::{self, Connection, Execute, Executor, PgConnection, Row};

use crate::Letter;
use crate::sql::insertion::Insertion;
use crate::sql::statement::{Argument, Route};
use crate::sql::store::SqlStore;

/// Returns the database and the schema in which a connection finds the tables of a store.
const SCHEMA: &str = "SELECT format('%I.%s', current_database(), relnamespace::regnamespace)
    FROM pg_catalog.pg_class WHERE oid = to_regclass('umbel_mail')";

impl SqlStore {
    /// Stores a message as [`tell_in`](Self::tell_in) does, on a connection of sqlx's native driver for PostgreSQL.
    /// It can come from [`Database::postgres`](umbel_database::Database::postgres), or from a pool of your own.
    ///
    /// ```
    /// # use serde::{Deserialize, Serialize};
    /// # use umbel::database::sqlx::{self, PgPool};
    /// # use umbel::durable::{Actors, Failure, SqlStore};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Team;
    /// # #[umbel::actor(durable)]
    /// # impl Team { pub fn greet(&mut self) {} }
    /// async fn found(pool: &PgPool, store: &SqlStore, teams: &Actors<Team>) -> Result<(), Failure> {
    ///     let mut transaction = pool.begin().await?;
    ///     let insert = sqlx::query("INSERT INTO team VALUES ('red', $1)").bind(["ada", "bob"]);
    ///     insert.execute(&mut *transaction).await?;
    ///     store.tell_in_pg(&mut transaction, teams.get("red").greet()).await?;
    ///     Ok(transaction.commit().await?)
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns the errors of [`tell_in`](Self::tell_in). Returns [`sqlx::Error::Configuration`] on SQLite, and if
    /// the connection leads to another database or schema than that of the store. Only their names are compared.
    pub fn tell_in_pg<'a>(
        &self,
        connection: &'a mut PgConnection,
        letter: impl Into<Letter>,
    ) -> BoxFuture<'a, Result<(), sqlx::Error>> {
        let insertion = Insertion::of(self, letter.into());
        Box::pin(async move { insertion?.run_native(connection).await })
    }

    /// Runs a statement on the store's tables, and returns the number of rows that it has changed.
    pub(crate) async fn execute_native(
        &self,
        connection: &mut PgConnection,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Result<u64, sqlx::Error> {
        self.check_schema(connection).await?;
        // An unnamed statement in a transaction passes any pooler, and keeps its values out of sqlx's log.
        let is_unnamed = connection.is_in_transaction();
        if !is_unnamed && self.route() == Route::Pooled {
            let written = Route::Pooled.statement(sql, arguments).sql();
            return Ok(connection.execute(written).await?.rows_affected());
        }
        let mut query = sqlx::query(sql).persistent(!is_unnamed);
        for argument in arguments {
            query = match argument {
                Argument::Number(number) => query.bind(number),
                Argument::Text(text) => query.bind(text),
                Argument::Bytes(text) => query.bind(text.into_bytes()),
            };
        }
        Ok(query.execute(connection).await?.rows_affected())
    }

    /// Checks that a connection finds the tables of this store, and not those of another tenant.
    async fn check_schema(&self, connection: &mut PgConnection) -> Result<(), sqlx::Error> {
        self.database().postgres()?;
        let own = self.database().schema();
        let row = connection.fetch_optional(SCHEMA).await?;
        let found = match row.map(|it| it.try_get::<String, _>(0)).transpose()? {
            Some(schema) if schema == own => return Ok(()),
            Some(schema) => format!("those in {schema}"),
            None => "none".to_owned(),
        };
        let why = format!(
            "the store's tables are in {own}, but the connection finds {found}; connect to that database, \
             with that schema in the search path"
        );
        Err(sqlx::Error::Configuration(why.into()))
    }
}
