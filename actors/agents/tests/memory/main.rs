//! The tests of notes and sessions in a database.

mod embedders;
mod grants;
mod notes;
#[cfg(unix)]
mod outages;
mod pgvector;
mod qdrant;
mod sessions;
mod stores;
mod suite;
mod words;

use umbel_database::Database;
use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_testkit::agents::{Place, needed};

async fn sqlite(place: &Place) -> Database {
    Database::open(&place.database_url()).await.unwrap()
}

/// Runs a test with the URL of a new database on the server at `TEST_POSTGRES_URL`.
async fn on_postgres(name: &str, test: impl AsyncFnOnce(&str)) {
    on_server("TEST_POSTGRES_URL", name, test).await;
}

async fn on_server(variable: &str, name: &str, test: impl AsyncFnOnce(&str)) {
    let Some(url) = needed(variable) else { return };
    let name = format!("umbel_agents_{name}_{}", std::process::id());
    let administer = async |sql: String| {
        Database::open(&url).await.unwrap().pool().execute(AssertSqlSafe(sql)).await.unwrap();
    };
    administer(format!("CREATE DATABASE {name}")).await;
    let mut own = url::Url::parse(&url).unwrap();
    own.set_path(&name);
    test(own.as_str()).await;
    administer(format!("DROP DATABASE {name} WITH (FORCE)")).await;
}
