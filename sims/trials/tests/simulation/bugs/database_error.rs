//! A form that takes each error of its insert for a duplicate, and thanks the sender.

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::{Migration, sqlx};
use umbel::http::Problem;
use umbel_sims::Client;

use super::{is_found, passes};

fn newsletter(has_bug: bool) -> AppBuilder {
    let subscribe = move |app: State<App>, address: String| async move {
        let insert = sqlx::query("INSERT INTO reader VALUES ($1)").bind(address);
        match insert.execute(app.database().pool()).await {
            Err(_) if has_bug => Ok(()),
            Err(sqlx::Error::Database(why)) if why.is_unique_violation() => Ok(()),
            inserted => inserted.map(drop).map_err(Problem::from),
        }
    };
    let count = |app: State<App>| async move {
        let readers = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM reader");
        Ok::<_, Problem>(Json(readers.fetch_one(app.database().pool()).await?))
    };
    App::builder("newsletter")
        .migrations(&[Migration::new(
            1,
            "readers",
            "CREATE TABLE reader (address TEXT PRIMARY KEY)",
        )])
        .routes(Router::new().route("/", post(subscribe).get(count)))
}

async fn subscribe(client: Client) {
    for reader in 0..30 {
        assert_eq!(client.post("/", format!("{reader}@example.org")).await.status, 200);
    }
    assert_eq!(client.get("/").await.text, "30", "a reader is lost");
}

#[test]
fn the_bug_is_found() {
    is_found("a reader is lost", |world| world.apps(3, || newsletter(true)).client(subscribe));
}

#[test]
fn the_twin_that_ignores_only_a_duplicate_passes() {
    passes(|world| world.apps(3, || newsletter(false)).client(subscribe));
}
