//! Tests of connections to PostgreSQL that go silent, directly and behind PgBouncer.

use std::time::Duration;

use tokio::time::{advance, pause, resume, sleep};
use umbel_database::sqlx::Executor;
use umbel_database::{Database, MigrateError, Migration, OperationError};
use umbel_testkit::relay::{Moment, Relay};

use crate::support::routes::{Routes, open, paid};
use crate::transactions::PAY;

const DEADLINE: Duration = Duration::from_secs(20);

#[tokio::test]
async fn a_silent_connection_hangs_no_caller() {
    let Some(mut routes) = Routes::start().await else { return };
    routes.run(an_idle_connection_that_is_silent_is_replaced).await;
    routes.run(a_connection_that_goes_silent_on_its_return_frees_its_slot).await;
    routes.run(a_migration_of_a_vanished_machine_loses_its_lock).await;
    routes.run(a_migration_that_gets_no_answer_before_its_script_fails).await;
    routes.run(an_operation_that_is_silenced_before_its_commit_has_written_nothing).await;
    routes.run(an_operation_whose_commit_is_not_answered_has_an_unknown_outcome).await;
    routes.run(an_operation_whose_server_ends_in_its_commit_has_an_unknown_outcome).await;
    routes.run(an_operation_of_a_vanished_machine_loses_its_locks).await;
    routes.end().await;
}

/// Runs `work` until its connection is silent, and then lets `time` pass at once.
async fn silenced<T>(
    relay: &Relay,
    (moment, time): (Moment, Duration),
    work: impl Future<Output = T>,
) -> T {
    let silent = relay.silence_at(moment);
    let skip = async {
        silent.await;
        pause();
        advance(time).await;
        resume();
    };
    tokio::join!(work, skip).0
}

/// Repeats `work` until its connection is silent, and drops it. The server does not learn of that.
async fn vanish<F: Future>(relay: &Relay, moment: Moment, work: impl Fn() -> F) {
    let silent = relay.silence_at(moment);
    // A slow machine can reach a short limit before the moment.
    let repeated = async {
        loop {
            work().await;
        }
    };
    tokio::select! { () = silent => {}, () = repeated => {} }
}

async fn an_idle_connection_that_is_silent_is_replaced(url: String) {
    let relay = Relay::start(&url).await;
    let database = open(&relay.url, |it| it.connections_max = 1).await;
    while database.pool().num_idle() == 0 {
        database.pool().execute("SELECT 1").await.unwrap();
        while database.pool().size() > 0 && database.pool().num_idle() == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    relay.silence_all();
    assert_eq!(paid(&database).await, 0);
    relay.closed(1).await;
}

async fn a_connection_that_goes_silent_on_its_return_frees_its_slot(url: String) {
    let relay = Relay::start(&url).await;
    let database = open(&relay.url, |it| it.connections_max = 1).await;
    let mut transaction = database.begin().await.unwrap();
    transaction.execute(PAY).await.unwrap();
    transaction.commit().await.unwrap();
    // The test has a single thread, so the pool has not checked the connection yet.
    relay.silence_all();
    assert_eq!(paid(&database).await, 1);
    relay.closed(1).await;
}

const PAYMENT: &[Migration] = &[Migration::new(1, "payment", PAY)];

async fn a_migration_of_a_vanished_machine_loses_its_lock(url: String) {
    let relay = Relay::start(&url).await;
    let victim = open(&relay.url, |it| it.operation_within = Duration::from_millis(300)).await;
    vanish(&relay, Moment::Before("COMMIT\0"), || victim.migrate("shop", PAYMENT)).await;
    assert_eq!(open(&url, |_| {}).await.migrate("shop", PAYMENT).await.unwrap().ran, [1]);
}

async fn a_migration_that_gets_no_answer_before_its_script_fails(url: String) {
    let relay = Relay::start(&url).await;
    let database = open(&relay.url, |it| {
        [it.acquire_within, it.migrate_within, it.operation_within] = [DEADLINE; 3];
    });
    let (database, at) = (database.await, (Moment::After("BEGIN"), 3 * DEADLINE));
    let why = silenced(&relay, at, database.migrate("shop", PAYMENT)).await.unwrap_err();
    assert!(matches!(why, MigrateError::Bookkeeping { .. }), "{why:?}");
    assert!(why.to_string().contains("did not respond"), "{why}");
}

async fn pay(database: &Database) -> Result<(), OperationError> {
    database.transact(async |it| Ok(it.execute(PAY).await.map(drop)?)).await
}

async fn an_operation_that_is_silenced_before_its_commit_has_written_nothing(url: String) {
    let relay = Relay::start(&url).await;
    let database = open(&relay.url, |it| (it.operation_within, it.connections_max) = (DEADLINE, 1));
    let database = database.await;
    for moment in [Moment::Before("BEGIN"), Moment::After("INSERT")] {
        let why = silenced(&relay, (moment, DEADLINE), pay(&database)).await.unwrap_err();
        assert!(matches!(why, OperationError::NoAnswer { waited: DEADLINE }), "{why:?}");
    }
    relay.closed(2).await;
    assert_eq!((paid(&database).await, database.health().await.unwrap().unanswered), (0, 2));
}

async fn an_operation_whose_commit_is_not_answered_has_an_unknown_outcome(url: String) {
    let relay = Relay::start(&url).await;
    let database = open(&relay.url, |it| it.operation_within = DEADLINE).await;
    let inside = silenced(&relay, (Moment::After("COMMIT\0"), DEADLINE), pay(&database)).await;
    let alone = database.run(async |it| it.execute("INSERT INTO paid VALUES (2)").await.map(drop));
    let outside = silenced(&relay, (Moment::After("INSERT"), DEADLINE), alone).await;
    for why in [inside.unwrap_err(), outside.unwrap_err()] {
        assert!(matches!(why, OperationError::Unknown(_)), "{why:?}");
    }
    while paid(&database).await < 2 {}
}

async fn an_operation_whose_server_ends_in_its_commit_has_an_unknown_outcome(url: String) {
    let database = open(&url, |_| {}).await;
    let fatal = "CREATE FUNCTION quit() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); END';
        CREATE CONSTRAINT TRIGGER quit AFTER INSERT ON paid INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION quit()";
    database.pool().execute(fatal).await.unwrap();
    let why = pay(&database).await.unwrap_err();
    assert!(matches!(why, OperationError::Unknown(_)), "{why:?}");
}

async fn an_operation_of_a_vanished_machine_loses_its_locks(url: String) {
    let relay = Relay::start(&url).await;
    let victim = open(&relay.url, |it| it.operation_within = Duration::from_millis(600)).await;
    vanish(&relay, Moment::Before("COMMIT\0"), || pay(&victim)).await;
    pay(&open(&url, |_| {}).await).await.unwrap();
}
