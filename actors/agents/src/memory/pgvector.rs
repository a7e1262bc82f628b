//! The index of vectors in PostgreSQL's extension pgvector.
//!
//! Each embedder has a table, because an HNSW index needs vectors of one length and one meaning. A row goes with
//! its note by a foreign key, also if a node without this code removes the note.

use serde_json::json;
use umbel_database::__private::{Statements, protect_new_objects};
use umbel_database::sqlx::{AnyConnection, AssertSqlSafe, Executor, query, query_as, query_scalar};
use umbel_database::{Database, DatabaseKind};

use crate::memory::operation::{fetch, transact};
use crate::memory::schema::{Fallible, stored};
use crate::memory::{IndexEntry, IndexQuery, Partition, VectorIndex};
use crate::{BoxFuture, StoreError};

/// Number of matching notes up to which a search compares all of them. The graph would pass many others first.
const EXACT_MAX: i64 = 1000;

/// The first version that continues a scan of the graph until enough rows have passed the filter.
const VERSION_MIN: [u32; 2] = [0, 8];

/// The settings for a search by the graph. Without `enable_sort`, no stale statistics can make it compare all rows.
const BY_GRAPH: &str =
    "SET LOCAL hnsw.ef_search = 200; SET LOCAL hnsw.iterative_scan = relaxed_order;
    SET LOCAL hnsw.scan_mem_multiplier = 4; SET LOCAL enable_sort = off; SET LOCAL jit = off";

pub(crate) struct PgVector(Database);

impl PgVector {
    /// Returns the index, if the database has the extension, and this role can use it.
    pub(crate) async fn find(database: &Database) -> Fallible<Option<Self>> {
        if database.kind() != DatabaseKind::Postgres {
            return Ok(None);
        }
        let find = database.query_as(
            "SELECT extversion, to_regtype('halfvec') IS NOT NULL AND NOT pg_is_in_recovery()
                 AND has_schema_privilege(current_schema(), 'CREATE')
                 AND has_table_privilege('agent_note', 'REFERENCES')
                 AND has_table_privilege('agent_note', 'UPDATE')
             FROM pg_extension WHERE extname = 'vector'",
        );
        let found: Option<(String, bool)> =
            fetch(database, async |it| find.fetch_optional(it).await).await?;
        let Some((version, is_allowed)) = found else { return Ok(None) };
        if is_allowed && version.split('.').map_while(|it| it.parse::<u32>().ok()).ge(VERSION_MIN) {
            return Ok(Some(Self(database.clone())));
        }
        tracing::warn!(
            target: "umbel::memory",
            version,
            "pgvector is not used, so vectors are kept in memory; it needs version 0.8 on the search path \
             of a primary, and a role that owns the notes and may create tables"
        );
        Ok(None)
    }
}

/// Returns the name of a table. Its `1` is the version of the columns.
fn table(partition: &Partition) -> String {
    format!("agent_vector_1_{:.16}_{}", partition.embedder, partition.dimensions)
}

async fn exists(
    database: &Database,
    connection: &mut AnyConnection,
    table: &str,
) -> Result<bool, umbel_database::sqlx::Error> {
    database
        .query_scalar("SELECT to_regclass($1) IS NOT NULL")
        .bind(table)
        .fetch_one(connection)
        .await
}

async fn create(connection: &mut AnyConnection, partition: &Partition) -> Fallible<()> {
    let (table, dimensions) = (table(partition), partition.dimensions);
    // The foreign key needs this lock anyway. Of several nodes, one gets it first, and the others find the table.
    let create = format!(
        "LOCK TABLE agent_note IN SHARE ROW EXCLUSIVE MODE;
         CREATE TABLE IF NOT EXISTS {table} (
             n BIGINT PRIMARY KEY REFERENCES agent_note ON DELETE CASCADE, part TEXT NOT NULL,
             tags TEXT[] NOT NULL, embedding HALFVEC({dimensions}) NOT NULL);
         CREATE INDEX IF NOT EXISTS {table}_part ON {table} (part, n);
         CREATE INDEX IF NOT EXISTS {table}_tags ON {table} USING GIN (tags);
         CREATE INDEX IF NOT EXISTS {table}_graph ON {table} USING HNSW (embedding halfvec_cosine_ops)"
    );
    connection.execute(AssertSqlSafe(create)).await?;
    Ok(protect_new_objects(connection).await?)
}

