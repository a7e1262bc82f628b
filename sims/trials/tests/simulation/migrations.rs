//! The database on which an application begins.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::{Migration, sqlx};
use umbel::http::Problem;
use umbel_sims::{Client, World, search, sometimes};

use crate::programs::{calm, databases, finds, has_postgres, passes};

const VISITS: Migration = Migration::new(1, "visits", "CREATE TABLE visit (id INTEGER)");

/// Returns an application that counts its visits in a table.
fn guestbook() -> AppBuilder {
    let visit = |app: State<App>| async move {
        sqlx::query("INSERT INTO visit VALUES (1)").execute(app.database().pool()).await?;
        let visits = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM visit");
        Ok::<_, Problem>(visits.fetch_one(app.database().pool()).await?.to_string())
    };
    App::builder("guestbook").migrations(&[VISITS]).routes(Router::new().route("/", post(visit)))
}

/// Returns whether the table is there before any application has started.
async fn has_table(host: &umbel_sims::Host) -> bool {
    let file = format!("sqlite:{}/guestbook.db", host.shared_directory().display());
    let has_server = tokio::net::lookup_host("postgres:5432").await.is_ok();
    let url = if has_server { World::POSTGRES_URL } else { &file };
    let database = umbel::database::Database::open(url).await.unwrap();
    sqlx::query("SELECT id FROM visit").execute(database.pool()).await.is_ok()
}

#[test]
fn most_runs_begin_on_their_own_copy_of_a_migrated_database_and_some_on_an_empty_one() {
    for database in databases() {
        search(|world| {
            // This names the migrations. The program below looks at the database before it starts.
            let world = database(calm(world)).seeds(8).apps(0, guestbook);
            let world = world.nodes(1, |host| async move {
                let is_migrated = has_table(&host).await;
                sometimes!(is_migrated, "migrated");
                sometimes!(!is_migrated, "empty");
                Ok::<_, umbel::app::AppError>(host.app(guestbook()).await?.node().clone())
            });
            world.client(|client: Client| async move {
                client.host().wait_for_end_of_faults().await;
                assert_eq!(client.post("/", "").await.text, "1");
            })
        });
    }
}

#[test]
fn a_migration_that_fails_is_reported_by_the_run() {
    let broken =
        || App::builder("broken").migrations(&[Migration::new(1, "typo", "CREATE TABEL a")]);
    let report = finds(|world| calm(world).apps(1, broken));
    assert!(report.contains("did not start") && report.contains("typo"), "{report}");
}

#[test]
fn a_search_does_not_put_sqlite_in_the_place_of_a_configured_postgres() {
    let world = |world| {
        let app = || guestbook().setting("database.url", "postgres://db.example/guestbook");
        calm(world).seeds(1).apps(1, app)
    };
    let report = finds(world);
    assert!(report.contains("add it by `World::postgres`"), "{report}");
    passes(world);
}

#[test]
fn a_row_of_a_migration_is_older_than_each_run() {
    const TABLE: &str = "CREATE TABLE price AS SELECT now() AS since";
    let prices = || {
        let is_valid = |app: State<App>| async move {
            let query = sqlx::query_scalar::<_, bool>("SELECT since <= now() FROM price");
            Ok::<_, Problem>(query.fetch_one(app.database().pool()).await?.to_string())
        };
        App::builder("prices")
            .migrations(&[Migration::new(1, "prices", TABLE)])
            .routes(Router::new().route("/", post(is_valid)))
    };
    if has_postgres() {
        search(|world| {
            let world = calm(world).seeds(3).postgres().apps(1, prices);
            world
                .client(|client| async move { assert_eq!(client.post("/", "").await.text, "true") })
        });
    }
}

/// Upgrades the guestbook to a version with one more migration, which works with the table before and after that.
fn upgrade(world: World, migration: &'static str) -> World {
    let next = move || {
        let migrations = [VISITS, Migration::new(2, "change", migration)];
        App::builder("guestbook")
            .migrations(&migrations)
            .routes(Router::new().route("/", post("1")))
    };
    let world =
        world.seeds(2).lasts(Duration::from_secs(3)).apps(2, guestbook).upgrade_apps_to(next);
    world.client(|client| async move {
        while !client.host().faults_are_over() {
            client.post("/", "").await;
        }
    })
}

#[test]
fn a_migration_that_breaks_the_old_version_fails_an_upgrade_although_the_client_repeats() {
    let report = finds(|world| upgrade(world, "ALTER TABLE visit RENAME TO entry"));
    assert!(
        report.contains("upgrade-serves") && report.contains("POST / got the status 500"),
        "{report}"
    );
}

#[test]
fn a_migration_that_only_adds_passes_an_upgrade() {
    search(|world| upgrade(world, "CREATE TABLE entry (id INTEGER)"));
}
