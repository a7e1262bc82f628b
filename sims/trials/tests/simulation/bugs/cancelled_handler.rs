//! A handler that marks a payment as seen, checks it, and then books it. Its node may crash in between.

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

const TABLES: &str = "CREATE TABLE seen (id TEXT PRIMARY KEY); CREATE TABLE booking (id TEXT)";
const SEE: &str = "INSERT INTO seen VALUES ($1) ON CONFLICT DO NOTHING";
const BOOK: &str = "INSERT INTO booking VALUES ($1)";

/// Stands for a call of the payment's provider.
async fn verify() {
    tokio::time::sleep(Duration::from_millis(500)).await;
}

async fn careless(app: State<App>, id: String) -> Result<(), Problem> {
    let pool = app.database().pool();
    if sqlx::query(SEE).bind(&id).execute(pool).await?.rows_affected() == 1 {
        verify().await;
        sqlx::query(BOOK).bind(&id).execute(pool).await?;
    }
    Ok(())
}

async fn careful(app: State<App>, id: String) -> Result<(), Problem> {
    verify().await;
    let mut transaction = app.database().begin().await?;
    if sqlx::query(SEE).bind(&id).execute(&mut *transaction).await?.rows_affected() == 1 {
        sqlx::query(BOOK).bind(&id).execute(&mut *transaction).await?;
    }
    Ok(transaction.commit().await?)
}

fn webhook(has_bug: bool) -> AppBuilder {
    let count = |app: State<App>| async move {
        let bookings = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM booking");
        Ok::<_, Problem>(Json(bookings.fetch_one(app.database().pool()).await?))
    };
    let receive = if has_bug { post(careless) } else { post(careful) };
    App::builder("webhook")
        .migrations(&[Migration::new(1, "payments", TABLES)])
        .routes(Router::new().route("/", receive.get(count)))
}

async fn pay(client: Client) {
    for id in 0..30 {
        assert_eq!(client.post("/", id).await.status, 200);
    }
    assert_eq!(client.get("/").await.text, "30", "a payment is not booked once");
}

#[test]
fn the_bug_is_found() {
    is_found("not booked once", |world| world.apps(3, || webhook(true)).client(pay));
}

#[test]
fn the_twin_with_one_transaction_passes() {
    passes(|world| world.apps(3, || webhook(false)).client(pay));
}
