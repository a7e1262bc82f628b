//! Calls of one kind that run side by side.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use tokio::join;
use umbel::database::sqlx::Executor;
use umbel::durable::store::{Commit, Committed, Deployment, Overlap, Read, shard_of};
use umbel::durable::{SqlStore, Store};
use umbel_testkit::postgres::Server;

use crate::calls::{KIND, after, claim, get, mail, set};
use crate::locks::hold;
use crate::site::{Site, database};

/// Claims a number of shards, and returns a commit for each.
async fn commits(store: &dyn Store, count: usize) -> Vec<Commit> {
    let keys = BTreeMap::from_iter((0..200).map(|it| it.to_string()).map(|it| (shard_of(&it), it)));
    let mut commits = Vec::new();
    for (key, number) in keys.values().take(count).zip(1..) {
        commits.push(set(claim(store, key, 0).await.unwrap(), key, 1, number * 100 + 1));
    }
    commits
}

async fn commit_all(store: &dyn Store, commits: &[Commit]) {
    let results = join_all(commits.iter().map(|it| store.commit(it))).await;
    assert_eq!(results, vec![Ok(Committed::Done); commits.len()]);
}

on!(model, memory, sqlite, postgres, pgbouncer: commits_of_disjoint_shards_succeed_beside_reads_whose_stamps_are_not_older);
async fn commits_of_disjoint_shards_succeed_beside_reads_whose_stamps_are_not_older(site: &Site) {
    let store = &*site.store().await;
    store.attach(Deployment::Alone).unwrap();
    let holders = commits(store, 12).await.into_iter().map(async |mut commit| {
        let key = commit.states[0].0.clone();
        let read = Read {
            kind: KIND,
            stamps: vec![shard_of(&key)],
            states: vec![key.clone()],
            ..Read::default()
        };
        for value in 1..=4 {
            let (committed, seen) = join!(store.commit(&commit), store.read(&read));
            assert_eq!(committed, Ok(Committed::Done));
            let seen = seen.unwrap();
            let state: u64 = seen.states[0].as_ref().map_or(0, |it| it.json.parse().unwrap());
            assert!((value - 1..=seen.stamps[0].unwrap().cast_unsigned() % 100).contains(&state));
            commit = set(after(&commit), &key, value + 1, commit.stamp + 1);
        }
    });
    join_all(holders).await;
    assert_eq!(mail(store).await.len(), 48);
}

on!(sqlite, postgres: thirty_waiting_commits_leave_a_connection_for_reads);
async fn thirty_waiting_commits_leave_a_connection_for_reads(site: &Site) {
    let store = site.attached().await;
    let commits = commits(&store, 30).await;
    if site.file("").is_none() {
        // A slow machine can hold the lock for longer than the function would wait.
        site.execute("ALTER FUNCTION umbel_commit_4 SET lock_timeout = 0").await;
    }
    let locker = hold(site, "UPDATE umbel_shard SET events = 0").await;
    join!(biased; commit_all(&store, &commits), async {
        assert_eq!((store.overlap(), get(&store, "a").await), (Overlap::Reads, Ok(0)));
        if site.file("").is_none() {
            // Commits that wait for long no longer count as calls.
            site.until_blocked(11).await;
            assert_eq!((store.overlap(), get(&store, "a").await), (Overlap::Reads, Ok(0)));
        }
        locker.rollback().await.unwrap();
    });
}

on!(postgres: commits_that_deadlock_in_a_trigger_succeed_and_no_longer_overlap);
async fn commits_that_deadlock_in_a_trigger_succeed_and_no_longer_overlap(site: &Site) {
    let store = site.attached().await;
    let commits = commits(&store, 2).await;
    site.execute(
        "CREATE FUNCTION cross_locks() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS $$ BEGIN
            PERFORM pg_advisory_xact_lock(NEW.id), pg_advisory_xact_lock_shared(0), pg_advisory_xact_lock(302 - NEW.id);
            RETURN NEW; END $$;
        CREATE TRIGGER cross_locks BEFORE INSERT ON umbel_mail FOR EACH ROW EXECUTE FUNCTION cross_locks()",
    )
    .await;
    assert_eq!(store.overlap(), Overlap::Commits);
    let locker = hold(site, "SELECT pg_advisory_xact_lock(0)::text").await;
    join!(commit_all(&store, &commits), async {
        site.until_blocked(2).await;
        locker.rollback().await.unwrap();
    });
    assert_eq!(store.overlap(), Overlap::Reads);
}

on!(unfit_postgres: serializable_commits_do_not_overlap);
async fn serializable_commits_do_not_overlap(site: &Site) {
    assert_eq!(site.attached().await.overlap(), Overlap::Reads);
}

#[tokio::test]
async fn when_the_server_refuses_further_connections_calls_share_the_open_ones() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres");
    let owner = database(url.as_str()).await;
    owner.pool().execute("CREATE ROLE app LOGIN; GRANT ALL ON SCHEMA public TO app").await.unwrap();
    let store = SqlStore::new(database(&format!("{url}&user=app")).await).await.unwrap();
    store.attach(Deployment::Alone).unwrap();
    let commits = commits(&store, 30).await;
    owner.pool().execute("ALTER ROLE app CONNECTION LIMIT 1").await.unwrap();
    commit_all(&store, &commits).await;
}
