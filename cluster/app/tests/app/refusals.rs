//! Refusals that choose their status, and violated unique indexes.

use std::error::Error as StdError;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel::app::AppBuilder;
use umbel::database::{Database, Migration, sqlx};
use umbel::durable::{DurableError, Failure, ProjectError, StoreError, serve};
use umbel::http::Problem;
use umbel::http::axum::http::StatusCode;
use umbel::methods::Error;
use umbel::services::{CallError, ServiceHost, ServiceManager};
use umbel::{App, System};
use umbel_actors::codec::{self, Limits};
use umbel_testkit::postgres::Server;

use crate::fixture::{self, PATIENCE, stop};

const INDEX: &[Migration] = &[Migration::new(
    1,
    "emails",
    "CREATE UNIQUE INDEX member_email ON umbel_state ((state->>'email')) WHERE kind = 'Member'",
)];

const EMAIL: &str = "ada@example.org";

fn busy() -> Problem {
    Problem::new(StatusCode::TOO_MANY_REQUESTS)
        .kind("https://example.org/busy", "Busy")
        .detail("too many orders")
        .with("errors", json!({"item": ["tea"]}))
        .retry_after(Duration::from_secs(3))
}

fn taken() -> Problem {
    Problem::new(StatusCode::CONFLICT).detail("a value of the request is already in use")
}

#[derive(Default)]
struct Counter;

