//! Databases that earlier releases have written. Never change a fixture: add one for a new version.
//!
//! A fixture is a dump of the database that `fill` leaves, by `sqlite3 FILE .dump` or by
//! `pg_dump --no-owner` without its lines `\restrict`. With `TEST_FILL=URL`, the first case fills that database.

use std::time::Duration;

use umbel::database::Migration;
use umbel::durable::{Options, SqlStore, Store, Which};

use crate::account::{Account, Bank};
use crate::site::Site;

const SQLITE_1: &str = include_str!("formats/1-sqlite.sql");
const POSTGRES_1: &str = include_str!("formats/1-postgres.sql");

/// The differences of version 2, which are the same on both databases.
const CHANGES_2: &str = include_str!("formats/2.sql");

const DEAD: &str = "SELECT count(*) FROM umbel_mail WHERE due = 9223372036854775807";
const PLAIN: &str = "SELECT count(*) FROM umbel_mail WHERE due = 0";

on!(sqlite, postgres: a_database_of_this_release_has_the_contents_of_a_fixture);
async fn a_database_of_this_release_has_the_contents_of_a_fixture(site: &Site) {
    if let Ok(url) = std::env::var("TEST_FILL") {
        return fill(&SqlStore::open(&url).await.unwrap()).await;
    }
    let store = site.open().await;
    fill(&store).await;
    check(site, &store).await;
}

on!(sqlite, postgres: a_database_of_version_1_opens_with_all_its_contents);
async fn a_database_of_version_1_opens_with_all_its_contents(site: &Site) {
    load_1(site).await;
    check(site, &site.open().await).await;
}

on!(sqlite, postgres: a_database_of_version_2_opens_with_all_its_contents);
async fn a_database_of_version_2_opens_with_all_its_contents(site: &Site) {
    load_1(site).await;
    site.execute(CHANGES_2).await;
    let store = site.open().await;
    let [report] = &store.followed(10).await.unwrap()[..] else { panic!("one projection") };
    assert_eq!((&*report.name, report.error.as_deref()), ("report", Some("the report is full")));
    check(site, &store).await;
}

on!(sqlite, postgres: a_database_with_queues_of_version_1_opens_with_all_its_contents);
async fn a_database_with_queues_of_version_1_opens_with_all_its_contents(site: &Site) {
    let (script, fixture) = match site.file("") {
        Some(_) => (
            include_str!("../../src/sqlite/queues-1.sql"),
            include_str!("formats/queues-1-sqlite.sql"),
        ),
        None => (
            include_str!("../../src/postgres/queues-1.sql"),
            include_str!("formats/queues-1-postgres.sql"),
        ),
    };
    load_2(site).await;
    site.execute(script).await;
    site.execute(fixture).await;
    // The fixture has the script's checksum instead of a copy.
    let migrations = [Migration::new(1, "queues of keys", script)];
    site.admin.migrate("umbel-durable-queues", &migrations).await.unwrap();
    let store = site.open().await;
    let queues = store.queues().unwrap();
    assert_eq!(queues.paused("Export", None, 9).await, Ok(vec!["".into(), "zoe".into()]));
    assert!(queues.reserve("Export", 1, 1, 0).await.unwrap() > 0);
    assert_eq!(queues.keep_answers("Export").await, Ok(Some(60_000)));
    check(site, &store).await;
}

on!(postgres: a_database_with_commits_of_version_1_opens_with_all_its_contents);
async fn a_database_with_commits_of_version_1_opens_with_all_its_contents(site: &Site) {
    let script = include_str!("../../src/postgres/commits-1.sql");
    load_2(site).await;
    site.execute(script).await;
    site.execute(include_str!("formats/commits-1-postgres.sql")).await;
    let migrations = [Migration::new(1, "packed values", script)];
    site.admin.migrate("umbel-durable-commits", &migrations).await.unwrap();
    check(site, &site.open().await).await;
}

on!(sqlite, postgres: a_database_with_a_schema_of_version_1_opens_with_all_its_contents);
async fn a_database_with_a_schema_of_version_1_opens_with_all_its_contents(site: &Site) {
    let (script, fixture) = match site.file("") {
        Some(_) => (
            include_str!("../../src/sqlite/schema-1.sql"),
            include_str!("formats/schema-1-sqlite.sql"),
        ),
        None => (
            include_str!("../../src/postgres/schema-1.sql"),
            include_str!("formats/schema-1-postgres.sql"),
        ),
    };
    load_2(site).await;
    site.execute(script).await;
    site.execute(fixture).await;
    let migrations = [Migration::new(1, "facts about mail", script)];
    site.admin.migrate("umbel-durable-schema", &migrations).await.unwrap();
    check(site, &site.open().await).await;
}

pub(crate) async fn load_2(site: &Site) {
    load_1(site).await;
    site.execute(CHANGES_2).await;
}

pub(crate) async fn load_1(site: &Site) {
    match site.file("") {
        Some(_) => site.execute(SQLITE_1).await,
        None => site.load(POSTGRES_1).await,
    }
}

/// Writes states, a receipt, events, a cursor, two reminders, a dead letter and a waiting message.
async fn fill(store: &SqlStore) {
    let century = Duration::from_secs(100 * 365 * 24 * 3600);
    let bank = Bank::start_with(store, Options::new().keep_answers(century)).await;
    let [ada, bob, eve] = ["ada", "bob", "eve"].map(|key| bank.accounts.get(key));
    ada.deposit(50).once("first").await.unwrap();
    store.project::<Account>("report", async |_, _| Ok(())).await.unwrap();
    ada.deposit(20).await.unwrap();
    eve.subscribe().await.unwrap();
    bob.transfer("ada".into(), 5).tell().await.unwrap();
    while bank.accounts.dead(None).await.unwrap().is_empty() {}
    bank.stop().await;
    let mut connection = store.database().acquire().await.unwrap();
    store.tell_in(&mut connection, bob.deposit(8)).await.unwrap();
}

pub(crate) async fn check(site: &Site, store: &SqlStore) {
    let projected = store.project::<Account>("report", async |_, page| {
        assert_eq!((&*page.events[0].key, page.events[0].decode::<i64>()?), ("ada", 20));
        Ok(())
    });
    assert_eq!(projected.await.unwrap().events, 1);
    // Each reminder fires once, on whatever day this runs.
    site.execute("UPDATE umbel_mail SET due = 1 WHERE name IS NOT NULL").await;
    let bank = Bank::start(store).await;
    let [ada, bob, eve] = ["ada", "bob", "eve"].map(|key| bank.accounts.get(key));
    assert_eq!((ada.deposit(50).once("first").await, ada.balance().await), (Ok(50), Ok(70)));
    site.until(PLAIN, 0).await;
    let [dead] = &bank.accounts.dead(None).await.unwrap()[..] else { panic!("one dead letter") };
    assert_eq!((&*dead.key, &*dead.error), ("bob", "too little is left"));
    assert_eq!(bank.accounts.retry(Which::One(dead.id)).await, Ok(1));
    site.until(PLAIN, 0).await;
    site.until("SELECT count(*) FROM umbel_mail WHERE name IS NOT NULL AND due > 1", 2).await;
    assert_eq!(
        (ada.balance().await, bob.balance().await, eve.balance().await),
        (Ok(75), Ok(3), Ok(1100))
    );
    assert_eq!(site.number(DEAD).await, 0);
}
