//! Notes on a PostgreSQL with the extension pgvector.

use umbel_agents::memory::Memory;
use umbel_agents::*;
use umbel_database::Database;
use umbel_database::sqlx::{AssertSqlSafe, Executor, query_scalar};
use umbel_testkit::agents::*;

use crate::on_server;
use crate::suite::{Clusters, Kitchen, conforms, near, notes};

/// Runs a test on a new database, in which it has yet to create the extension.
async fn on_pgvector(name: &str, test: impl AsyncFnOnce(&Database, &str)) {
    let test = async |url: &str| test(&Database::open(url).await.unwrap(), url).await;
    on_server("TEST_PGVECTOR_URL", name, test).await;
}

async fn with_extension(database: &Database) -> Memory {
    database.pool().execute("CREATE EXTENSION IF NOT EXISTS vector").await.unwrap();
    Memory::open(database).await.unwrap()
}

async fn number(database: &Database, sql: &str) -> i64 {
    query_scalar(AssertSqlSafe(sql)).fetch_one(database.pool()).await.unwrap()
}

/// Returns the number of rows in the only table of vectors.
async fn indexed(database: &Database) -> i64 {
    let table =
        query_scalar("SELECT tablename::text FROM pg_tables WHERE tablename ~ '^agent_vector_1_'");
    let table: String = table.fetch_one(database.pool()).await.unwrap();
    number(database, &format!("SELECT COUNT(*) FROM {table}")).await
}

#[tokio::test]
async fn pgvector_passes_the_suite() {
    on_pgvector("vector_suite", async |database, _| {
        conforms(with_extension(database).await, database).await;
        assert_eq!(indexed(database).await, 0);
    })
    .await;
}

#[tokio::test]
async fn the_notes_of_nodes_without_the_index_are_indexed_in_steps_and_removed_with_their_vectors()
{
    on_pgvector("vector_steps", async |database, _| {
        let former = Memory::open(database).await.unwrap().embedder(Clusters);
        former.add(&notes("s", 1, 0..300)).await.unwrap();
        let memory = with_extension(database).await.embedder(Clusters);
        for rows in [128, 255, 300] {
            assert_eq!(near(&memory, "s", "1x299").await[0], "1x299");
            assert_eq!(indexed(database).await, rows);
        }
        let late = Note { author: "ada".into(), ..notes("s", 2, 0..1).remove(0) };
        former.remember(late).await.unwrap();
        assert_eq!(near(&memory, "s", "2x0").await[0], "2x0");
        former.forget("ada").await.unwrap();
        assert_eq!(indexed(database).await, 300);

        former.add(&[notes("s", 3, 0..200), notes("", 3, 0..200)].concat()).await.unwrap();
        let (first, second) = tokio::join!(memory.reindex(), memory.reindex());
        assert_eq!((first, second, indexed(database).await), (Ok(()), Ok(()), 700));
        // A scan would now find the same vector in all notes.
        let blind = "UPDATE agent_note SET vector = (SELECT vector FROM agent_note LIMIT 1)";
        database.pool().execute(blind).await.unwrap();
        assert_eq!(near(&memory, "s", "3x150").await[0], "3x150");
    })
    .await;
}

#[tokio::test]
async fn a_large_space_is_searched_by_the_graph_and_wholly_if_other_spaces_crowd_it_out() {
    on_pgvector("vector_graph", async |database, url| {
        let memory = with_extension(database).await.embedder(Clusters);
        let (far, crowd) = (notes("far", 2, 0..1001), notes("crowd", 1, 0..600));
        // Both create the table.
        assert_eq!(tokio::join!(memory.add(&far), memory.add(&crowd)), (Ok(()), Ok(())));
        assert_eq!(indexed(database).await, 1601);
        let scans = "SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname ~ '_graph$'";
        until(async || {
            assert_eq!(near(&memory, "far", "2x77").await[0], "2x77");
            number(database, scans).await > 0
        })
        .await;

        let mut hasty = url::Url::parse(url).unwrap();
        hasty.query_pairs_mut().append_pair("options", "-c hnsw.max_scan_tuples=1");
        let hasty = Memory::open(&Database::open(hasty.as_str()).await.unwrap()).await.unwrap();
        assert_eq!(near(&hasty.embedder(Clusters), "far", "1x5").await.len(), 10);
    })
    .await;
}

#[tokio::test]
async fn vectors_that_are_too_long_for_the_graph_are_scanned() {
    on_pgvector("vector_long", async |database, _| {
        let memory = with_extension(database).await;
        for dimensions in [4000, 4001] {
            let (memory, space) =
                (memory.clone().embedder(Kitchen(dimensions)), dimensions.to_string());
            memory.add(&["cups", "kettle"].map(|it| Note::new(&space, it, it))).await.unwrap();
            assert_eq!(near(&memory, &space, "pot").await, ["kettle", "cups"]);
        }
        assert_eq!(indexed(database).await, 2);
    })
    .await;
}