#[umbel::actor(service)]
impl Counter {
    pub fn order(&self, problem: Problem) -> Result<(), Problem> {
        Err(problem)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Member {
    email: Option<String>,
}

#[umbel::actor(durable, service)]
impl Member {
    pub fn sign_up(&mut self, email: String) {
        self.email = Some(email);
    }

    pub fn order(&mut self) -> Result<(), Problem> {
        if self.email.is_some() { Ok(()) } else { Err(busy()) }
    }
}

fn shop(folder: &Path, settings: &str) -> AppBuilder {
    fixture::app("shop", folder, settings).migrations(INDEX).durable::<Member>()
}

/// Starts two nodes. Each actor is remote for one of them.
async fn two_nodes(app: impl Fn() -> AppBuilder) -> [App; 2] {
    [app().start().await.unwrap(), app().start().await.unwrap()]
}

#[test]
fn a_problem_of_format_1_is_written_and_read() {
    let stored = include_str!("problem-1.json").trim_end();
    assert_eq!(serde_json::to_string(&busy()).unwrap(), stored);
    assert_eq!(serde_json::from_str::<Problem>(stored).unwrap(), busy());
}

#[test]
fn a_problem_is_unchanged_by_the_encoding_between_nodes() {
    let mut bytes = Vec::new();
    codec::encode(&busy(), &mut bytes, usize::MAX).unwrap();
    assert_eq!(codec::decode::<Problem>(&bytes, Limits::default()).unwrap(), busy());
}

#[tokio::test(start_paused = true)]
async fn the_problem_of_an_actor_or_a_service_reaches_the_client_only_if_it_is_a_refusal() {
    let system = System::new("test");
    let services = ServiceManager::builder(&system).build();
    services.start(ServiceHost::new("counter", Counter::default)).await.unwrap();
    let actor = CounterRef::start(&system, Counter).await.unwrap();
    let service = CounterRef::service(&services, "counter");
    let failure = |status| Problem::new(status).detail("secret");
    let internal = || Problem::new(StatusCode::INTERNAL_SERVER_ERROR);
    let unknown = Problem::from(DurableError::Unknown(String::new()));
    for (problem, wanted) in [
        (busy(), busy()),
        (failure(StatusCode::INTERNAL_SERVER_ERROR), internal()),
        (failure(StatusCode::SERVICE_UNAVAILABLE), internal()),
        (failure(StatusCode::GATEWAY_TIMEOUT), unknown),
    ] {
        for handle in [&actor, &service] {
            let why = handle.order(problem.clone()).await.unwrap_err();
            assert_eq!(Problem::from(why.clone()), wanted);
            assert_eq!(Problem::from(Box::<dyn StdError>::from(why)), wanted);
        }
        let untyped = services.call("counter", counter::Order { problem }).await.unwrap_err();
        assert_eq!(Problem::from(untyped), wanted);
    }
}

#[tokio::test]
async fn the_problem_of_a_durable_actor_reaches_each_node_and_is_kept_under_its_id() {
    let folder = tempfile::tempdir().unwrap();
    let apps = two_nodes(|| shop(folder.path(), "")).await;
    for app in &apps {
        let member = app.get::<Member>("ada");
        let why = member.order().once("id").within(PATIENCE).await.unwrap_err();
        assert_eq!(Problem::from(why), busy());
        // From here on, only the stored answer is a refusal.
        member.sign_up(EMAIL.into()).once("up").within(PATIENCE).await.unwrap();
    }
    for app in &apps {
        let member = app.get::<Member>("ada");
        assert_eq!(member.order().once("id").within(PATIENCE).await, Err(Error::Failed(busy())));
    }
    for app in apps.iter().rev() {
        stop(app).await;
    }
}

async fn sign_up(app: &App, key: &str) -> Result<(), Error> {
    app.get::<Member>(key).sign_up(EMAIL.into()).once("id").within(PATIENCE).await
}

#[tokio::test]
async fn by_default_a_violated_unique_index_fails_the_call_on_each_node() {
    let folder = tempfile::tempdir().unwrap();
    let apps = two_nodes(|| shop(folder.path(), "")).await;
    sign_up(&apps[0], "ada").await.unwrap();
    for app in &apps {
        let why = sign_up(app, "bob").await.unwrap_err();
        assert!(matches!(why, Error::Durable(DurableError::Failed(_))), "{why}");
        assert!(why.to_string().contains("member_email"), "{why}");
        assert_eq!(Problem::from(why), Problem::new(StatusCode::INTERNAL_SERVER_ERROR));
    }
    for app in apps.iter().rev() {
        stop(app).await;
    }
}

#[tokio::test]
async fn a_service_of_durable_actors_refuses_a_duplicate_with_a_code() {
    let folder = tempfile::tempdir().unwrap();
    let app = shop(folder.path(), "").report_unique_violations().register(|module| {
        let app = App::of(module.context())?;
        module.service(serve("members", app.actors::<Member>()));
        Ok(())
    });
    let app = app.start().await.unwrap();
    sign_up(&app, "ada").await.unwrap();
    let request = member::SignUp { key: "bob".into(), email: EMAIL.into() };
    let why = app.services().call("members", request).await.unwrap_err();
    let CallError::Failed(failure) = &why else { panic!("{why}") };
    assert_eq!(failure.code.as_deref(), Some("not_unique"));
    assert_eq!(Problem::from(why).status(), StatusCode::CONFLICT);
    stop(&app).await;
}

async fn assert_violations(settings: &str) {
    let folder = tempfile::tempdir().unwrap();
    let apps = two_nodes(|| shop(folder.path(), settings).report_unique_violations()).await;
    sign_up(&apps[0], "ada").await.unwrap();
    for app in &apps {
        let why = sign_up(app, "bob").await.unwrap_err();
        assert_eq!(why, Error::Durable(DurableError::NotUnique));
        assert_eq!(Problem::from(Box::<dyn StdError>::from(why.clone())), taken());
        assert_eq!(Problem::from(why), taken());
    }

    let database = apps[0].database();
    // A handler with several unique values asks in this way which one is taken.
    let other =
        "SELECT key FROM umbel_state WHERE kind = 'Member' AND state->>'email' = $1 AND key <> $2";
    for (key, is_taken) in [("bob", true), ("ada", false)] {
        let row = sqlx::query(other).bind(EMAIL).bind(key).fetch_optional(database.pool()).await;
        assert_eq!(row.unwrap().is_some(), is_taken);
    }

    sqlx::query("CREATE TABLE seat (n BIGINT PRIMARY KEY)").execute(database.pool()).await.unwrap();
    let twice = || sqlx::query("INSERT INTO seat VALUES (1), (1)");
    let plain = async || twice().execute(database.pool()).await.unwrap_err();
    assert_eq!(Problem::from(plain().await), taken());
    assert_eq!(Problem::from(Box::<dyn StdError>::from(plain().await)), taken());
    let run = database.run(async |connection| twice().execute(connection).await).await;
    assert_eq!(Problem::from(run.unwrap_err()), taken());
    for app in apps.iter().rev() {
        stop(app).await;
    }
}

#[tokio::test]
async fn a_refused_duplicate_on_sqlite_gives_status_409_on_each_node() {
    assert_violations("").await;
}

#[tokio::test]
async fn a_refused_duplicate_on_postgres_gives_status_409_on_each_node() {
    let Some(server) = Server::start() else { return };
    assert_violations(&format!("database.url = '{}'", server.url("postgres"))).await;
}

#[tokio::test]
async fn other_errors_of_sql_have_the_status_of_their_cause() {
    let database = Database::open("sqlite::memory:").await.unwrap();
    let wrong = sqlx::query("SELECT n FROM secret").execute(database.pool()).await.unwrap_err();
    assert_eq!(Problem::from(wrong), Problem::new(StatusCode::INTERNAL_SERVER_ERROR));
    for (why, status) in [
        (sqlx::Error::RowNotFound, 500),
        (sqlx::Error::PoolTimedOut, 503),
        (sqlx::Error::PoolClosed, 503),
        (sqlx::Error::Io(std::io::Error::other("reset")), 504),
    ] {
        assert_eq!(Problem::from(why).status(), status);
    }
    database.close().await.unwrap();
    let Err(why) = database.begin().await else { panic!("the database is closed") };
    assert_eq!(Problem::from(why).status(), 503);
}

#[test]
fn the_error_of_a_projection_is_internal_unless_the_database_is_unavailable() {
    let secret = || "secret".to_owned();
    for (why, status) in [
        (ProjectError::Name, 500),
        (ProjectError::Failed(Failure::new(secret())), 500),
        (ProjectError::Store(StoreError::Malformed(secret())), 500),
        (ProjectError::Store(StoreError::Unavailable(secret())), 504),
    ] {
        let problem = Problem::from(why);
        assert_eq!(problem.status(), status);
        assert!(!format!("{problem:?}").contains("secret"), "{problem:?}");
    }
}
