//! The faults of the store, in a program's own SQL on SQLite and PostgreSQL.

use std::time::Duration;

use tokio::time::sleep;
use umbel::App;
use umbel::database::{Database, OperationError, sqlx};
use umbel::durable::Failure;
use umbel_sims::{
    AnyFault, Faults, Host, Interruption, Plan, Point, ProcessFault, StoreFault, World,
};

use crate::programs::{calm, databases, fails, has_postgres, passes};

const MS: Duration = Duration::from_millis(1);
const INSERT: &str = "INSERT INTO sale DEFAULT VALUES";

/// The time at which the faults of [`during`] begin, and their duration.
const FAULT_MS: u64 = 5_000;

async fn open(host: &Host) -> Result<Database, Failure> {
    let file = format!("sqlite:{}/shop.db", host.shared_directory().display());
    let has_server = tokio::net::lookup_host("postgres:5432").await.is_ok();
    let database = Database::open(if has_server { World::POSTGRES_URL } else { &file }).await?;
    sqlx::query("CREATE TABLE IF NOT EXISTS sale (id INTEGER)").execute(database.pool()).await?;
    Ok(database)
}

async fn sell(database: &Database) -> sqlx::Result<()> {
    sqlx::query(INSERT).execute(database.pool()).await.map(drop)
}

async fn sales(database: &Database) -> sqlx::Result<i64> {
    sqlx::query_scalar("SELECT count(*) FROM sale").fetch_one(database.pool()).await
}

async fn wait_until(host: &Host, ms: u64) {
    sleep(Duration::from_millis(ms).saturating_sub(host.now())).await;
}

/// Adds a node, without which a world admits no faults.
fn with_idle_node(world: World) -> World {
    world.system(|_, _| async { Ok::<_, Failure>(()) })
}

/// Returns a world whose client opens the database, and then runs `work`. The fault begins later.
fn world_with<F>(world: World, fault: StoreFault, work: fn(Host, Database) -> F) -> World
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let world =
        with_idle_node(world).seeds(2).plan(Plan::new().at(FAULT_MS, fault)).lasts(12_000 * MS);
    world.workload(move |host, _| async move { work(host.clone(), open(&host).await?).await })
}

fn during<F>(fault: StoreFault, work: fn(Host, Database) -> F)
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    for database in databases() {
        passes(|world| world_with(database(world), fault.clone(), work));
    }
}

#[test]
fn an_outage_fails_reads_and_writes_until_it_ends() {
    during(StoreFault::Down { ms: FAULT_MS }, |host, database| async move {
        wait_until(&host, FAULT_MS).await;
        assert!(sell(&database).await.is_err() && sales(&database).await.is_err());
        wait_until(&host, 2 * FAULT_MS).await;
        sell(&database).await?;
        assert_eq!(sales(&database).await?, 1);
        Ok(())
    });
}

#[test]
fn a_transaction_that_meets_an_outage_stores_nothing() {
    during(StoreFault::Down { ms: FAULT_MS }, |host, database| async move {
        let mut transaction = database.begin().await?;
        sqlx::query(INSERT).execute(&mut *transaction).await?;
        wait_until(&host, FAULT_MS).await;
        let _ = sqlx::query(INSERT).execute(&mut *transaction).await;
        assert!(transaction.commit().await.is_err());
        wait_until(&host, 2 * FAULT_MS).await;
        sell(&database).await?;
        assert_eq!(sales(&database).await?, 1);
        Ok(())
    });
}

#[test]
fn a_read_only_database_fails_only_writes() {
    during(StoreFault::ReadOnly { ms: FAULT_MS }, |host, database| async move {
        wait_until(&host, FAULT_MS).await;
        assert!(sell(&database).await.is_err());
        assert_eq!(sales(&database).await?, 0);
        Ok(())
    });
}

#[test]
fn a_slow_database_delays_a_statement() {
    during(StoreFault::Slow { extra_ms: 300, ms: FAULT_MS }, |host, database| async move {
        let mut connection = database.acquire().await?;
        // PostgreSQL needs another request to prepare it.
        sqlx::query(INSERT).execute(&mut *connection).await?;
        wait_until(&host, FAULT_MS).await;
        sqlx::query(INSERT).execute(&mut *connection).await?;
        let delay = host.now() - Duration::from_millis(FAULT_MS);
        assert!((300 * MS..350 * MS).contains(&delay), "{delay:?}");
        Ok(())
    });
}

