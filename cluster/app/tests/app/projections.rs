//! Requests that wait for a projection, and projections that stall, on SQLite and PostgreSQL.

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use umbel::App;
use umbel::app::{AppBuilder, CaughtUpError};
use umbel::database::Migration;
use umbel::database::sqlx::{self, AnyConnection};
use umbel::durable::store::shard_of;
use umbel::durable::{Failure, Page, Turn};
use umbel::http::Problem;
use umbel::modules::{Module, ModuleContext, RuntimeOptions};
use umbel_durable::__private::Skip;
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::fixture::{self, PATIENCE, stop};

const TABLES: &[Migration] =
    &[Migration::new(1, "tags", "CREATE TABLE tag (name TEXT PRIMARY KEY)")];

#[derive(Default, Serialize, Deserialize)]
struct Article(u32);

#[umbel::actor(durable)]
impl Article {
    pub fn tag(&mut self, name: String, turn: &mut Turn<Self>) {
        self.0 += 1;
        turn.record(&name);
    }
}

async fn tags(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    for event in &page.events {
        let insert = sqlx::query("INSERT INTO tag VALUES ($1)").bind(event.decode::<String>()?);
        insert.execute(&mut *connection).await?;
    }
    Ok(())
}

struct Site(TempDir, Option<Server>);

impl Site {
    fn app(&self) -> AppBuilder {
        let url = self.1.as_ref().map(|it| format!("database.url = '{}'", it.url("postgres")));
        let app = fixture::app("shop", self.0.path(), &url.unwrap_or_default());
        app.migrations(TABLES).durable::<Article>()
    }
}

async fn tag(app: &App, name: &str) {
    app.get::<Article>("tea").tag(name.to_owned()).within(PATIENCE).await.unwrap();
}

async fn count(app: &App) -> i64 {
    sqlx::query_scalar("SELECT count(*) FROM tag").fetch_one(app.database().pool()).await.unwrap()
}

async fn assert_stalled_at(app: &App, event: &str) {
    let why = app.caught_up("tags").await.unwrap_err();
    assert!(matches!(why, CaughtUpError::Stalled { .. }), "{why}");
    assert!(why.to_string().contains(&format!("the event {event} of the actor \"tea\"")), "{why}");
    assert_eq!(Problem::from(why).status().as_u16(), 500);
}

async fn a_query_after_caught_up_sees_the_last_call_also_on_a_node_without_the_projection(
    site: Site,
) {
    let first = site.app().projection::<Article>("tags", tags).start().await.unwrap();
    let second = site.app().start().await.unwrap();
    for (number, app) in (1..=6).zip([&first, &second].into_iter().cycle()) {
        tag(app, &format!("tag {number}")).await;
        app.caught_up("tags").await.unwrap();
        assert_eq!(count(app).await, number);
        for name in ["tag", "", "\0"] {
            assert_eq!(app.caught_up(name).await, Err(CaughtUpError::NotFound(name.to_owned())));
        }
    }
    stop(&second).await;
    stop(&first).await;
}

async fn a_stalled_projection_fails_no_module_and_goes_on_after_a_skip_or_a_repair(site: Site) {
    // One failure of the module would end the application.
    let mut options = RuntimeOptions {
        startup: PATIENCE,
        shutdown: PATIENCE,
        drain: PATIENCE,
        ..RuntimeOptions::default()
    };
    options.intensity.restarts = 0;
    options.module_intensity.restarts = 0;
    let app = site.app().projection::<Article>("tags", tags).runtime_options(options);
    let app = app.start().await.unwrap();
    for name in ["green", "green", "black", "black", "white"] {
        tag(&app, name).await;
    }
    let event = |number: u32| format!("{}:{number}", shard_of("tea"));
    assert_stalled_at(&app, &event(2)).await;
    assert_eq!(count(&app).await, 1);

    let skip = Skip::prepare(app.store(), "Article", "tags", event(2).parse().unwrap()).await;
    assert_eq!(skip.unwrap().unwrap().commit().await, Ok(true));
    assert_stalled_at(&app, &event(4)).await;

    let repair = sqlx::query("DELETE FROM tag WHERE name = 'black'");
    repair.execute(app.database().pool()).await.unwrap();
    until(PATIENCE, "it has caught up", async || app.caught_up("tags").await.is_ok()).await;
    assert_eq!(count(&app).await, 3);
    stop(&app).await;
}

/// A module that waits for the projection in `on_startup`.
struct Cache;

impl Module for Cache {
    fn name(&self) -> &str {
        "cache"
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), umbel::modules::Failure> {
        Ok(App::of(context)?.caught_up("tags").await?)
    }
}

#[tokio::test]
async fn a_wait_in_on_startup_fails_even_if_no_event_is_pending() {
    let site = Site(TempDir::new().unwrap(), None);
    let app = site.app().projection::<Article>("tags", tags).module(|| Cache);
    let why = app.start().await.unwrap_err().to_string();
    assert!(why.contains(&CaughtUpError::Starting.to_string()), "{why}");
}

macro_rules! on_both {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[tokio::test]
            async fn sqlite() {
                super::$name(super::Site(super::TempDir::new().unwrap(), None)).await;
            }

            #[tokio::test]
            async fn postgres() {
                let Some(server) = super::Server::start() else { return };
                super::$name(super::Site(super::TempDir::new().unwrap(), Some(server))).await;
            }
        }
    )*};
}

on_both!(
    a_query_after_caught_up_sees_the_last_call_also_on_a_node_without_the_projection,
    a_stalled_projection_fails_no_module_and_goes_on_after_a_skip_or_a_repair,
);
