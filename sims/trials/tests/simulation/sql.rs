//! A program's own SQL, on real SQLite.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::System;
use umbel::database::sqlx::{self, AnyConnection};
use umbel::database::{Database, Migration};
use umbel::durable::{Durables, Failure, Page, SqlStore, Turn};
use umbel_sims::{Host, World, sometimes};

use crate::programs::{fails, passes};

const MEMBERS: i64 = 20;
const TABLES: &str =
    "CREATE TABLE member (id BIGINT PRIMARY KEY); CREATE TABLE welcome (id BIGINT)";

#[derive(Default, Serialize, Deserialize)]
struct Mailer;

#[umbel::actor(durable)]
impl Mailer {
    pub fn welcome(&mut self, member: i64, turn: &mut Turn<Self>) {
        turn.record(&member);
    }
}

async fn project(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    for event in &page.events {
        let insert = sqlx::query("INSERT INTO welcome VALUES ($1)").bind(event.decode::<i64>()?);
        insert.execute(&mut *connection).await?;
    }
    Ok(())
}

/// Signs members up, and waits until a projection has a welcome for each.
async fn club(host: Host, system: System, is_atomic: bool) -> Result<(), Failure> {
    let database =
        Database::open(&format!("sqlite:{}/club.db", host.directory().display())).await?;
    database.migrate("club", &[Migration::new(1, "members", TABLES)]).await?;
    let store = SqlStore::new(database.clone()).await?;
    let mailer = Durables::start(&system, store.clone()).await?.run::<Mailer>().await?.get("all");
    let followed = store.clone();
    tokio::spawn(async move { followed.follow::<Mailer>("welcome", project).await });
    let ids = |sql| sqlx::query_scalar::<_, i64>(sql).fetch_all(database.pool());
    let first = ids("SELECT id FROM member").await?.len() as i64;
    sometimes!((1..MEMBERS).contains(&first), "a crash falls among the sign-ups");
    for id in first..MEMBERS {
        let mut transaction = database.begin().await?;
        sqlx::query("INSERT INTO member VALUES ($1)").bind(id).execute(&mut *transaction).await?;
        if !is_atomic {
            transaction.commit().await?;
            transaction = database.begin().await?;
        }
        store.tell_in(&mut transaction, mailer.welcome(id)).await?;
        transaction.commit().await?;
    }
    host.note(format_args!("mail: {:?}", ids("SELECT id FROM umbel_mail").await?));
    let welcomed = || ids("SELECT id FROM welcome ORDER BY id");
    for _ in 0..50 {
        if welcomed().await?.len() < MEMBERS as usize {
            sleep(Duration::from_millis(100)).await;
        }
    }
    assert_eq!(welcomed().await?, Vec::from_iter(0..MEMBERS), "each member is welcomed once");
    Ok(())
}

fn world(world: World, is_atomic: bool) -> World {
    let world = world.seeds(12).lasts(Duration::from_millis(1_500));
    world.system(move |host, system| club(host, system, is_atomic))
}

#[test]
fn queries_tell_in_and_a_projection_survive_crashes() {
    passes(|it| world(it, true).seeds(50));
}

#[test]
fn a_crash_between_two_transactions_is_found() {
    let report = fails(|it| world(it, false).seeds(50));
    assert!(
        report.contains("each member is welcomed once") && !report.contains("not be repeated"),
        "{report}"
    );
}

#[test]
fn each_seed_repeats_exactly_and_leaves_no_file() {
    let folders = Arc::new(Mutex::new(Vec::new()));
    // The first run also fills the statics of libraries.
    assert!(world(World::new(0), true).run_once().ok);
    for seed in 0..umbel_testkit::size(2, 6) {
        let folders = folders.clone();
        let world = world(World::new(seed), true).workload(move |host, _| {
            folders.lock().push(host.directory().parent().unwrap().to_owned());
            async { Ok::<_, Failure>(()) }
        });
        let outcome = world.run_twice();
        assert!(outcome.ok, "{outcome}");
    }
    let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
    let open: Vec<_> = descriptors.filter_map(|it| it.ok()?.path().read_link().ok()).collect();
    for folder in folders.lock().iter() {
        assert!(!folder.exists() && !open.iter().any(|it| it.starts_with(folder)), "{open:?}");
    }
}
