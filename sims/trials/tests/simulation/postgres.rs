//! A real PostgreSQL in a world.

use std::time::{Duration, UNIX_EPOCH};

use tokio::time::sleep;
use umbel::database::sqlx::postgres::PgListener;
use umbel::database::sqlx::{self, Connection, PgConnection, PgPool};
use umbel::durable::Failure;
use umbel_sims::{Fault, Host, Plan, World};

use crate::programs::{calm, fails, has_postgres, passes};

const MS: Duration = Duration::from_millis(1);

const ACCOUNTS: &str =
    "CREATE TABLE account AS SELECT generate_series(1, 2) AS id, 0::bigint AS cents;
    CREATE TABLE deposit ()";

async fn connect() -> sqlx::Result<PgConnection> {
    PgConnection::connect(World::POSTGRES_URL).await
}

async fn run(connection: &mut PgConnection, sql: &'static str) -> sqlx::Result<()> {
    sqlx::raw_sql(sql).execute(connection).await.map(drop)
}

fn state(result: sqlx::Result<()>) -> Option<String> {
    Some(result.err()?.as_database_error()?.code()?.into_owned())
}

/// Runs a client without faults. Each byte that it gets must be the same in two runs of a seed.
fn repeats<F: Future<Output = Result<(), Failure>> + Send + 'static>(client: fn(Host) -> F) {
    if has_postgres() {
        passes(|world| calm(world).postgres().workload(move |host, _| client(host)));
    }
}

#[test]
fn the_clock_of_the_server_is_that_of_the_world() {
    repeats(|host| async move {
        let mut connection = connect().await?;
        for skipped in [Duration::ZERO, Duration::from_secs(86_400)] {
            host.skip(skipped).await;
            let now = sqlx::query_scalar("SELECT extract(epoch FROM now())::float8");
            let now: f64 = now.fetch_one(&mut connection).await?;
            // The clocks of machines differ by up to two seconds.
            assert!((now - UNIX_EPOCH.elapsed()?.as_secs_f64()).abs() < 2.2);
        }
        let began = host.now();
        run(&mut connection, "SELECT pg_sleep(20)").await?;
        assert_eq!((host.now() - began).as_secs(), 20);
        Ok(())
    });
}

#[test]
fn random_values_and_process_ids_repeat_but_differ_within_a_run() {
    repeats(|_| async {
        let mut rows = Vec::new();
        for _ in 0..2 {
            let sql = "SELECT random(), gen_random_uuid()::text, pg_backend_pid(), txid_current()";
            let row: (f64, String, i32, i64) =
                sqlx::query_as(sql).fetch_one(&mut connect().await?).await?;
            rows.push(row);
        }
        let (a, b) = (&rows[0], &rows[1]);
        assert!(a.0 != b.0 && a.1 != b.1 && a.2 != b.2 && a.3 != b.3, "{rows:?}");
        Ok(())
    });
}

