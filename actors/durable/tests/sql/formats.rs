//! Databases that earlier releases have written. Never change a fixture: add one for a new version.
//!
//! A fixture is a dump of the database that `fill` leaves, by `sqlite3 FILE .dump` or by
//! `pg_dump --no-owner` without its lines `\restrict`. With `TEST_FILL=URL`, the first case fills that database.

use std::time::Duration;

use umbel::database::Migration;
use umbel::durable::{Options, SqlStore, Store, Which};

use crate::account::{Account, Bank};
use crate::calls::{mail, trace};
use crate::site::Site;

const SQLITE_1: &str = include_str!("formats/1-sqlite.sql");
const POSTGRES_1: &str = include_str!("formats/1-postgres.sql");

/// The differences of version 2, which are the same on both databases.
pub(crate) const CHANGES_2: &str = include_str!("formats/2.sql");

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

on!(sqlite, postgres: a_database_of_release_0_1_1_opens_with_all_its_contents);
async fn a_database_of_release_0_1_1_opens_with_all_its_contents(site: &Site) {
    load_0_1_1(site).await;
    let store = site.open().await;
    check_queues(&store).await;
    check(site, &store).await;
}

on!(sqlite, postgres: a_database_of_release_0_1_2_opens_with_all_its_contents);
async fn a_database_of_release_0_1_2_opens_with_all_its_contents(site: &Site) {
    load_0_1_2(site).await;
    let store = site.open().await;
    check_queues(&store).await;
    check(site, &store).await;
}

on!(sqlite, postgres: a_database_of_version_3_opens_with_all_its_contents);
async fn a_database_of_version_3_opens_with_all_its_contents(site: &Site) {
    let parts = match site.file("") {
        Some(_) => [
            "ALTER TABLE umbel_mail ADD COLUMN meta TEXT",
            include_str!("../../src/sql/migrate/sqlite/3.sql"),
            include_str!("formats/3-sqlite.sql"),
        ],
        None => [
            include_str!("../../src/sql/migrate/postgres/3.sql"),
            include_str!("../../src/sql/postgres/functions-3.sql"),
            include_str!("formats/3-postgres.sql"),
        ],
    };
    load_2(site).await;
    // The fixture has the checksum of the scripts instead of a copy.
    for part in parts {
        site.execute(part).await;
    }
    let store = site.open().await;
    let meta = mail(&store).await.remove(0).mail.meta;
    assert_eq!(meta.trace.as_deref(), Some(&trace()));
    assert_eq!((meta.is_buffered, meta.is_postponed, meta.crashes), (true, true, 2));
    check(site, &store).await;
}

async fn check_queues(store: &SqlStore) {
    assert_eq!(store.paused("Export", None, 9).await, Ok(vec!["".into(), "zoe".into()]));
    assert!(store.reserve("Export", 1, 1, 0).await.unwrap() > 0);
    assert_eq!(store.keep_answers("Export").await, Ok(Some(60_000)));
    assert_eq!(store.purged("Export", &[(3, 0, 9)]).await, Ok(1));
}

/// Runs a script of an earlier release, and the fixture that has its checksum and its rows.
async fn add(site: &Site, module: &str, migration: Migration, fixture: &str) {
    site.execute(migration.sql(site.admin.kind())).await;
    site.execute(fixture).await;
    site.admin.migrate(module, &[migration]).await.unwrap();
}

pub(crate) async fn load_0_1_2(site: &Site) {
    load_0_1_1(site).await;
    let meta =
        Migration::new(1, "facts about mail", include_str!("formats/scripts/schema-1-sqlite.sql"))
            .on_postgres(include_str!("formats/scripts/schema-1-postgres.sql"));
    let identity =
        Migration::new(2, "identity", include_str!("formats/scripts/schema-2-sqlite.sql"))
            .on_postgres(include_str!("formats/scripts/schema-2-postgres.sql"));
    let fixture = match site.file("") {
        Some(_) => include_str!("formats/schema-1-sqlite.sql"),
        None => include_str!("formats/schema-1-postgres.sql"),
    };
    add(site, "umbel-durable-schema", meta, fixture).await;
    site.admin.migrate("umbel-durable-schema", &[meta, identity]).await.unwrap();
}

pub(crate) async fn load_0_1_1(site: &Site) {
    load_2(site).await;
    let queues =
        Migration::new(1, "queues of keys", include_str!("formats/scripts/queues-1-sqlite.sql"))
            .on_postgres(include_str!("formats/scripts/queues-1-postgres.sql"));
    let fixture = match site.file("") {
        Some(_) => include_str!("formats/queues-1-sqlite.sql"),
        None => include_str!("formats/queues-1-postgres.sql"),
    };
    add(site, "umbel-durable-queues", queues, fixture).await;
    if site.file("").is_none() {
        let commits = Migration::new(
            1,
            "packed values",
            include_str!("formats/scripts/commits-1-postgres.sql"),
        );
        add(site, "umbel-durable-commits", commits, include_str!("formats/commits-1-postgres.sql"))
            .await;
    }
}

/// Loads the tables of the commit 0ac809c.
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
