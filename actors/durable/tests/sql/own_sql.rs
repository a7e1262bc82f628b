//! A program's own SQL beside the store: indexes, messages in its transactions, and projections.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{advance, pause, resume};
use umbel::database::Database;
use umbel::database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor, PgConnection, PgPool};
use umbel::durable::store::Sweep;
use umbel::durable::{DurableError, Failure, Page, ProjectError, SqlStore, Store, StoreError};
use umbel::methods::Error;

use crate::account::{Account, Bank, MAIL};
use crate::site::{Site, options};

const TOTALS: &str = "CREATE TABLE total (cents BIGINT NOT NULL); INSERT INTO total VALUES (0)";
const TOTAL: &str = "SELECT cents FROM total";

/// Adds the deposits to the total. The statement is not prepared, which an old PgBouncer needs.
async fn add(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    let cents = page.events.iter().map(|it| it.decode::<i64>()).sum::<Result<i64, _>>()?;
    connection.execute(AssertSqlSafe(format!("UPDATE total SET cents = cents + {cents}"))).await?;
    Ok(())
}

on!(sqlite, postgres, pgbouncer: a_unique_index_fails_only_the_turn_that_violates_it);
async fn a_unique_index_fails_only_the_turn_that_violates_it(site: &Site) {
    let store = site.open().await;
    site.execute(
        "CREATE UNIQUE INDEX email ON umbel_state ((state->>'email')) WHERE kind = 'Account'",
    )
    .await;
    let bank = Bank::start(&store).await;
    bank.accounts.get("ada").register("7@example.org".into()).await.unwrap();
    let registrations = (0..20).map(async |it| {
        bank.accounts.get(it.to_string()).register(format!("{it}@example.org")).await
    });
    let mut results = join_all(registrations).await;
    let Err(Error::Durable(DurableError::Failed(why))) = results.remove(7) else {
        panic!("{results:?}")
    };
    assert!(why.contains("email"), "{why}");
    assert_eq!(results, vec![Ok(()); 19]);
    assert_eq!(bank.accounts.get("7").deposit(1).await, Ok(1));
    assert_eq!(site.number("SELECT count(state->>'email') FROM umbel_state").await, 20);
}

on!(sqlite, postgres, pgbouncer: a_message_is_sent_only_if_its_transaction_commits);
async fn a_message_is_sent_only_if_its_transaction_commits(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let (account, nameless) = (bank.accounts.get("O'Hara \\ $1"), bank.accounts.get(""));
    for (cents, commits) in [(1, true), (10, false), (100, true)] {
        let mut transaction = store.database().begin().await.unwrap();
        store.tell_in(&mut transaction, account.deposit(cents)).await.unwrap();
        let refused = store.tell_in(&mut transaction, nameless.deposit(cents)).await;
        assert!(matches!(refused, Err(sqlx::Error::Encode(_))), "{refused:?}");
        if commits { transaction.commit().await } else { transaction.rollback().await }.unwrap();
    }
    site.until(MAIL, 0).await;
    assert_eq!(account.balance().await, Ok(101));
}

on!(sqlite, postgres, pgbouncer: a_turn_after_a_cancelled_begin_is_committed);
async fn a_turn_after_a_cancelled_begin_is_committed(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    for (accounts, polls) in (1..=20).zip((1..5).cycle()) {
        umbel_testkit::cancel_after(polls, store.database().pool().begin()).await;
        assert_eq!(bank.accounts.get(accounts.to_string()).deposit(1).await, Ok(1));
        assert_eq!(site.number("SELECT count(*) FROM umbel_state").await, accounts);
    }
}

on!(sqlite, postgres, pgbouncer, unfit_postgres: competing_projectors_apply_each_event_once);
async fn competing_projectors_apply_each_event_once(site: &Site) {
    site.execute(TOTALS).await;
    let (bank, mut followers) = (Bank::start(&site.open().await).await, JoinSet::new());
    let (first, second, third) = (site.open().await, site.open().await, site.open().await);
    followers.spawn(async move { third.follow::<Account>("total", add).await });
    for round in 1..=10 {
        let deposits =
            (0..100).map(async |it| bank.accounts.get((it % 7).to_string()).deposit(1).await);
        assert!(join_all(deposits).await.iter().all(Result::is_ok));
        let projectors = [&first, &second].map(async |it| {
            // A stricter isolation level can refuse a read.
            while let Err(why) = it.project::<Account>("total", add).await {
                assert!(matches!(why, ProjectError::Store(_)), "{why}");
            }
        });
        join_all(projectors).await;
        assert_eq!(site.number(TOTAL).await, round * 100);
    }
    bank.accounts.get("ada").deposit(5).await.unwrap();
    site.until(TOTAL, 1005).await;
}

