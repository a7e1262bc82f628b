//! Commits beside a program that holds rows or connections.

use tokio::join;
use umbel::database::sqlx::{AssertSqlSafe, Executor};
use umbel::database::{Database, Transaction};
use umbel::durable::store::{Commit, Committed, Forgotten, Mail};
use umbel::durable::{SqlStore, Store, StoreError};

use crate::account::Bank;
use crate::calls::{KIND, after, claim, get, mail, plain, set};
use crate::queues::post;
use crate::site::{Site, options};

pub(crate) async fn hold(site: &Site, sql: &str) -> Transaction {
    let mut transaction = site.admin.begin().await.unwrap();
    transaction.execute(AssertSqlSafe(sql)).await.unwrap();
    transaction
}

on!(postgres, pgbouncer, unfit_postgres: a_commit_names_the_keys_of_all_locked_rows_and_writes_nothing);
async fn a_commit_names_the_keys_of_all_locked_rows_and_writes_nothing(site: &Site) {
    let store = site.open().await;
    let mut first = set(claim(&store, "free", 0).await.unwrap(), "free", 1, 1);
    let state = first.states[0].1.clone();
    first.states.extend(["a\"'", "b"].map(|key| (key.into(), state.clone())));
    store.commit(&first).await.unwrap();
    let reminder = |key| Mail { name: Some("tick".into()), ..plain(0, key, "0") };
    post(&store, [plain(0, "c", "0"), reminder("d"), reminder("e"), reminder("other")]).await;
    let before = mail(&store).await;

    let mut commit = set(after(&first), "free", 2, 2);
    commit.states.extend(["a\"'", "new"].map(|key| (key.into(), state.clone())));
    let unnamed = before.iter().filter(|it| it.mail.name.is_none());
    commit.taken.extend(unnamed.map(|it| (it.place(), it.mail.id)));
    for (key, name) in [("b", None), ("d", Some("tick".into())), ("e", None)] {
        commit.forgotten.push(Forgotten { key: key.into(), name });
    }
    site.execute(
        "CREATE SEQUENCE tries;
        CREATE FUNCTION try() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('tries'); RETURN NEW; END $$;
        CREATE TRIGGER try BEFORE UPDATE ON umbel_shard FOR EACH ROW EXECUTE FUNCTION try()",
    )
    .await;
    let locks = "SELECT 1 FROM umbel_state FOR KEY SHARE; SELECT 1 FROM umbel_state WHERE key < 'b' FOR UPDATE;
        SELECT 1 FROM umbel_mail WHERE key <> 'free' FOR SHARE";
    let locker = hold(site, locks).await;
    // Only the first commit makes a try that waits.
    for tries in [2, 3] {
        let keys = ["a\"'", "b", "c", "d", "e"].map(Into::into).into();
        assert_eq!(store.commit(&commit).await, Err(StoreError::Locked(keys)));
        assert_eq!(site.number("SELECT last_value FROM tries").await, tries);
    }
    let locked = before.iter().find(|it| &*it.mail.key == "c").unwrap();
    store.set_crashes(KIND, &[(locked.place(), 0, 1)]).await.unwrap();
    assert_eq!((get(&store, "free").await, mail(&store).await), (Ok(1), before));

    let others = set(after(&first), "free", 3, 3);
    assert_eq!(store.commit(&others).await, Ok(Committed::Done));
    locker.rollback().await.unwrap();
    let commit = Commit { shards: vec![after(&others)], events: Vec::new(), ..commit };
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
    let _locker = hold(site, locks).await;
    assert_eq!(store.commit(&commit).await, Ok(Committed::Again));
}

on!(postgres: a_commit_waits_for_a_shard_a_table_and_a_row_that_it_cannot_see);
async fn a_commit_waits_for_a_shard_a_table_and_a_row_that_it_cannot_see(site: &Site) {
    const WAITS: &str = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
        AND wait_event_type = 'Lock' AND query_start < now() - interval '300 ms'";
    let store = site.open().await;
    for lock in [
        "INSERT INTO umbel_state VALUES ('counter', 'a', 1, '0')",
        "SELECT 1 FROM umbel_shard FOR UPDATE",
        "LOCK umbel_state IN SHARE MODE",
    ] {
        let commit = set(claim(&store, "a", 0).await.unwrap(), "a", 1, 1);
        let locker = hold(site, lock).await;
        let (committed, ()) = join!(store.commit(&commit), async {
            site.until(WAITS, 1).await;
            locker.rollback().await.unwrap();
        });
        assert_eq!(committed, Ok(Committed::Done));
    }
}

on!(sqlite, postgres, pgbouncer: actors_commit_while_the_program_holds_all_connections);
async fn actors_commit_while_the_program_holds_all_connections(site: &Site) {
    let mut options = options(&site.url);
    options.connections_max = 1;
    let store = SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap();
    let bank = Bank::start(&store).await;
    let taken = store.database().acquire().await.unwrap();
    for cents in 1..=3 {
        assert_eq!(bank.accounts.get("ada").deposit(1).await, Ok(cents));
    }
    bank.stop().await;
    drop(taken);
    drop(store.database().close().await);
    assert!(matches!(get(&store, "a").await, Err(StoreError::Unavailable(_))));
}

on!(postgres: a_locked_state_delays_only_its_own_actor);
async fn a_locked_state_delays_only_its_own_actor(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    let ada = bank.accounts.get("ada");
    ada.deposit(1).await.unwrap();
    let locker = hold(site, "SELECT 1 FROM umbel_state FOR UPDATE").await;
    let (cents, ()) = join!(ada.deposit(1).into_future(), async {
        for key in 0..100 {
            assert_eq!(bank.accounts.get(key.to_string()).deposit(1).await, Ok(1));
        }
        locker.rollback().await.unwrap();
    });
    assert_eq!(cents, Ok(2));
}