#[test]
fn the_random_ids_of_the_extension_uuid_ossp_repeat() {
    repeats(|_| async {
        let mut connection = connect().await?;
        run(&mut connection, r#"CREATE EXTENSION "uuid-ossp""#).await?;
        let ids = sqlx::query_as("SELECT uuid_generate_v4()::text, uuid_generate_v4()::text");
        let (one, other): (String, String) = ids.fetch_one(&mut connection).await?;
        assert!(one != other && one.as_bytes()[14] == b'4', "{one} {other}");
        Ok(())
    });
}

#[test]
fn a_deadlock_ends_one_transaction_after_a_second() {
    repeats(|host| async move {
        let (mut a, mut b) = (connect().await?, connect().await?);
        run(&mut a, ACCOUNTS).await?;
        run(&mut a, "BEGIN; UPDATE account SET cents = 1 WHERE id = 1").await?;
        run(&mut b, "BEGIN; UPDATE account SET cents = 2 WHERE id = 2").await?;
        let (all, began) = ("UPDATE account SET cents = 3", host.now());
        let (a, b) = tokio::join!(run(&mut a, all), run(&mut b, all));
        assert_eq!([a, b].into_iter().filter_map(state).collect::<Vec<_>>(), ["40P01"]);
        assert_eq!((host.now() - began).as_secs(), 1);
        Ok(())
    });
}

#[test]
fn timeouts_follow_the_time_of_the_world() {
    repeats(|host| async move {
        let (mut holder, mut waiter) = (connect().await?, connect().await?);
        run(&mut holder, ACCOUNTS).await?;
        run(&mut holder, "SET idle_in_transaction_session_timeout = '9s'; BEGIN; LOCK account")
            .await?;
        let began = host.now();
        for (sql, error, seconds) in [
            ("SET lock_timeout = '2s'; TABLE account", Some("55P03"), 2),
            ("SET statement_timeout = '3s'; TABLE account", Some("57014"), 5),
            ("TABLE account", None, 9),
        ] {
            assert_eq!(state(run(&mut waiter, sql).await).as_deref(), error);
            assert_eq!((host.now() - began + 200 * MS).as_secs(), seconds);
        }
        assert!(run(&mut holder, "COMMIT").await.is_err());
        Ok(())
    });
}

#[test]
fn waiters_that_one_commit_wakes_run_in_an_order_that_repeats() {
    repeats(|_| async {
        let mut holder = connect().await?;
        run(&mut holder, "CREATE SEQUENCE place; CREATE TABLE gate ()").await?;
        run(&mut holder, "BEGIN; LOCK gate").await?;
        let waiter = |_| async {
            let sql = "SELECT nextval('place') WHERE NOT EXISTS (TABLE gate)";
            sqlx::raw_sql(sql).execute(&mut connect().await?).await
        };
        let open = async {
            sleep(500 * MS).await;
            run(&mut holder, "COMMIT").await
        };
        tokio::try_join!(futures_util::future::try_join_all((0..8).map(waiter)), open)?;
        Ok(())
    });
}

#[test]
fn notifications_copies_and_large_values_pass() {
    repeats(|_| async {
        let mut listener = PgListener::connect(World::POSTGRES_URL).await?;
        listener.listen("news").await?;
        let mut connection = connect().await?;
        run(&mut connection, "CREATE TABLE page (body text); NOTIFY news, 'ready'").await?;
        assert_eq!(listener.recv().await?.payload(), "ready");
        let body = "a".repeat(1 << 20);
        let mut copy = connection.copy_in_raw("COPY page FROM STDIN").await?;
        copy.send(body.as_bytes()).await?;
        copy.finish().await?;
        let read = sqlx::query_scalar::<_, String>("SELECT body FROM page WHERE body = $1");
        assert!(read.bind(&body).fetch_one(&mut connection).await? == body);
        Ok(())
    });
}

#[test]
fn a_statement_that_depends_on_real_time_is_named_by_the_summary_or_the_report() {
    if !has_postgres() {
        return;
    }
    let world = |world: World, sql: &'static str| {
        let client = move |_, _| async move { run(&mut connect().await?, sql).await };
        calm(world).postgres().workload(client)
    };
    let summary = passes(|it| world(it, "SELECT FROM pg_stat_database WHERE false"));
    assert!(summary.contains("pg_stat_database depends on real time"), "{summary}");
    // The number of the checkpointer's process differs in each run.
    let sql = "CHECKPOINT; SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
    let report = fails(|it| world(it, sql).settles_within(Duration::from_secs(3_600)));
    assert!(report.contains("same-every-time"), "{report}");
    assert!(report.contains("CHECKPOINT depends on real time"), "{report}");
}