on!(sqlite, postgres, pgbouncer: a_page_that_fails_is_undone_and_a_new_name_begins_anew);
async fn a_page_that_fails_is_undone_and_a_new_name_begins_anew(site: &Site) {
    site.execute(TOTALS).await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let ada = bank.accounts.get("ada");
    // One shard has more events than a page.
    join_all((0..100).map(|_| ada.deposit(2).into_future())).await;
    let failed = store.project::<Account>("total", async |connection, page| {
        add(connection, page).await?;
        Err("the report is full".into())
    });
    assert!(matches!(failed.await, Err(ProjectError::Failed(_))));
    assert_eq!(site.number(TOTAL).await, 0);
    for (name, events, total) in [("total", 100, 200), ("total", 0, 200), ("anew", 100, 400)] {
        assert_eq!(store.project::<Account>(name, add).await.unwrap().events, events);
        assert_eq!(site.number(TOTAL).await, total);
    }
    assert!(matches!(store.follow::<Account>("", add).await, ProjectError::Name));
    site.execute("UPDATE umbel_cursor SET cursor = '[2,[]]'").await;
    assert!(matches!(store.follow::<Account>("total", add).await, ProjectError::Cursor(_)));
}

on!(postgres: a_page_whose_savepoint_cannot_begin_fails_as_no_outage);
async fn a_page_whose_savepoint_cannot_begin_fails_as_no_outage(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    bank.accounts.get("ada").deposit(1).await.unwrap();
    let failed = store.project::<Account>("total", async |connection, _| {
        connection.execute("SELECT * FROM missing").await.unwrap_err();
        sqlx::Connection::begin(connection).await?;
        Ok(())
    });
    let why = failed.await.unwrap_err();
    assert!(matches!(why, ProjectError::Failed(_)), "{why}");
}

on!(sqlite, postgres, pgbouncer: a_follower_that_stops_leaves_its_reason_until_the_projection_goes_on);
async fn a_follower_that_stops_leaves_its_reason_until_the_projection_goes_on(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let errors =
        async || Vec::from_iter(store.followed(10).await.unwrap().into_iter().map(|it| it.error));
    bank.accounts.get("ada").deposit(1).await.unwrap();
    store.project::<Account>("on demand", async |_, _| Ok(())).await.unwrap();
    assert_eq!(errors().await, []);
    store.follow::<Account>("total", async |_, _| Err("it's \0 full".into())).await;
    let why = "a page of events was not applied: it's \\0 full";
    assert_eq!(errors().await, [Some(why.to_owned())]);
    site.execute(TOTALS).await;
    store.project::<Account>("total", add).await.unwrap();
    assert_eq!(errors().await, [None]);

    site.execute("UPDATE umbel_cursor SET followed = 0, error = 'skipped by hand'").await;
    assert_eq!(errors().await, []);
    tokio::select! {
        why = store.follow::<Account>("total", add) => panic!("{why}"),
        () = site.until("SELECT count(*) FROM umbel_cursor WHERE followed = 1 AND error IS NULL", 1) => {}
    }
    assert_eq!(site.number(TOTAL).await, 1);
}

on!(sqlite: a_slow_projection_gets_small_pages);
async fn a_slow_projection_gets_small_pages(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    join_all((0..200).map(async |it| bank.accounts.get(it.to_string()).deposit(1).await)).await;
    let projected = store.project::<Account>("slow", async |_, page| {
        assert!(page.events.len() <= 64, "{}", page.events.len());
        pause();
        advance(Duration::from_millis(4 * page.events.len() as u64)).await;
        resume();
        Ok(())
    });
    assert_eq!(projected.await.unwrap().events, 200);
}

on!(sqlite, postgres: a_projection_counts_the_events_that_have_expired);
async fn a_projection_counts_the_events_that_have_expired(site: &Site) {
    site.execute(TOTALS).await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    for key in ["ada", "bob", "bob"] {
        bank.accounts.get(key).deposit(1).await.unwrap();
    }
    store.sweep(&Sweep { kind: "Account", now: 0, events_before: Some(i64::MAX) }).await.unwrap();
    bank.accounts.get("ada").deposit(10).await.unwrap();
    let projected = store.project::<Account>("total", add).await.unwrap();
    assert_eq!((projected.events, projected.missed, site.number(TOTAL).await), (1, 3, 10));
    assert_eq!(site.number("SELECT missed FROM umbel_cursor").await, 3);
}

on!(postgres: a_follower_outlasts_an_outage_and_ends_with_its_database);
async fn a_follower_outlasts_an_outage_and_ends_with_its_database(site: &Site) {
    site.execute(TOTALS).await;
    let (bank, store) = (Bank::start(&site.open().await).await, site.open().await);
    bank.accounts.get("ada").deposit(5).await.unwrap();
    // Each read of the cursor fails, and counts itself in a sequence.
    site.execute(
        "CREATE SEQUENCE reads; ALTER TABLE umbel_cursor RENAME TO hidden;
        CREATE VIEW umbel_cursor AS SELECT 'Account' AS kind, 'total' AS name,
            (nextval('reads') / 0)::text AS cursor, 1 AS followed, NULL::text AS error",
    )
    .await;
    let (ended, ()) = tokio::join!(store.follow::<Account>("total", add), async {
        site.until("SELECT least(last_value, 2) FROM reads", 2).await;
        site.execute("DROP VIEW umbel_cursor; ALTER TABLE hidden RENAME TO umbel_cursor").await;
        site.until(TOTAL, 5).await;
        drop(store.database().close().await);
    });
    assert!(matches!(ended, ProjectError::Store(_)), "{ended}");
}

