//! The durable states and the commits of an application, as its world sees them in SQLite and PostgreSQL.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::App;
use umbel::database::sqlx;
use umbel::durable::{Durables, Failure, MemoryStore, SqlStore, Turn, When};
use umbel_sims::{Host, Interruption, Plan, Point, ProcessFault, Snapshot, World};

use crate::programs::{calm, databases, fails, has_postgres, passes};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: i64,
}

#[umbel::actor(durable)]
impl Account {
    pub fn add(&mut self, cents: i64) {
        self.cents += cents;
    }

    pub fn add_tomorrow(&mut self, cents: i64, turn: &mut Turn<Self>) {
        turn.remind("bonus", When::After(Duration::from_secs(86_400)), turn.me().add(cents));
    }
}

/// Adds a machine whose application runs `work` in its first process.
fn bank<F>(world: World, work: fn(Host, App) -> F) -> World
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    world.seeds(1).lasts(Duration::from_secs(5)).nodes(1, move |host| async move {
        let app = host.app(App::builder("bank").durable::<Account>()).await?;
        if host.life() == 1 {
            let work = work(host, app.clone());
            tokio::spawn(async { work.await.unwrap() });
        }
        Ok::<_, Failure>(app.node().clone())
    })
}

fn cents(snapshot: &Snapshot<'_>) -> i64 {
    snapshot.durable::<Account>().states.values().map(|it| it.cents).sum()
}

fn expect<T: PartialEq + std::fmt::Debug>(found: T, expected: T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("found {found:?}")) }
}

/// Adds a cent ten times, and counts the answers.
async fn save(host: Host, app: App) -> Result<(), Failure> {
    for _ in 0..10 {
        app.get::<Account>("ada").add(1).await?;
        *host.oracle::<i64>().lock() += 1;
    }
    Ok(())
}

fn passes_on_each(build: impl Fn(World) -> World + Sync) {
    for database in databases() {
        passes(|world| build(database(world)));
    }
}

#[test]
fn an_overdraft_of_one_commit_violates_an_invariant() {
    for database in databases() {
        let report = fails(|world| {
            let world = bank(database(world), |_, app| async move {
                app.get::<Account>("ada").add(-100).await?;
                Ok(app.get::<Account>("ada").add(100).await?)
            });
            world.plan(Plan::new()).invariant("no-overdraft", |it| expect(cents(it).min(0), 0))
        });
        assert!(report.contains("no-overdraft") && report.contains("found -100"), "{report}");
    }
}

#[test]
fn an_invariant_sees_each_commit() {
    passes_on_each(|world| {
        let world = bank(world, save).plan(Plan::new()).invariant("notes", |snapshot| {
            snapshot.oracle::<BTreeSet<i64>>().lock().insert(cents(snapshot));
            Ok(())
        });
        world.finally("all", |it| expect(it.oracle::<BTreeSet<i64>>().lock().len(), 11))
    });
}

/// Another version of the kind `Account`, and a kind that no program has.
mod other {
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    pub(super) struct Account {
        cents: String,
    }

    #[umbel::actor(durable)]
    impl Account {
        pub fn cents(&self) -> String {
            self.cents.clone()
        }
    }

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    pub(super) struct Loan;

    #[umbel::actor(durable)]
    impl Loan {
        pub fn repay(&self) {}
    }
}

#[test]
fn a_type_that_decodes_no_state_fails_the_test_and_one_without_rows_is_named() {
    let report = fails(|world| {
        let world = bank(world, save).plan(Plan::new());
        world.invariant("none", |it| expect(it.durable::<other::Account>().states.len(), 0))
    });
    assert!(report.contains("other::Account can decode none of the states"), "{report}");
    let summary = passes(|world| {
        let world = bank(world, save).plan(Plan::new());
        world.invariant("none", |it| expect(it.durable::<other::Loan>().states.len(), 0))
    });
    assert!(summary.contains("always empty: simulation::sql_states::other::Loan"), "{summary}");
}

#[test]
fn a_snapshot_has_the_reminders() {
    passes_on_each(|world| {
        let remind =
            |_, app: App| async move { Ok(app.get::<Account>("ada").add_tomorrow(5).await?) };
        bank(world, remind).plan(Plan::new()).finally("waits", |snapshot| {
            let mail = snapshot.durable::<Account>().mail;
            let facts = mail.iter().map(|it| (&*it.key, it.reminder.as_deref(), it.is_dead));
            expect(facts.collect(), vec![("ada", Some("bonus"), false)])?;
            expect(&mail[0].message, &serde_json::json!({ "add": { "cents": 5 } }))
        })
    });
}

#[test]
fn a_kill_at_the_third_commit_falls_before_or_after_its_effect() {
    for (point, stored) in [(Point::BeforeCommit, 2), (Point::Commit, 3)] {
        let kill = ProcessFault::interrupt(point, Some("Account::add"), 2, Interruption::Kill(100));
        passes_on_each(|world| {
            bank(world, save).plan(Plan::new().at(0, kill.clone())).finally("cents", move |it| {
                expect((*it.oracle::<i64>().lock(), cents(it)), (2, stored))
            })
        });
    }
}

#[test]
fn snapshots_never_lack_a_confirmed_commit_under_faults() {
    passes_on_each(|world| {
        let world = bank(world, |host, app| async move {
            while !host.faults_are_over() {
                if app.get::<Account>("ada").add(1).await.is_ok() {
                    *host.oracle::<i64>().lock() += 1;
                }
                sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        });
        world.seeds(umbel_testkit::size(3, 20)).store_faults(2).invariant("kept", |snapshot| {
            let confirmed = *snapshot.oracle::<i64>().lock();
            expect(cents(snapshot).min(confirmed), confirmed)
        })
    });
}

#[test]
fn a_snapshot_keeps_its_states_while_postgres_has_them_locked() {
    if !has_postgres() {
        return;
    }
    passes(|world| {
        let world = bank(world.postgres(), |host, app| async move {
            app.get::<Account>("ada").add(1).await?;
            *host.oracle::<i64>().lock() = 1;
            for lock in ["LOCK umbel_state", "REINDEX INDEX umbel_state_pkey"] {
                let mut transaction = app.database().begin().await?;
                sqlx::raw_sql(lock).execute(&mut *transaction).await?;
                // Each commit makes the next snapshot read the tables.
                for _ in 0..3 {
                    sqlx::raw_sql("CREATE TABLE other (); DROP TABLE other")
                        .execute(app.database().pool())
                        .await?;
                }
                transaction.commit().await?;
            }
            Ok(app.get::<Account>("ada").add(1).await?)
        });
        let world = world.plan(Plan::new()).finally("all", |it| expect(cents(it), 2));
        world.invariant("kept", |it| expect(cents(it) >= *it.oracle::<i64>().lock(), true))
    });
}

#[test]
fn an_invariant_of_a_store_that_the_world_cannot_see_fails_the_test() {
    for is_sqlite in [false, true] {
        let report = fails(|world| {
            let world = calm(world).system(move |_, system| async move {
                let durables = if is_sqlite {
                    Durables::start(&system, SqlStore::open("sqlite::memory:").await?).await?
                } else {
                    Durables::start(&system, MemoryStore::new()).await?
                };
                Ok::<_, Failure>(durables.run::<Account>().await?.get("ada").add(-1).await?)
            });
            world.invariant("no-overdraft", |it| expect(cents(it), 0))
        });
        assert!(
            report.contains("reads `Snapshot::durable`, but the world has seen no"),
            "{report}"
        );
    }
}
