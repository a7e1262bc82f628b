//! The events of one key, on each store and by the default of the trait.

use std::sync::Arc;

use umbel::database::sqlx::Executor;
use umbel::durable::store::{
    Backlog, Claimed, Commit, Committed, EventRow, EventRows, Fence, KeyRead, Listing, Read,
    SHARDS, Snapshot, State, Stored, Sweep, Waiting, shard_of,
};
use umbel::durable::{SqlStore, Store, Which};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::calls::{KIND, claim};
use crate::formats::load_2;
use crate::locks::hold;
use crate::site::{LONG, Site, database};

/// A store with only the required methods.
#[derive(Debug)]
pub(crate) struct Plain(pub(crate) Arc<dyn Store>);

macro_rules! pass_on {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name<'a>(&'a self, $($argument: $type),*) -> Stored<'a, $result> {
            self.0.$name($($argument),*)
        }
    )*};
}

impl Store for Plain {
    fn identity(&self) -> i64 {
        self.0.identity()
    }

    umbel_testkit::calls_for_keys!(pass_on);

    pass_on! {
        claim(kind: &'a str, shards: &'a [u8], stamp: i64) -> Vec<Claimed>;
        read(read: &'a Read) -> Snapshot;
        commit(commit: &'a Commit) -> Committed;
        events(kind: &'a str, after: &'a [u64; SHARDS], limit: usize) -> EventRows;
        sweep(sweep: &'a Sweep) -> bool;
        states(kind: &'a str, after: Option<&'a str>, limit: usize) -> Vec<(Arc<str>, State)>;
        mail(listing: &'a Listing) -> Vec<Waiting>;
        retry(kind: &'a str, which: Which) -> u64;
        discard(kind: &'a str, which: Which) -> u64;
        survey(now: i64) -> Vec<Backlog>;
    }
}

pub(crate) fn all_of(kind: &'static str, key: &str) -> KeyRead {
    KeyRead {
        kind,
        key: key.into(),
        first: 0,
        last: u64::MAX,
        newest: false,
        limit: usize::MAX,
        bytes_max: usize::MAX,
    }
}

/// Stores 1,000 events in one shard, each with its number as its time and its value. Key `a` has every hundredth.
async fn fill(store: &dyn Store) {
    let fence = Fence { events: 1000, ..claim(store, "a", 0).await.unwrap() };
    let event = |number: u64| EventRow {
        shard: fence.shard,
        number,
        key: if number.is_multiple_of(100) { "a" } else { "b" }.into(),
        at: number.cast_signed(),
        json: number.to_string().into(),
    };
    let events = (1..=1000).map(event).collect();
    let commit = Commit { kind: KIND, stamp: 1, shards: vec![fence], events, ..Commit::default() };
    store.commit(&commit).await.unwrap();
}

async fn numbers(store: &dyn Store, read: KeyRead) -> Vec<u64> {
    store.key_events(&read).await.unwrap().events.iter().map(|it| it.number).collect()
}

async fn check_bounds(store: &dyn Store) {
    let all = || all_of(KIND, "a");
    assert_eq!(numbers(store, all()).await.len(), 10);
    assert_eq!(numbers(store, KeyRead { first: 200, last: 400, ..all() }).await, [200, 300, 400]);
    assert_eq!(numbers(store, KeyRead { first: 201, limit: 1, ..all() }).await, [300]);
    assert_eq!(
        numbers(store, KeyRead { newest: true, limit: 4, ..all() }).await,
        [700, 800, 900, 1000]
    );
    assert_eq!(numbers(store, KeyRead { bytes_max: 9, ..all() }).await, [100, 200, 300]);
    assert_eq!(
        numbers(store, KeyRead { newest: true, last: 999, bytes_max: 0, ..all() }).await,
        [800, 900]
    );
    assert!(numbers(store, KeyRead { first: 500, last: 100, ..all() }).await.is_empty());
    assert!(numbers(store, KeyRead { limit: 0, ..all() }).await.is_empty());
}

async fn has_index(site: &Site) -> bool {
    let query = match site.file("") {
        Some(_) => "SELECT count(*) FROM sqlite_schema WHERE name = 'umbel_event_key'",
        None => {
            "SELECT count(*) FROM pg_index WHERE indexrelid = to_regclass('umbel_event_key') AND indisvalid"
        }
    };
    site.number(query).await == 1
}

async fn read_until_indexed(site: &Site, store: &SqlStore) {
    let is_indexed = async || {
        check_bounds(store).await;
        has_index(site).await
    };
    until(LONG, "the events have their index", is_indexed).await;
    check_bounds(store).await;
}

on!(model, sqlite, postgres, pgbouncer: a_read_of_a_key_keeps_its_bounds_and_shows_what_has_expired);
async fn a_read_of_a_key_keeps_its_bounds_and_shows_what_has_expired(site: &Site) {
    let store = site.store().await;
    let plain = Plain(store.clone());
    fill(&plain).await;
    check_bounds(&*store).await;
    check_bounds(&plain).await;
    for (before, floor, left) in [(1, 0, 10), (350, 349, 7), (2000, 1000, 0)] {
        while store.sweep(&Sweep { kind: KIND, now: 0, events_before: Some(before) }).await.unwrap()
        {
        }
        let found = store.key_events(&all_of(KIND, "a")).await.unwrap();
        assert_eq!(
            (found.head, found.floor, found.events.len(), found.has_more),
            (1000, floor, left, false)
        );
        assert_eq!(plain.key_events(&all_of(KIND, "a")).await, Ok(found));
    }
}

on!(sqlite, postgres, pgbouncer: only_a_read_of_a_key_adds_the_index_and_it_does_so_again_after_a_restore);
async fn only_a_read_of_a_key_adds_the_index_and_it_does_so_again_after_a_restore(site: &Site) {
    let store = site.open().await;
    fill(&store).await;
    assert!(!has_index(site).await);
    read_until_indexed(site, &store).await;
    site.execute("DROP INDEX umbel_event_key").await;
    read_until_indexed(site, &store).await;
}

on!(postgres: reads_and_commits_go_on_while_the_index_is_built);
async fn reads_and_commits_go_on_while_the_index_is_built(site: &Site) {
    let store = site.open().await;
    let writer = hold(site, "LOCK umbel_event IN ROW EXCLUSIVE MODE").await;
    assert!(numbers(&store, all_of(KIND, "a")).await.is_empty());
    site.until("SELECT count(*) FROM pg_index WHERE NOT indisvalid", 1).await;
    fill(&store).await;
    check_bounds(&store).await;
    writer.rollback().await.unwrap();
    read_until_indexed(site, &store).await;
}

on!(sqlite: a_read_only_file_gives_the_events_of_a_key_without_the_index);
async fn a_read_only_file_gives_the_events_of_a_key_without_the_index(site: &Site) {
    fill(&site.open().await).await;
    let store = SqlStore::new(database(&format!("{}?mode=ro", site.url)).await).await.unwrap();
    check_bounds(&store).await;
    assert!(!has_index(site).await);
}

on!(sqlite, postgres: a_read_of_a_key_shows_no_event_of_an_open_transaction);
async fn a_read_of_a_key_shows_no_event_of_an_open_transaction(site: &Site) {
    let store = site.open().await;
    fill(&store).await;
    let mut open = site.admin.begin().await.unwrap();
    let write = "UPDATE umbel_shard SET events = 1001;
        INSERT INTO umbel_event SELECT kind, shard, 1001, at, key, event FROM umbel_event WHERE number = 1000";
    open.execute(write).await.unwrap();
    let found = store.key_events(&all_of(KIND, "a")).await.unwrap();
    assert_eq!((found.head, found.events.len()), (1000, 10));
    open.rollback().await.unwrap();
}

on!(sqlite, postgres: a_key_has_the_events_that_an_earlier_release_has_stored);
async fn a_key_has_the_events_that_an_earlier_release_has_stored(site: &Site) {
    load_2(site).await;
    let found = site.open().await.key_events(&all_of("Account", "ada")).await.unwrap();
    let events = Vec::from_iter(found.events.iter().map(|it| (it.shard, it.number, &*it.json)));
    assert_eq!(events, [(shard_of("ada"), 1, "50"), (shard_of("ada"), 2, "20")]);
}

#[tokio::test]
async fn a_role_that_cannot_add_the_index_gets_the_events_of_a_key() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let owner = SqlStore::new(database(&url).await).await.unwrap();
    let role = "CREATE ROLE app LOGIN; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app";
    owner.database().pool().execute(role).await.unwrap();
    let limited = SqlStore::new(database(&format!("{url}&user=app")).await).await.unwrap();
    fill(&limited).await;
    check_bounds(&limited).await;
}

on!(sqlite, postgres, pgbouncer: an_event_keeps_its_exact_text_because_positions_have_its_checksum);
async fn an_event_keeps_its_exact_text_because_positions_have_its_checksum(site: &Site) {
    let (store, key) = (site.open().await, r"it's $1 \ ü");
    let fence = Fence { events: 1, ..claim(&store, key, 0).await.unwrap() };
    let json = r#"{"b": 1.0e3,"a":"\u00fc\/ü\n","a":340282366920938463463374607431768211455}"#;
    let events = vec![EventRow {
        shard: fence.shard,
        number: 1,
        key: key.into(),
        at: 1_700_000_000_001,
        json: json.into(),
    }];
    let commit = Commit { kind: KIND, stamp: 1, shards: vec![fence], events, ..Commit::default() };
    store.commit(&commit).await.unwrap();
    assert_eq!(store.key_events(&all_of(KIND, key)).await.unwrap().events, commit.events);
}
