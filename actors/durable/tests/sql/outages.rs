//! Calls that are lost, delayed or refused.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::join;
use tokio::time::{advance, pause, resume, sleep, timeout};
use umbel::database::Database;
use umbel::database::sqlx::Executor;
use umbel::durable::store::{Commit, Committed, NewReceipt, Receipt};
use umbel::durable::{SqlStore, Store, StoreError};
use umbel_testkit::postgres::Server;
use umbel_testkit::relay::{Moment, Relay};
use umbel_testkit::until;

use crate::account::{Bank, MAIL};
use crate::calls::{after, claim, get, mail, set};
use crate::site::{LONG, Site, database, options};

/// The deadline of a call. The runtime's own one is longer.
const DEADLINE: Duration = Duration::from_secs(25);

/// A key that only the calls of a test contain.
const KEY: &str = "needle";

async fn relayed(site: &Site) -> (Relay, SqlStore) {
    let relay = Relay::start(&site.url).await;
    let mut options = options(&relay.url);
    options.operation_within = DEADLINE;
    (relay, SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap())
}

/// Runs `work` until its connection is silent, and then lets the deadline pass at once.
async fn silenced<T>(relay: &Relay, moment: Moment, work: impl IntoFuture<Output = T>) -> T {
    let silent = relay.silence_at(moment);
    let skip = async {
        silent.await;
        pause();
        advance(DEADLINE).await;
        resume();
    };
    join!(work.into_future(), skip).0
}

on!(postgres, pgbouncer: a_commit_on_a_silent_connection_is_unknown_until_it_is_repeated);
async fn a_commit_on_a_silent_connection_is_unknown_until_it_is_repeated(site: &Site) {
    let (relay, store) = relayed(site).await;
    let mut held = claim(&store, KEY, 0).await.unwrap();
    for (value, moment, stored, repeated) in
        [(1, Moment::Before(KEY), 0, Committed::Done), (2, Moment::After(KEY), 2, Committed::Again)]
    {
        let commit = set(held, KEY, value, value.cast_signed());
        let lost = silenced(&relay, moment, store.commit(&commit)).await;
        assert!(matches!(lost, Err(StoreError::Unknown(_))), "{lost:?}");
        site.until(MAIL, stored).await;
        assert_eq!(store.commit(&commit).await, Ok(repeated));
        held = after(&commit);
    }
    assert_eq!((get(&store, KEY).await, mail(&store).await.len()), (Ok(2), 2));
    relay.closed(2).await;
}

on!(postgres, pgbouncer: a_commit_that_takes_effect_after_its_caller_gave_up_is_written_once);
async fn a_commit_that_takes_effect_after_its_caller_gave_up_is_written_once(site: &Site) {
    let (relay, store) = relayed(site).await;
    let commit = set(claim(&store, KEY, 0).await.unwrap(), KEY, 5, 1);
    let block = site.block_states().await;
    let late = silenced(&relay, Moment::After(KEY), store.commit(&commit)).await;
    assert!(matches!(late, Err(StoreError::Unknown(_))), "{late:?}");
    site.until_blocked(1).await;
    assert_eq!(get(&store, KEY).await, Ok(0));
    block.rollback().await.unwrap();
    assert_eq!(store.commit(&commit).await, Ok(Committed::Again));
    assert_eq!((get(&store, KEY).await, mail(&store).await.len()), (Ok(5), 1));
}

on!(postgres, pgbouncer: an_ask_takes_effect_once_if_a_read_a_commit_or_its_answer_is_lost);
async fn an_ask_takes_effect_once_if_a_read_a_commit_or_its_answer_is_lost(site: &Site) {
    let (relay, store) = relayed(site).await;
    let bank = Bank::start(&store).await;
    let account = bank.accounts.get(KEY);
    // The first call with the key is the read of the state.
    for (moment, cents) in
        [Moment::After(KEY), Moment::Before(KEY), Moment::After(KEY)].into_iter().zip(1..)
    {
        assert_eq!(silenced(&relay, moment, account.deposit(1)).await, Ok(cents));
    }
    assert_eq!(site.number("SELECT count(*) FROM umbel_event").await, 3);
}

on!(postgres, pgbouncer: transfers_keep_their_sum_while_connections_are_ended);
async fn transfers_keep_their_sum_while_connections_are_ended(site: &Site) {
    const END: &str = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
        WHERE datname = current_database() AND pid <> pg_backend_pid() AND query LIKE '%umbel_commit_%'
        AND query NOT LIKE '%pg_stat_activity%'";
    let bank = Bank::start(&site.open().await).await;
    let (transfers, ended) = (Cell::new(0), Cell::new(0));
    let is_enough = || transfers.get() >= 100 && ended.get() >= 10;
    let customers = (0..8).map(async |number| {
        let account = bank.accounts.get(number.to_string());
        account.deposit(1_000_000).await.unwrap();
        while !is_enough() {
            account.transfer("shop".into(), 1).await.unwrap();
            transfers.set(transfers.get() + 1);
        }
    });
    join!(join_all(customers), async {
        while !is_enough() {
            ended.set(ended.get() + site.number(END).await);
            sleep(Duration::from_millis(20)).await;
        }
    });
    site.until(MAIL, 0).await;
    assert_eq!(bank.accounts.get("shop").balance().await, Ok(transfers.get()));
    let sum = "SELECT sum((state->>'cents')::bigint)::bigint FROM umbel_state";
    assert_eq!(site.number(sum).await, 8_000_000);
}

