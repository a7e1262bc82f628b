//! The calls of PostgreSQL. Each is one statement outside a transaction, and so one round trip.

mod lease;

use tokio::time::timeout;
use umbel_database::Database;
use umbel_database::sqlx::{Executor, Row as _};
use umbel_durable::StoreError;
use umbel_durable::store::{Commit, Committed, Read};

use self::lease::Leases;
use crate::error::OpenStoreError;
use crate::rows::{self, Lists, Row};
use crate::statement::{Argument, Route};
use crate::{arguments, error};

pub(crate) const SCHEMA: &str = include_str!("postgres/1.sql");

/// Returns the encoding, and the source of a setting that the driver sends when it connects. PgBouncer
/// drops that setting, so the source is `client` only if no pooler shares the connection.
const PROBE: &str = "SELECT current_setting('server_encoding'), source
    FROM pg_catalog.pg_settings WHERE name = 'extra_float_digits'";

const COMMIT: &str = "SELECT umbel_commit_1($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)::text";

const READ: &str = "SELECT * FROM umbel_read_1($1, $2, $3, $4, $5, $6, $7, $8, $9)";

/// A PostgreSQL database.
pub(crate) struct Postgres {
    pub(crate) route: Route,
    leases: Leases,
}

impl Postgres {
    pub(crate) async fn new(database: &Database) -> Result<Self, OpenStoreError> {
        let probe = database.run(async |connection| {
            let row = connection.fetch_one(PROBE).await?;
            Ok((row.try_get::<String, _>(0)?, row.try_get::<String, _>(1)?))
        });
        let (encoding, source) = probe.await?;
        // A key that the server cannot convert would fail each read that asks for it.
        if !matches!(&*encoding, "UTF8" | "SQL_ASCII") {
            return Err(OpenStoreError::Encoding(encoding));
        }
        let route = if source == "client" { Route::Direct } else { Route::Pooled };
        Ok(Self::by(route))
    }

    pub(crate) fn by(route: Route) -> Self {
        Self { route, leases: Leases::default() }
    }

    pub(crate) async fn call(
        &self,
        database: &Database,
        sql: &'static str,
        arguments: Vec<Argument>,
    ) -> Result<Vec<Row>, StoreError> {
        let lease = self.leases.take(database).await;
        let mut lease = lease.map_err(|why| StoreError::Unavailable(why.to_string()))?;
        let within = database.options().operation_within;
        // The server reports the commit after the rows, and `fetch_all` waits for that.
        let rows = lease.connection().fetch_all(self.route.statement(sql, arguments));
        match timeout(within, rows).await {
            Ok(Ok(rows)) => {
                self.leases.keep(lease, database);
                Ok(rows.into_iter().map(Row).collect())
            }
            Ok(Err(why)) => Err(error::of_postgres(&why)),
            Err(_) => Err(StoreError::Unknown(format!("no answer within {within:?}"))),
        }
    }

    pub(crate) async fn commit(
        &self,
        database: &Database,
        commit: &Commit,
    ) -> Result<Committed, StoreError> {
        let rows = self.call(database, COMMIT, arguments::of_commit(commit)).await?;
        Ok(if rows::first(&rows)? { Committed::Again } else { Committed::Done })
    }

    pub(crate) async fn read(&self, database: &Database, read: &Read) -> Result<Lists, StoreError> {
        let mut rows = self.call(database, READ, arguments::of_read(read)).await?.into_iter();
        Ok(std::array::from_fn(|_| rows.by_ref().take_while(|it| !it.is_separator()).collect()))
    }
}
