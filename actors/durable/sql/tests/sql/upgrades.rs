//! The addition of the queues to the tables of an earlier release.

use futures_util::future::join_all;
use umbel::database::sqlx::Executor;
use umbel::durable::store::Committed;
use umbel::durable::{SqlStore, Store};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::calls::{KIND, claim, set};
use crate::formats::load_2;
use crate::locks::hold;
use crate::queues::{SHARE, reading};
use crate::site::{LONG, Site, database};

const LARGE: &str = "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message)
    SELECT 'large', 0, 0, 0, 0, 0, 'a', to_json(repeat('x', 1500)) FROM generate_series(1, 4000)";

/// Takes a snapshot that stays open.
const SNAPSHOT: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1";

const BUILDS: &str = "FROM pg_stat_progress_create_index
    WHERE datname = current_database() AND phase = 'waiting for old snapshots'";

/// Removes enough of the additions that all steps must run again.
const REMOVE: &str = "DELETE FROM umbel_migrations WHERE module = 'umbel-durable-queues';
    DROP TABLE umbel_pause; DROP INDEX umbel_mail_plain";

async fn until_upgraded(store: &SqlStore) {
    let reads = async || match store.queues() {
        Some(queues) => queues.read_queues(&reading(), SHARE).await.is_ok(),
        None => false,
    };
    until(LONG, "the store has queues", reads).await;
}

async fn commits(store: &SqlStore) {
    let commit = set(claim(store, "a", 0).await.unwrap(), "a", 1, 1);
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
}

on!(sqlite, postgres, pgbouncer, unfit_postgres: a_small_database_has_queues_when_it_opens_and_keeps_its_version);
async fn a_small_database_has_queues_when_it_opens_and_keeps_its_version(site: &Site) {
    load_2(site).await;
    let _snapshot = if site.file("").is_none() { Some(hold(site, SNAPSHOT).await) } else { None };
    let stores = join_all((0..4).map(|_| site.open())).await;
    assert!(stores.iter().all(|it| it.queues().is_some()));
    let version = "SELECT max(version) FROM umbel_migrations WHERE module = 'umbel-durable'";
    assert_eq!(site.number(version).await, 2);
}

on!(postgres, pgbouncer: a_large_table_gets_its_indexes_beside_commits_and_after_a_failed_build);
async fn a_large_table_gets_its_indexes_beside_commits_and_after_a_failed_build(site: &Site) {
    load_2(site).await;
    site.execute(LARGE).await;
    let snapshot = hold(site, SNAPSHOT).await;
    let mut stores = join_all((0..3).map(|_| site.open())).await;
    site.until(&format!("SELECT count(*) {BUILDS}"), 1).await;
    stores.push(site.open().await);
    for store in &stores {
        assert!(store.queues().is_none());
        commits(store).await;
    }
    assert_eq!(site.number(&format!("SELECT count(pg_cancel_backend(pid)) {BUILDS}")).await, 1);
    snapshot.rollback().await.unwrap();
    join_all(stores.iter().map(until_upgraded)).await;
    assert_eq!(site.number("SELECT count(*) FROM pg_index WHERE NOT indisvalid").await, 0);
}

on!(postgres: an_open_transaction_with_mail_delays_only_the_upgrade);
async fn an_open_transaction_with_mail_delays_only_the_upgrade(site: &Site) {
    load_2(site).await;
    let writer = hold(site, "LOCK umbel_mail IN ROW EXCLUSIVE MODE").await;
    let store = site.open().await;
    commits(&store).await;
    writer.rollback().await.unwrap();
    until_upgraded(&store).await;
}

on!(sqlite, postgres: a_running_store_upgrades_an_older_backup_that_is_restored_under_it);
async fn a_running_store_upgrades_an_older_backup_that_is_restored_under_it(site: &Site) {
    load_2(site).await;
    let dump = if site.file("").is_none() { Some(site.dump().await) } else { None };
    let store = site.open().await;
    match dump {
        Some(dump) => site.load(&dump).await,
        None => site.execute(REMOVE).await,
    }
    until_upgraded(&store).await;
}

on!(sqlite: a_read_only_file_opens_and_gets_queues_from_another_process);
async fn a_read_only_file_opens_and_gets_queues_from_another_process(site: &Site) {
    load_2(site).await;
    let store = SqlStore::new(database(&format!("{}?mode=ro", site.url)).await).await.unwrap();
    assert!(store.queues().is_none());
    site.open().await;
    until_upgraded(&store).await;
}

#[tokio::test]
async fn a_limited_role_and_a_standby_open_without_queues() {
    let Some(mut server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let open = async |url: &str| SqlStore::new(database(url).await).await.unwrap();
    let owner = open(&url).await.database().clone();
    let role = "CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app";
    owner.pool().execute(REMOVE).await.unwrap();
    owner.pool().execute(role).await.unwrap();
    let limited = open(&format!("{url}&user=app")).await;
    assert!(limited.queues().is_none());
    commits(&limited).await;
    open(&url).await;
    until_upgraded(&limited).await;
    limited.queues().unwrap().pause(KIND, "a").await.unwrap();
    commits(&limited).await;

    for lack in [
        "REVOKE EXECUTE ON FUNCTION umbel_commit_2 FROM PUBLIC",
        "DROP FUNCTION umbel_commit_2; DELETE FROM umbel_migrations WHERE module = 'umbel-durable-commits'",
    ] {
        owner.pool().execute(lack).await.unwrap();
        let limited = open(&format!("{url}&user=app")).await;
        commits(&limited).await;
        assert!(limited.queues().is_some());
    }

    owner.pool().execute("REVOKE EXECUTE ON FUNCTION umbel_change_1 FROM PUBLIC").await.unwrap();
    commits(&open(&format!("{url}&user=app")).await).await;

    owner.pool().execute(REMOVE).await.unwrap();
    server.become_a_replica();
    assert!(open(&url).await.queues().is_none());
}