#[test]
fn a_cut_fails_the_statements_of_one_machine_on_sqlite_after_two_seconds() {
    passes(|world| {
        let world = world.system(|host, _| async move {
            sleep(1_000 * MS).await;
            let mut connection = open(&host).await?.acquire().await?;
            wait_until(&host, FAULT_MS).await;
            assert!(sqlx::query(INSERT).execute(&mut *connection).await.is_err());
            assert_eq!(host.now().as_secs(), 7);
            Ok::<_, Failure>(())
        });
        world_with(world, StoreFault::Cut { node: 0, ms: FAULT_MS }, |host, database| async move {
            wait_until(&host, FAULT_MS).await;
            Ok(sell(&database).await?)
        })
    });
}

#[test]
fn a_cut_stalls_the_statements_of_one_machine_on_postgres() {
    if !has_postgres() {
        return;
    }
    passes(|world| {
        let world = world.postgres().system(|host, _| async move {
            sleep(1_000 * MS).await;
            let mut connection = open(&host).await?.acquire().await?;
            wait_until(&host, FAULT_MS).await;
            sqlx::query(INSERT).execute(&mut *connection).await?;
            assert_eq!(host.now().as_secs(), 10);
            Ok::<_, Failure>(())
        });
        world_with(world, StoreFault::Cut { node: 0, ms: FAULT_MS }, |host, database| async move {
            wait_until(&host, FAULT_MS).await;
            sell(&database).await?;
            assert_eq!(host.now().as_secs(), 5);
            Ok(())
        })
    });
}

#[test]
fn a_commit_whose_answer_is_lost_is_stored() {
    for fault in
        [StoreFault::LosesAnswers { ms: FAULT_MS }, StoreFault::Delays { by_ms: 9, ms: FAULT_MS }]
    {
        during(fault, |host, database| async move {
            wait_until(&host, FAULT_MS).await;
            let (mut single, mut explicit) = (0, 0);
            for _ in 0..20 {
                single += u8::from(sell(&database).await.is_err());
                let mut transaction = database.begin().await?;
                sqlx::query(INSERT).execute(&mut *transaction).await?;
                explicit += u8::from(transaction.commit().await.is_err());
            }
            assert!((1..20).contains(&single) && (1..20).contains(&explicit));
            assert_eq!(sales(&database).await?, 40);
            Ok(())
        });
    }
}

#[test]
fn a_single_statement_whose_answer_is_lost_has_an_unknown_outcome() {
    during(StoreFault::LosesAnswers { ms: FAULT_MS }, |host, database| async move {
        wait_until(&host, FAULT_MS).await;
        let mut unknown = 0;
        for _ in 0..20 {
            match database.run(async |it| sqlx::query(INSERT).execute(it).await).await {
                Ok(_) => {}
                Err(OperationError::Unknown(_)) => unknown += 1,
                Err(why) => return Err(why.into()),
            }
        }
        assert!(unknown > 0);
        Ok(())
    });
}

#[test]
fn a_read_does_not_fail_for_the_commit_of_an_earlier_statement() {
    passes(|world| {
        world_with(world, StoreFault::LosesAnswers { ms: FAULT_MS }, |host, database| async move {
            let mut connection = database.acquire().await?;
            wait_until(&host, FAULT_MS).await;
            for _ in 0..20 {
                sqlx::query("INSERT INTO sale VALUES (1) RETURNING id")
                    .fetch_one(&mut *connection)
                    .await?;
                sqlx::query("SELECT id FROM sale").fetch_all(&mut *connection).await?;
            }
            Ok(())
        })
    });
}

#[test]
fn lost_answers_of_a_file_without_a_log_fail_the_test() {
    let report = fails(|world| {
        let plan = Plan::new().at(0, StoreFault::LosesAnswers { ms: 100 });
        with_idle_node(calm(world)).plan(plan).workload(|host, _| async move {
            let url = format!("sqlite:{}/own.db?mode=rwc", host.directory().display());
            let pool = sqlx::SqlitePool::connect(&url).await?;
            sqlx::query("CREATE TABLE sale (id INTEGER)").execute(&pool).await.map(drop)
        })
    });
    assert!(report.contains("with a write-ahead log"), "{report}");
}

