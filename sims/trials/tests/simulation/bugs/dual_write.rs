//! A sign-up that inserts a customer, and then sends the bonus to a durable actor in a second commit.

use std::time::Duration;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::{Migration, sqlx};
use umbel::http::Problem;
use umbel_sims::Client;

use super::{is_found, passes};

const INSERT: &str = "INSERT INTO customer VALUES ($1) ON CONFLICT DO NOTHING";

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Campaign {
    bonuses: u64,
}

#[umbel::actor(durable)]
impl Campaign {
    pub fn grant(&mut self) {
        self.bonuses += 1;
    }

    pub fn bonuses(&self) -> u64 {
        self.bonuses
    }
}

async fn careless(app: State<App>, name: String) -> Result<(), Problem> {
    if sqlx::query(INSERT).bind(&name).execute(app.database().pool()).await?.rows_affected() == 1 {
        app.get::<Campaign>("spring").grant().once(name).await?;
    }
    Ok(())
}

async fn careful(app: State<App>, name: String) -> Result<(), Problem> {
    let mut transaction = app.database().begin().await?;
    if sqlx::query(INSERT).bind(&name).execute(&mut *transaction).await?.rows_affected() == 1 {
        app.store().tell_in(&mut transaction, app.get::<Campaign>("spring").grant()).await?;
    }
    Ok(transaction.commit().await?)
}

fn club(has_bug: bool) -> AppBuilder {
    let bonuses = |app: State<App>| async move {
        Ok::<_, Problem>(Json(app.get::<Campaign>("spring").bonuses().await?))
    };
    let sign_up = if has_bug { post(careless) } else { post(careful) };
    App::builder("club")
        .migrations(&[Migration::new(
            1,
            "customers",
            "CREATE TABLE customer (name TEXT PRIMARY KEY)",
        )])
        .durable::<Campaign>()
        .routes(Router::new().route("/", sign_up.get(bonuses)))
}

async fn sign_up(client: Client) {
    for name in 0..30 {
        assert_eq!(client.post("/", name).await.status, 200);
    }
    client.host().wait_for_end_of_faults().await;
    // Stored messages take effect a little later.
    for _ in 0..20 {
        if client.get("/").await.text == "30" {
            return;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    panic!("a customer has not got one bonus");
}

#[test]
fn the_bug_is_found() {
    is_found("not got one bonus", |world| world.apps(3, || club(true)).client(sign_up));
}

#[test]
fn the_twin_that_sends_in_the_transaction_passes() {
    passes(|world| world.apps(3, || club(false)).client(sign_up));
}
