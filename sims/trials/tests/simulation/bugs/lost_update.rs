//! A deposit that reads the balance and then writes it, in a transaction of PostgreSQL.

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::{Migration, sqlx};
use umbel::http::Problem;
use umbel_sims::Client;

use super::{is_found, passes};
use crate::programs::has_postgres;

const TABLES: &str =
    "CREATE TABLE deposit (id TEXT PRIMARY KEY); CREATE TABLE account AS SELECT 0::bigint AS cents";
const READ: &str = "SELECT cents FROM account";

fn bank(read: &'static str) -> AppBuilder {
    let deposit = move |app: State<App>, id: String| async move {
        let mut transaction = app.database().begin().await?;
        let insert = sqlx::query("INSERT INTO deposit VALUES ($1) ON CONFLICT DO NOTHING").bind(id);
        if insert.execute(&mut *transaction).await?.rows_affected() == 1 {
            let cents: i64 = sqlx::query_scalar(read).fetch_one(&mut *transaction).await?;
            let write = sqlx::query("UPDATE account SET cents = $1").bind(cents + 1);
            write.execute(&mut *transaction).await?;
        }
        Ok::<_, Problem>(transaction.commit().await?)
    };
    let balance = |app: State<App>| async move {
        let cents = sqlx::query_scalar::<_, i64>(READ).fetch_one(app.database().pool());
        Ok::<_, Problem>(Json(cents.await?))
    };
    App::builder("bank")
        .migrations(&[Migration::new(1, "account", TABLES)])
        .routes(Router::new().route("/", post(deposit).get(balance)))
}

/// Lets two customers make their deposits, each at a pace of their own.
async fn deposit(client: Client) {
    let customer = async |name| {
        for number in 0..15 {
            assert_eq!(client.post("/", format!("{name}-{number}")).await.status, 200);
        }
    };
    tokio::join!(customer("ada"), customer("bo"));
    assert_eq!(client.get("/").await.text, "30", "a deposit is lost");
}

#[test]
fn the_bug_is_found() {
    if has_postgres() {
        is_found("a deposit is lost", |world| {
            world.postgres().apps(3, || bank(READ)).client(deposit)
        });
    }
}

#[test]
fn the_twin_that_locks_the_row_passes() {
    if has_postgres() {
        let twin = || bank("SELECT cents FROM account FOR UPDATE");
        passes(|world| world.postgres().apps(3, twin).client(deposit));
    }
}
