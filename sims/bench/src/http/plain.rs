//! The counter as axum with the native pools of sqlx. It has the fewest statements that still
//! answer a repeated id with its first count.

use std::sync::Arc;

use anyhow::Result;
use tokio::net::TcpListener;
use umbel::database::sqlx::postgres::{PgPool, PgPoolOptions};
use umbel::database::sqlx::sqlite::{
    SqliteConnectOptions, SqliteJournalMode, SqlitePool, SqlitePoolOptions, SqliteSynchronous,
};
use umbel::database::sqlx::{self, query, query_scalar, raw_sql};
use umbel::http::axum::extract::{Path, State};
use umbel::http::axum::http::{HeaderMap, StatusCode};
use umbel::http::axum::serve::ListenerExt;
use umbel::http::axum::{self, Router, routing::post};

use super::app::{self, ADD, READ};
use super::client::ADDRESS;

const SCHEMA: &str = "
    CREATE TABLE counter (
        key text PRIMARY KEY, count bigint NOT NULL, status text NOT NULL, last_step bigint);
    CREATE TABLE answer (key text, id text, count bigint NOT NULL, PRIMARY KEY (key, id))";

macro_rules! upsert {
    () => {
        "INSERT INTO counter VALUES ($1, 1, 'counting', 1) ON CONFLICT (key)
         DO UPDATE SET count = counter.count + 1, status = 'counting', last_step = 1
         RETURNING count"
    };
}

const UPSERT: &str = upsert!();
/// PostgreSQL does both in one round trip, so it holds the lock of the row only briefly.
const UPSERT_WITH_ANSWER: &str = concat!(
    "WITH added AS (",
    upsert!(),
    ") INSERT INTO answer SELECT $1, $2, count FROM added RETURNING count"
);
const INSERT_ANSWER: &str = "INSERT INTO answer VALUES ($1, $2, $3)";
const SELECT_ANSWER: &str = "SELECT count FROM answer WHERE key = $1 AND id = $2";
const SELECT_COUNT: &str = "SELECT count FROM counter WHERE key = $1";

enum Counters {
    /// SQLite has one writer, so further connections would only wait for its lock.
    Sqlite {
        writer: SqlitePool,
        readers: SqlitePool,
    },
    Postgres(PgPool),
}

type Answer = Result<String, (StatusCode, String)>;

#[tokio::main]
pub(super) async fn child(url: &str) -> Result<()> {
    let counters = Arc::new(Counters::open(url).await?);
    let routes = Router::new().route(ADD, post(add)).route(READ, post(read));
    let listener = TcpListener::bind(ADDRESS).await?.tap_io(|it| {
        let _ = it.set_nodelay(true);
    });
    Ok(axum::serve(listener, routes.with_state(counters)).await?)
}

async fn add(counters: State<Arc<Counters>>, key: Path<String>, headers: HeaderMap) -> Answer {
    let Some(id) = app::id(&headers) else { return answer(counters.add(&key).await) };
    answer(match counters.add_with_id(&key, id).await {
        Err(sqlx::Error::Database(error)) if error.is_unique_violation() => {
            counters.stored_answer(&key, id).await
        }
        added => added,
    })
}

async fn read(counters: State<Arc<Counters>>, key: Path<String>) -> Answer {
    answer(counters.read(&key).await)
}

fn answer(count: sqlx::Result<i64>) -> Answer {
    count.map(|it| it.to_string()).map_err(|it| (StatusCode::INTERNAL_SERVER_ERROR, it.to_string()))
}

impl Counters {
    async fn open(url: &str) -> Result<Self> {
        if !url.starts_with("sqlite:") {
            let pool = PgPoolOptions::new().test_before_acquire(false).max_connections(32);
            let pool = pool.connect(url).await?;
            raw_sql(SCHEMA).execute(&pool).await?;
            return Ok(Self::Postgres(pool));
        }
        let file = url.parse::<SqliteConnectOptions>()?.create_if_missing(true);
        let file = file.journal_mode(SqliteJournalMode::Wal).synchronous(SqliteSynchronous::Full);
        let pool = || SqlitePoolOptions::new().test_before_acquire(false);
        let writer = pool().max_connections(1).connect_with(file.clone()).await?;
        raw_sql(SCHEMA).execute(&writer).await?;
        Ok(Self::Sqlite { writer, readers: pool().max_connections(8).connect_lazy_with(file) })
    }

    async fn add(&self, key: &str) -> sqlx::Result<i64> {
        // `fetch_one` could return the row before its commit.
        let counts = match self {
            Self::Sqlite { writer, .. } => query_scalar(UPSERT).bind(key).fetch_all(writer).await?,
            Self::Postgres(pool) => query_scalar(UPSERT).bind(key).fetch_all(pool).await?,
        };
        Ok(counts[0])
    }

    /// Adds, and stores the answer in the same commit. A repeated id fails, and changes nothing.
    async fn add_with_id(&self, key: &str, id: &str) -> sqlx::Result<i64> {
        match self {
            Self::Sqlite { writer, .. } => {
                let mut transaction = writer.begin().await?;
                let upsert = query_scalar(UPSERT).bind(key);
                let count: i64 = upsert.fetch_one(&mut *transaction).await?;
                let insert = query(INSERT_ANSWER).bind(key).bind(id).bind(count);
                insert.execute(&mut *transaction).await?;
                transaction.commit().await?;
                Ok(count)
            }
            Self::Postgres(pool) => {
                Ok(query_scalar(UPSERT_WITH_ANSWER).bind(key).bind(id).fetch_all(pool).await?[0])
            }
        }
    }

    async fn stored_answer(&self, key: &str, id: &str) -> sqlx::Result<i64> {
        match self {
            Self::Sqlite { readers, .. } => {
                query_scalar(SELECT_ANSWER).bind(key).bind(id).fetch_one(readers).await
            }
            Self::Postgres(pool) => {
                query_scalar(SELECT_ANSWER).bind(key).bind(id).fetch_one(pool).await
            }
        }
    }

    async fn read(&self, key: &str) -> sqlx::Result<i64> {
        let count = match self {
            Self::Sqlite { readers, .. } => {
                query_scalar(SELECT_COUNT).bind(key).fetch_optional(readers).await?
            }
            Self::Postgres(pool) => {
                query_scalar(SELECT_COUNT).bind(key).fetch_optional(pool).await?
            }
        };
        Ok(count.unwrap_or(0))
    }
}
