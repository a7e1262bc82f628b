//! The events of one key. One statement reads them, so they agree with the head and the floor of their shard.
//!
//! The first row has the head, the lowest stored number, and 1 if the index by key is ready. Without that index, a
//! read searches the key's shard.

use futures_util::TryStreamExt;
use umbel_database::sqlx::{AssertSqlSafe, Executor};

use crate::StoreError;
use crate::sql::error;
use crate::sql::postgres::{Postgres, SETTINGS};
use crate::sql::rows::{self, Row};
use crate::sql::statement::{Argument, Route};
use crate::sql::store::SqlStore;
use crate::store::{EventRow, KeyEvents, KeyRead, shard_of};

const BOUNDS: &str = "coalesce((SELECT events FROM umbel_shard WHERE kind = $1 AND shard = $2), 0),
    (SELECT number FROM umbel_event WHERE kind = $1 AND shard = $2 ORDER BY number LIMIT 1)";

const INDEX_ON_POSTGRES: &str = "(SELECT count(*) FROM pg_catalog.pg_index
    WHERE indexrelid = to_regclass('umbel_event_key') AND indrelid = 'umbel_event'::regclass AND indisvalid)";

type Head = (u64, Option<u64>, u8);

impl SqlStore {
    pub(crate) async fn read_key_events(&self, read: &KeyRead) -> Result<KeyEvents, StoreError> {
        let rows = match self.postgres() {
            Some(postgres) => self.key_rows_of_postgres(postgres, read).await,
            None => self.key_rows_of_sqlite(read).await,
        };
        let rows = rows.map_err(error::without_values)?;
        let (head, lowest, _): Head = rows::first(&rows)?;
        let shard = shard_of(&read.key);
        let event = |row: &Row| {
            let (number, at) = row.head()?;
            Ok(EventRow { shard, number, key: read.key.clone(), at, json: row.value().into() })
        };
        let events = rows[1..].iter().map(event).collect::<Result<Vec<_>, StoreError>>()?;
        if let Some(probe) = self.observer() {
            probe.stored(read.kind, &events);
        }
        Ok(read.result(head, lowest.map_or(head, |it| it.saturating_sub(1)), events))
    }

    async fn key_rows_of_postgres(
        &self,
        postgres: &Postgres,
        read: &KeyRead,
    ) -> Result<Vec<Row>, StoreError> {
        let search = |condition: &str| {
            postgres.script(self.pools(), on_postgres(read, condition), arguments(read))
        };
        let rows =
            search(&format!("shard + 0 = $2 AND key <> '' AND {INDEX_ON_POSTGRES} = 1")).await?;
        if has_index(&rows)? {
            return Ok(rows);
        }
        self.index_events();
        search("shard = $2").await
    }

    async fn key_rows_of_sqlite(&self, read: &KeyRead) -> Result<Vec<Row>, StoreError> {
        let statement = Route::Direct.statement(AssertSqlSafe(on_sqlite(read)), arguments(read));
        let rows = self.pools().readers().run(async move |connection| {
            let mut stream = connection.fetch(statement);
            let mut rows = Vec::from_iter(stream.try_next().await?.map(Row));
            let mut bytes = 0;
            while !read.is_full(rows.len().saturating_sub(1), bytes)
                && let Some(row) = stream.try_next().await?.map(Row)
            {
                bytes += row.value().len();
                rows.push(row);
            }
            Ok(rows)
        });
        let rows = rows.await.map_err(error::of_sqlite)?;
        if !has_index(&rows)? {
            self.index_events();
        }
        Ok(rows)
    }
}

fn has_index(rows: &[Row]) -> Result<bool, StoreError> {
    rows::first::<Head>(rows).map(|(.., indexes)| indexes > 0)
}

fn arguments(read: &KeyRead) -> Vec<Argument> {
    vec![
        read.kind.into(),
        i64::from(shard_of(&read.key)).into(),
        (*read.key).into(),
        read.first.into(),
        read.last.into(),
        read.limit.into(),
        read.bytes_max.into(),
    ]
}

fn on_sqlite(read: &KeyRead) -> String {
    let order = if read.newest { "DESC" } else { "ASC" };
    format!(
        "SELECT json_array({BOUNDS}, (SELECT count(*) FROM sqlite_schema WHERE name = 'umbel_event_key')), ''
        UNION ALL
        SELECT * FROM (SELECT json_array(number, at), event FROM umbel_event
            WHERE kind = $1 AND shard = $2 AND key = $3 AND number BETWEEN $4 AND $5
            ORDER BY number {order} LIMIT +$6)"
    )
}

/// Returns a query that goes from one event to the next, so that it loads no value beyond its bounds.
fn on_postgres(read: &KeyRead, condition: &str) -> String {
    let (start, range, next, order) = if read.newest {
        ("$5", "$4 AND f.next", "e.number - 1", "DESC")
    } else {
        ("$4", "f.next AND $5", "e.number + 1", "ASC")
    };
    format!(
        "{SETTINGS}
        WITH RECURSIVE f (head, value, next, taken, bytes) AS (
            SELECT json_build_array({BOUNDS}, {INDEX_ON_POSTGRES})::text, '', {start}::bigint, 0, 0::bigint
            UNION ALL
            SELECT json_build_array(e.number, e.at)::text, e.value, {next}, f.taken + 1, f.bytes + octet_length(e.value)
            FROM f, LATERAL (SELECT number, at, event::text AS value FROM umbel_event
                WHERE kind = $1 AND key = $3 AND {condition} AND number BETWEEN {range}
                ORDER BY number {order} LIMIT 1) e
            WHERE f.taken < $6 AND (f.taken < 2 OR f.bytes < $7))
        SELECT head, value FROM f"
    )
}