#[tokio::test]
async fn a_server_that_is_down_or_a_standby_is_unavailable() {
    let Some(mut server) = Server::start() else { return };
    let mut options = options(server.url("postgres").as_str());
    let store = SqlStore::new(Database::open_with(options.clone()).await.unwrap()).await.unwrap();
    let commit = set(claim(&store, KEY, 0).await.unwrap(), KEY, 5, 1);
    server.stop();
    // A connection that has broken since its last call gives `Unknown`.
    while !matches!(store.commit(&commit).await.unwrap_err(), StoreError::Unavailable(_)) {}
    server.start_process();
    options.connections_max = 1;
    let store = SqlStore::new(Database::open_with(options.clone()).await.unwrap()).await.unwrap();
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
    server.become_a_replica();
    let store = SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap();
    for refused in [store.commit(&commit).await.map(drop), claim(&store, KEY, 2).await.map(drop)] {
        assert!(
            matches!(&refused, Err(StoreError::Unavailable(why)) if why.contains("read-only")),
            "{refused:?}"
        );
    }
}

on!(postgres: connections_that_cannot_write_are_replaced);
async fn connections_that_cannot_write_are_replaced(site: &Site) {
    let commit = set(claim(&site.open().await, KEY, 0).await.unwrap(), KEY, 5, 1);
    // The setting holds for new connections only, like a name that leads to a standby.
    let alter = async |read_only| {
        site.execute(&format!(
            "BEGIN READ WRITE; DO $$ BEGIN EXECUTE format(
                'ALTER DATABASE %I SET default_transaction_read_only = {read_only}', current_database());
            END $$; COMMIT"
        ))
        .await;
    };
    alter(true).await;
    let store = site.open().await;
    assert!(matches!(store.commit(&commit).await, Err(StoreError::Unavailable(_))));
    alter(false).await;
    let committed = async {
        while store.commit(&commit).await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(DEADLINE, committed).await.expect("the store keeps its connection");
}

on!(sqlite: a_file_that_is_locked_is_unavailable);
async fn a_file_that_is_locked_is_unavailable(site: &Site) {
    let commit = set(claim(&site.open().await, KEY, 0).await.unwrap(), KEY, 5, 1);
    let mut options = options(&site.url);
    options.busy_within = Duration::from_millis(10);
    let store = SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap();
    let writer = site.admin.begin().await.unwrap();
    assert!(matches!(store.commit(&commit).await, Err(StoreError::Unavailable(_))));
    writer.rollback().await.unwrap();
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
}

on!(sqlite, postgres: a_closed_database_is_unavailable);
async fn a_closed_database_is_unavailable(site: &Site) {
    let store = site.open().await;
    let commit = set(claim(&store, KEY, 0).await.unwrap(), KEY, 5, 1);
    drop(store.database().close().await);
    assert!(matches!(store.commit(&commit).await, Err(StoreError::Unavailable(_))));
    assert_eq!(site.number(MAIL).await, 0);
}

on!(unfit_postgres: a_commit_waits_for_the_disk_even_if_the_server_does_not_by_default);
async fn a_commit_waits_for_the_disk_even_if_the_server_does_not_by_default(site: &Site) {
    let store = site.open().await;
    // A deferred trigger runs after the store's function has returned.
    site.execute(
        "CREATE TABLE seen (setting text);
        CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER see AFTER INSERT OR UPDATE ON umbel_shard INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION see()",
    )
    .await;
    let commit = set(claim(&store, KEY, 0).await.unwrap(), KEY, 5, 1);
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
    assert_eq!(store.commit(&commit).await, Ok(Committed::Again));
    assert_eq!(site.number("SELECT count(*) FROM seen WHERE setting = 'on'").await, 3);
}

#[tokio::test]
async fn a_commit_whose_wait_for_a_standby_is_terminated_waits_again_when_it_is_repeated() {
    const END: &str = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let Some(mut server) = Server::start() else { return };
    let url = server.url("postgres");
    let store = SqlStore::new(database(url.as_str()).await).await.unwrap();
    let turn = set(claim(&store, KEY, 0).await.unwrap(), KEY, 5, 1);
    let receipt = Receipt { digest: 1, answer: "null".into() };
    let answer = NewReceipt { key: KEY.into(), id: "1".into(), receipt, until: 9 };
    // A tell also counts the use of its id.
    let receipts = vec![answer.clone(), NewReceipt { key: "".into(), ..answer }];
    let tell = Commit { kind: turn.kind, receipts, ..Commit::default() };
    let standby = "ALTER SYSTEM SET synchronous_standby_names = 'away'";
    store.database().pool().execute(standby).await.unwrap();
    server.stop();
    server.start_process();
    let store = SqlStore::new(database(url.as_str()).await).await.unwrap();
    for commit in [&turn, &turn, &tell, &tell] {
        let ends = async || !store.database().pool().fetch_all(END).await.unwrap().is_empty();
        let (result, _) = join!(store.commit(commit), until(LONG, "the commit waits", ends));
        assert!(matches!(result, Err(StoreError::Unknown(_))), "{result:?}");
    }
}
