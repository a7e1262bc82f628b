//! Sessions that the nodes of a cluster open and remove under their grants.

use std::future::ready;

use umbel_agents::memory::DatabaseSessions;
use umbel_agents::*;
use umbel_database::Database;
use umbel_database::sqlx::{Executor, query_scalar};
use umbel_testkit::agents::*;

use crate::{on_postgres, sqlite};

fn grant(epoch: u64, is_current: bool) -> Grant {
    Grant::new(epoch, move || ready(Ok(is_current)))
}

/// Returns a grant whose voters are unreachable, so that each needless question fails.
fn unconfirmed(epoch: u64) -> Grant {
    Grant::new(epoch, || ready(Err(StoreError::Failed("no quorum".into()))))
}

async fn write(store: &DatabaseSessions, agent: &str, grant: Grant) -> Box<dyn SessionLog> {
    let mut log = store.open_under(agent, &grant).await.unwrap().0;
    log.append(vec![grant.epoch().to_string()]).await.unwrap();
    log
}

async fn is_fenced(store: &DatabaseSessions, agent: &str, grant: Grant) -> bool {
    store.open_under(agent, &grant).await.err() == Some(StoreError::Fenced)
        && store.remove_under(agent, &grant).await == Err(StoreError::Fenced)
}

async fn a_former_holder_neither_fences_nor_removes(store: &DatabaseSessions) {
    let mut former = write(store, "a/late", unconfirmed(5)).await;
    let mut rightful = write(store, "a/late", unconfirmed(10)).await;
    assert!(is_fenced(store, "a/late", grant(5, false)).await);
    has(store.remove_under("a/late", &unconfirmed(5)).await.unwrap_err(), "no quorum");
    assert_eq!(former.append(vec!["late".into()]).await, Err(StoreError::Fenced));
    rightful.append(vec!["more".into()]).await.unwrap();
    // An open without a grant takes the session, but keeps its epoch.
    assert_eq!(store.open("a/late").await.unwrap().1, ["5", "10", "more"]);
    assert!(is_fenced(store, "a/late", grant(5, false)).await);
    store.remove_under("a/late", &unconfirmed(10)).await.unwrap();
    assert!(store.open("a/late").await.unwrap().1.is_empty());
}

async fn epochs_that_begin_anew_replace_higher_ones(store: &DatabaseSessions) {
    write(store, "a/anew", unconfirmed(u64::MAX)).await;
    write(store, "a/anew", grant(3, true)).await;
    assert!(is_fenced(store, "a/anew", grant(2, false)).await);
    write(store, "a/anew", unconfirmed(4)).await;
    store.remove_under("a/anew", &grant(1, true)).await.unwrap();
    assert!(store.open("a/anew").await.unwrap().1.is_empty());
}

async fn a_confirmation_does_not_overrule_a_holder_that_came_after_it(store: &DatabaseSessions) {
    write(store, "a/race", unconfirmed(900)).await;
    let overtaken = Grant::new(3, {
        let store = store.clone();
        move || {
            let store = store.clone();
            async move {
                let is_current = store.open_under("a/race", &grant(4, true)).await?.1 == ["900"];
                if is_current {
                    write(&store, "a/race", unconfirmed(4)).await;
                }
                Ok(is_current)
            }
        }
    });
    assert_eq!(store.remove_under("a/race", &overtaken).await, Err(StoreError::Fenced));
    assert_eq!(store.open("a/race").await.unwrap().1, ["900", "4"]);
}

async fn a_stored_holder_without_an_epoch_is_replaced_and_fences(
    store: &DatabaseSessions,
    database: &Database,
) {
    let insert = "INSERT INTO agent_session VALUES ('a/old', '00ff', 1, 0) ON CONFLICT DO NOTHING;
        INSERT INTO agent_record VALUES ('a/old', 0, 'old')";
    database.pool().execute(insert).await.unwrap();
    let mut log = write(store, "a/old", unconfirmed(7)).await;
    let claim = "UPDATE agent_session SET busy = 1 WHERE agent = 'a/old' AND holder = '00ff'";
    assert_eq!(database.pool().execute(claim).await.unwrap().rows_affected(), 0);
    let holder = query_scalar("SELECT holder FROM agent_session WHERE agent = 'a/old'");
    let holder: String = holder.fetch_one(database.pool()).await.unwrap();
    assert!(holder.starts_with("umbel-holder 1 7 "), "{holder}");

    let open = "UPDATE agent_session SET holder = '11ff' WHERE agent = 'a/old'";
    database.pool().execute(open).await.unwrap();
    assert_eq!(log.append(vec!["late".into()]).await, Err(StoreError::Fenced));
    assert_eq!(store.open_under("a/old", &unconfirmed(9)).await.unwrap().1, ["old", "7"]);
}

async fn grants_fence(database: &Database) {
    let store = DatabaseSessions::open(database).await.unwrap();
    a_former_holder_neither_fences_nor_removes(&store).await;
    epochs_that_begin_anew_replace_higher_ones(&store).await;
    a_confirmation_does_not_overrule_a_holder_that_came_after_it(&store).await;
    a_stored_holder_without_an_epoch_is_replaced_and_fences(&store, database).await;
}

#[tokio::test]
async fn on_sqlite_only_the_latest_grant_opens_or_removes_a_session() {
    let place = Place::new().await;
    grants_fence(&sqlite(&place).await).await;
}

#[tokio::test]
async fn on_postgresql_only_the_latest_grant_opens_or_removes_a_session() {
    on_postgres("grants", async |url| grants_fence(&Database::open(url).await.unwrap()).await)
        .await;
}