#[test]
fn the_report_of_an_ignored_error_shows_the_statement() {
    for database in databases() {
        let report = fails(|world| {
            world_with(database(world), StoreFault::Down { ms: 100 }, |host, database| async move {
                let mut connection = database.acquire().await?;
                sqlx::query(INSERT).execute(&mut *connection).await?;
                wait_until(&host, FAULT_MS).await;
                let _ = sqlx::query(INSERT).execute(&mut *connection).await;
                sleep(200 * MS).await;
                assert_eq!(sales(&database).await?, 2, "a sale is lost");
                Ok(())
            })
        });
        let is_shown =
            report.lines().any(|it| it.trim().starts_with("5.0") && it.ends_with(INSERT));
        assert!(report.contains("a sale is lost") && is_shown, "{report}");
    }
}

/// Interrupts the first process before its second sale. Checks the sales at 3 s and at 7 s.
fn sales_after_interruption(by: Interruption, expected: [i64; 2]) {
    let program = |host: Host, _| async move {
        sleep(1_000 * MS).await;
        let database = open(&host).await?;
        for _ in (0..2).filter(|_| host.life() == 1) {
            sell(&database).await?;
        }
        Ok::<_, Failure>(())
    };
    let plan = Plan::new().at(0, ProcessFault::interrupt(Point::BeforeWrite, None, 1, by));
    for database in databases() {
        passes(|world| {
            let world = database(world).seeds(2).plan(plan.clone()).system(program);
            world.workload(move |host, _| async move {
                let database = open(&host).await?;
                for (ms, expected) in [3_000, 7_000].into_iter().zip(expected) {
                    wait_until(&host, ms).await;
                    assert_eq!(sales(&database).await?, expected, "at {ms} ms");
                }
                Ok::<_, Failure>(())
            })
        });
    }
}

#[test]
fn the_write_of_a_process_that_is_paused_before_it_takes_effect_after_the_pause() {
    sales_after_interruption(Interruption::Pause(5_000), [1, 2]);
}

#[test]
fn the_write_of_a_process_that_is_killed_before_it_has_no_effect() {
    sales_after_interruption(Interruption::Kill(1), [1, 1]);
}

#[test]
fn a_restore_is_refused() {
    let restore = StoreFault::Restored { back_ms: 1 };
    for database in databases() {
        let report =
            fails(|world| world_with(database(world), restore.clone(), |_, _| async { Ok(()) }));
        assert!(report.contains("only `Host::store` can be restored"), "{report}");
    }
}

#[test]
fn faults_of_the_store_without_a_database_fail_the_test() {
    let report = fails(|world| with_idle_node(calm(world)).store_faults(1));
    assert!(report.contains("asks for faults of the store, but the world has seen no"), "{report}");
}

fn has_store_faults(plan: &Plan) -> bool {
    plan.faults().any(|(_, it)| matches!(it, AnyFault::Store(_)))
}

#[test]
fn faults_that_a_seed_draws_by_default_spare_sqlite_also_in_its_replay() {
    let world = |seed| {
        let world = with_idle_node(World::new(seed)).lasts(2_000 * MS);
        world.workload(|host, _| async move {
            let database = open(&host).await?;
            while !host.faults_are_over() {
                sell(&database).await?;
                sleep(50 * MS).await;
            }
            Ok::<_, Failure>(())
        })
    };
    for seed in (0..).filter(|it| has_store_faults(&world(*it).all_planned())).take(3) {
        let outcome = world(seed).run_once();
        assert!(outcome.ok && !has_store_faults(&outcome.plan()), "{outcome}");
    }
    let is_struck = |seed| !world(seed).faults(Faults::none()).store_faults(4).run_once().ok;
    assert!((0..3).any(is_struck));
}

#[test]
fn a_world_of_applications_draws_faults_of_the_store_only_on_request() {
    for world in (0..50).map(|seed| World::new(seed).apps(3, || App::builder("shop"))) {
        assert!(!has_store_faults(&world.all_planned()));
        assert!(has_store_faults(&world.store_faults(1).all_planned()));
    }
}