on!(sqlite, postgres: a_follower_stops_at_a_result_that_it_cannot_read);
async fn a_follower_stops_at_a_result_that_it_cannot_read(site: &Site) {
    let store = site.open().await;
    site.execute(
        "ALTER TABLE umbel_cursor RENAME TO hidden;
        CREATE VIEW umbel_cursor AS SELECT 'Account' AS kind, 'total' AS name,
            '' AS cursor, 'no number' AS followed, '' AS error",
    )
    .await;
    let ended = store.follow::<Account>("total", add).await;
    assert!(matches!(ended, ProjectError::Store(StoreError::Malformed(_))), "{ended}");
}

/// Adds the deposits as an array, which only the native driver can bind.
async fn add_natively(connection: &mut PgConnection, page: &Page) -> Result<(), Failure> {
    let cents = page.events.iter().map(|it| it.decode()).collect::<Result<Vec<i64>, _>>()?;
    let add = sqlx::query("UPDATE total SET cents = cents + (SELECT sum(it) FROM unnest($1) it)");
    add.bind(cents).persistent(false).execute(connection).await?;
    Ok(())
}

on!(postgres, pgbouncer: a_native_pool_sends_messages_and_shares_the_cursor_of_a_projection);
async fn a_native_pool_sends_messages_and_shares_the_cursor_of_a_projection(site: &Site) {
    site.execute(TOTALS).await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let account = bank.accounts.get("O'Hara \\ $1");
    let own = PgPool::connect(&site.url).await.unwrap();
    for (pool, total) in [(store.database().postgres().unwrap().pool(), 101), (&own, 202)] {
        for (cents, commits) in [(1, true), (10, false)] {
            let mut transaction = pool.begin().await.unwrap();
            store.tell_in_pg(&mut transaction, account.deposit(cents)).await.unwrap();
            if commits { transaction.commit().await } else { transaction.rollback().await }
                .unwrap();
        }
        store.tell_in_pg(&mut pool.acquire().await.unwrap(), account.deposit(100)).await.unwrap();
        site.until(MAIL, 0).await;
        let failed = store.project_pg::<Account>(pool, "total", async |connection, page| {
            add_natively(connection, page).await?;
            Err("the report is full".into())
        });
        assert!(matches!(failed.await, Err(ProjectError::Failed(_))));
        assert_eq!(
            store.project_pg::<Account>(pool, "total", add_natively).await.unwrap().events,
            2
        );
        assert_eq!(store.project::<Account>("total", add).await.unwrap().events, 0);
        assert_eq!(site.number(TOTAL).await, total);
    }
    let pool = own.clone();
    let follower =
        tokio::spawn(async move { store.follow_pg::<Account>(&pool, "total", add_natively).await });
    account.deposit(5).await.unwrap();
    site.until(TOTAL, 207).await;
    own.close().await;
    assert!(matches!(follower.await, Ok(ProjectError::Store(_))));
}

on!(postgres: a_native_tell_needs_no_further_connection);
async fn a_native_tell_needs_no_further_connection(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    let mut options = options(&site.url);
    options.connections_max = 1;
    let store = SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap();
    let _held = store.database().acquire().await.unwrap();
    let mut connection = store.database().postgres().unwrap().pool().acquire().await.unwrap();
    store.tell_in_pg(&mut connection, bank.accounts.get("ada").deposit(1)).await.unwrap();
}

on!(postgres: the_pool_of_another_tenant_is_refused);
async fn the_pool_of_another_tenant_is_refused(site: &Site) {
    site.execute("CREATE SCHEMA other").await;
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let ada = bank.accounts.get("ada");
    ada.deposit(1).await.unwrap();
    let mut url: url::Url = site.url.parse().unwrap();
    url.query_pairs_mut().append_pair("options", "-c search_path=other");
    let other = SqlStore::open(url.as_str()).await.unwrap().database().postgres().unwrap();
    let told =
        other.transact::<_, Failure>(async |it| Ok(store.tell_in_pg(it, ada.deposit(1)).await?));
    let why = told.await.unwrap_err().to_string();
    assert!(why.contains(".public") && why.contains(".other"), "{why}");
    let why = store.project_pg::<Account>(other.pool(), "total", add_natively).await.unwrap_err();
    assert!(matches!(why, ProjectError::Failed(_)) && why.to_string().contains(".other"), "{why}");
}

on!(sqlite: a_follower_with_a_closure_can_run_in_a_task);
async fn a_follower_with_a_closure_can_run_in_a_task(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let ada = bank.accounts.get("ada");
    let follower = tokio::spawn(async move {
        let sender = store.clone();
        let follower = store.follow::<Account>("", async move |connection, _| {
            Ok(sender.tell_in(connection, ada.deposit(1)).await?)
        });
        follower.await
    });
    assert!(matches!(follower.await, Ok(ProjectError::Name)));
}