async fn search(
    connection: &mut AnyConnection,
    partition: &Partition,
    wanted: &IndexQuery,
) -> Fallible<Vec<i64>> {
    let (table, tags) = (table(partition), format!("{{{}}}", wanted.tags.join(",")));
    let matching = format!("FROM {table} WHERE part = $1 AND tags @> $2::text[]");
    let count =
        format!("SELECT COUNT(*) FROM (SELECT 1 {matching} LIMIT {EXACT_MAX} + 1) some_rows");
    let count =
        query_scalar(AssertSqlSafe(count)).persistent(false).bind(&partition.id).bind(&tags);
    let count: i64 = count.fetch_one(&mut *connection).await?;
    let vector = json!(wanted.vector).to_string();
    let nearest = |order: &str| {
        let sql = format!(
            "SELECT n, embedding <=> $3::halfvec {matching} ORDER BY {order} LIMIT {}",
            wanted.count
        );
        let nearest = query_as::<_, (i64, f64)>(AssertSqlSafe(sql)).persistent(false);
        nearest.bind(&partition.id).bind(&tags).bind(&vector)
    };
    let mut found = Vec::new();
    if count > EXACT_MAX {
        connection.execute(BY_GRAPH).await?;
        found = nearest("2").fetch_all(&mut *connection).await?;
        found.sort_by(|a, b| a.1.total_cmp(&b.1).then(a.0.cmp(&b.0)));
    }
    // The scan of the graph gives up after `hnsw.max_scan_tuples` rows, which may all be of other spaces or tags.
    if found.len() < wanted.count as usize {
        connection.execute("SET LOCAL enable_sort = on").await?;
        // The graph cannot serve this expression.
        found = nearest("(embedding <=> $3::halfvec) + 0, n").fetch_all(connection).await?;
    }
    Ok(found.into_iter().map(|it| it.0).collect())
}

impl VectorIndex for PgVector {
    fn dimensions_max(&self) -> usize {
        4000
    }

    fn add<'a>(
        &'a self,
        partition: &'a Partition,
        entries: &'a [IndexEntry],
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        stored(async move {
            let table = table(partition);
            if !fetch(&self.0, async |it| exists(&self.0, it, &table).await).await? {
                // All writers queue behind this lock, so the wait for it has a deadline.
                self.0.transact(async |it| create(it, partition).await).await?;
            }
            let row =
                |it: &IndexEntry| json!({"n": it.number, "tags": it.tags, "vector": it.vector});
            let rows = json!(Vec::from_iter(entries.iter().map(row))).to_string();
            // The join skips removed notes. Waiting for a removal could deadlock, and fail that removal instead.
            let insert = format!(
                "INSERT INTO {table} SELECT n, $1, new.tags, new.vector::halfvec
                 FROM json_to_recordset($2::json) new (n BIGINT, tags TEXT[], vector TEXT) JOIN agent_note USING (n)
                 WHERE NOT EXISTS (SELECT 1 FROM {table} old WHERE old.n = new.n)
                 ORDER BY n FOR KEY SHARE OF agent_note NOWAIT ON CONFLICT DO NOTHING"
            );
            let insert =
                query(AssertSqlSafe(insert)).persistent(false).bind(&partition.id).bind(rows);
            transact(&self.0, async |it| Ok(insert.execute(it).await.map(drop)?)).await
        })
    }

    fn last<'a>(
        &'a self,
        partition: &'a Partition,
    ) -> BoxFuture<'a, Result<Option<i64>, StoreError>> {
        stored(async move {
            let table = table(partition);
            // With `=`, the planner may walk the primary key backwards, through all other spaces.
            let last = format!(
                "SELECT part, n FROM {table} WHERE part <= $1 ORDER BY part DESC, n DESC LIMIT 1"
            );
            let last = self.0.query_as::<(String, i64)>(AssertSqlSafe(last)).bind(&partition.id);
            let last = fetch(&self.0, async |it| match exists(&self.0, it, &table).await? {
                true => last.fetch_optional(it).await,
                false => Ok(None),
            });
            Ok(last.await?.filter(|it| it.0 == partition.id).map(|it| it.1))
        })
    }

    fn nearest<'a>(
        &'a self,
        partition: &'a Partition,
        query: &'a IndexQuery,
    ) -> BoxFuture<'a, Result<Vec<i64>, StoreError>> {
        stored(transact(&self.0, async |it| search(it, partition, query).await))
    }

    // The foreign key does the work of the other methods.

    fn numbers(&self, _: i64, _: u32) -> BoxFuture<'_, Result<Vec<i64>, StoreError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn remove<'a>(&'a self, _: &'a [i64]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }

    fn forget<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }

    fn expire(&self, _: i64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async { Ok(()) })
    }
}