#[test]
fn the_locks_of_a_machine_that_vanishes_are_freed() {
    if !has_postgres() {
        return;
    }
    for (fault, seconds) in [
        (Fault::Kill { node: 0, down_ms: 100 }, 1..2),
        (Fault::PowerLoss { node: 0, down_ms: 100 }, 16..18),
    ] {
        passes(|world| {
            let world = calm(world).postgres().system(|host, _| async move {
                if host.life() == 1 {
                    let mut connection = connect().await?;
                    run(&mut connection, "SELECT pg_advisory_lock(1)").await?;
                    std::future::pending::<()>().await;
                }
                Ok::<_, Failure>(())
            });
            let seconds = seconds.clone();
            world.lasts(2_000 * MS).plan(Plan::new().at(1_000, fault.clone())).workload(
                move |host, _| {
                    let seconds = seconds.clone();
                    async move {
                        sleep(500 * MS).await;
                        run(&mut connect().await?, "SELECT pg_advisory_lock(1)").await?;
                        assert!(seconds.contains(&host.now().as_secs()), "{:?}", host.now());
                        Ok::<_, Failure>(())
                    }
                },
            )
        });
    }
}

/// Adds a cent to the first account, which it reads by this statement.
async fn deposit(pool: &PgPool, read: &'static str) -> sqlx::Result<()> {
    let mut transaction = pool.begin().await?;
    run(&mut transaction, "INSERT INTO deposit DEFAULT VALUES").await?;
    let cents: i64 = sqlx::query_scalar(read).fetch_one(&mut *transaction).await?;
    let update = sqlx::query("UPDATE account SET cents = $1 WHERE id = 1").bind(cents + 1);
    update.execute(&mut *transaction).await?;
    transaction.commit().await
}

fn bank(world: World, read: &'static str) -> World {
    let world = world.postgres().lasts(2_000 * MS).nodes(2, move |host| async move {
        let (node, pool) = (host.node().start().await?, PgPool::connect_lazy(World::POSTGRES_URL)?);
        tokio::spawn(async move {
            while !host.faults_are_over() {
                let _ = deposit(&pool, read).await;
                sleep(50 * MS).await;
            }
        });
        Ok::<_, Failure>(node)
    });
    world.workload(|host, _| async move {
        while async { run(&mut connect().await?, ACCOUNTS).await }.await.is_err_and(|it| {
            it.as_database_error().is_none_or(|it| it.code().as_deref() != Some("42P07"))
        }) {
            sleep(50 * MS).await;
        }
        host.wait_for_end_of_faults().await;
        let lost = sqlx::query_scalar(
            "SELECT (SELECT count(*) FROM deposit) - cents FROM account WHERE id = 1",
        );
        let lost: i64 = lost.fetch_one(&mut connect().await?).await?;
        assert_eq!(lost, 0, "deposits are lost");
        Ok::<_, Failure>(())
    })
}

#[test]
fn a_lost_update_is_found_and_its_report_shows_the_statements() {
    if has_postgres() {
        let report = fails(|world| bank(world, "SELECT cents FROM account WHERE id = 1").seeds(5));
        for part in
            ["deposits are lost", "UPDATE account SET cents = $1 WHERE id = 1 with ", "COMMIT"]
        {
            assert!(report.contains(part) && !report.contains("not be repeated"), "{report}");
        }
    }
}

#[test]
fn a_locked_row_loses_no_update() {
    if has_postgres() {
        let read = "SELECT cents FROM account WHERE id = 1 FOR UPDATE";
        passes(|world| bank(world, read).seeds(umbel_testkit::size(5, 100)));
    }
}

#[test]
fn an_application_gets_the_server_with_its_own_pool_settings() {
    use umbel::App;
    use umbel::database::Migration;

    const TABLE: &str = "CREATE TABLE article (name TEXT PRIMARY KEY, tags TEXT[] NOT NULL)";
    let news = || {
        let app = App::builder("news")
            .setting("database.url", "postgres://db.example/news?sslmode=require");
        let app = app.setting("database.connections_max", "2");
        app.migrations(&[Migration::new(1, "articles", TABLE)]).register(|module| {
            let app = App::of(module.context())?;
            app.database().postgres()?;
            assert_eq!(app.database().options().connections_max, 2);
            Ok(())
        })
    };
    if has_postgres() {
        passes(|world| calm(world).seeds(1).postgres().apps(2, news));
    }
}
