//! The work of a read beside the backlog of one key. `TEST_BACKLOG=1000000` makes that longer.

use std::collections::BTreeSet;

use umbel::database::Database;
use umbel::database::sqlx::{AssertSqlSafe, Executor, Row};
use umbel::durable::store::{Lookup, Mail, Read, Share};
use umbel::durable::{SqlStore, Store};

use crate::calls::{KIND, all_mail, plain};
use crate::queues::{SHARE, near, post, reading, rows};
use crate::site::{Site, options};

/// Adds plain mail and due retries for one key, and later retries for another.
async fn add_backlogs(store: &SqlStore, rows: i64) {
    let keys = near(2);
    for (key, due, attempts) in [(&keys[0], 0, 0), (&keys[0], 5, 1), (&keys[1], 200, 1)] {
        let insert = format!(
            "WITH RECURSIVE s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {rows})
            INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
            SELECT '{KIND}', 0, {due}, 0, 1, {attempts}, '{key}', '0', 3 FROM s"
        );
        store.database().pool().execute(AssertSqlSafe(insert)).await.unwrap();
    }
}

/// Sends mail behind the backlogs, and finds it in all ways.
async fn find_others(store: &SqlStore, id: i64) {
    let keys = near(4);
    let timed = Mail { due: 6, ..plain(0, &keys[3], "0") };
    post(store, [plain(id, &keys[0], "0"), plain(id + 1, &keys[2], "0"), timed]).await;
    for (skips, in_order) in [(0, false), (0, true), (1, false), (1, true)] {
        let read = Read { skipped: keys[..skips].to_vec(), ..reading() };
        let share = Share { in_order, ..SHARE };
        let heads = store.read_queues(&read, share).await.unwrap();
        let found = BTreeSet::from_iter(rows(&heads).map(|it| &it.mail.key));
        assert_eq!(Vec::from_iter(found), [&keys[0], &keys[2], &keys[3]][skips..]);
    }
    let mut lookup = Lookup::default();
    lookup.kind = KIND;
    lookup.shards = [0].into();
    lookup.keys = [0, 2, 3].map(|at| keys[at].clone()).into();
    lookup.ids = [id, id + 1, -1].into();
    assert_eq!(store.waiting(&lookup).await, Ok(vec![id, id + 1]));
}

/// Returns the number of the buffers of the mail and its indexes that the store's one connection has read.
async fn buffers(store: &SqlStore) -> i64 {
    let count = "SELECT (heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit)::bigint
        FROM pg_statio_user_tables WHERE relname = 'umbel_mail'";
    let pool = store.database().pool();
    pool.execute("SELECT pg_stat_force_next_flush()::text").await.unwrap();
    pool.fetch_one(count).await.unwrap().get(0)
}

async fn one_connection(site: &Site) -> SqlStore {
    let mut options = options(&site.url);
    options.connections_max = 1;
    SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap()
}

on!(postgres: a_long_backlog_adds_few_buffers_to_a_read);
async fn a_long_backlog_adds_few_buffers_to_a_read(site: &Site) {
    let store = one_connection(site).await;
    let run = async |sql| _ = store.database().pool().execute(sql).await.unwrap();
    run("ALTER TABLE umbel_mail SET (autovacuum_enabled = off)").await;
    let measure = async |id| {
        let before = buffers(&store).await;
        find_others(&store, id).await;
        buffers(&store).await - before
    };
    // The connection makes its plans for a table of a few rows.
    add_backlogs(&store, 1).await;
    run("VACUUM ANALYZE umbel_mail").await;
    find_others(&store, 1).await;
    add_backlogs(&store, 300).await;
    let short = measure(10).await;
    add_backlogs(&store, backlog()).await;
    let with_old_plans = measure(20).await;
    run("ANALYZE umbel_mail").await;
    let with_new_plans = measure(30).await;
    println!("buffers: {short}, {with_old_plans}, {with_new_plans}");
    // The indexes get more levels.
    assert!(with_old_plans.max(with_new_plans) < 2 * short);
}

on!(sqlite: a_long_backlog_adds_few_pages_to_a_read);
async fn a_long_backlog_adds_few_pages_to_a_read(site: &Site) {
    let store = one_connection(site).await;
    add_backlogs(&store, backlog()).await;
    site.execute("ANALYZE; PRAGMA wal_checkpoint(TRUNCATE)").await;
    // A query fails if it reads one of these pages. They are in the middle of each backlog, in the table and in each
    // index, whether that has one, two or three backlogs.
    let middles = "SELECT (pageno - 1) * pgsize FROM (
        SELECT pageno, pgsize, ntile(60) OVER (PARTITION BY name ORDER BY path) AS part
        FROM dbstat WHERE name LIKE 'umbel_mail%' AND pagetype = 'leaf') WHERE part IN (10, 25, 50)";
    let offsets = site.admin.pool().fetch_all(middles).await.unwrap();
    store.database().close().await.unwrap();
    site.admin.close().await.unwrap();
    let path = site.file("site.db").unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    for offset in offsets {
        bytes[offset.get::<i64, _>(0) as usize] = 0;
    }
    std::fs::write(path, bytes).unwrap();
    let store = site.open().await;
    find_others(&store, 10).await;
    assert!(store.mail(&all_mail(KIND)).await.is_err());
}

fn backlog() -> i64 {
    std::env::var("TEST_BACKLOG").map_or(20_000, |it| it.parse().unwrap())
}
