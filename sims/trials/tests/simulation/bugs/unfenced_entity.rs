//! An entity that keeps its state in a row, and writes that without its epoch. A former holder's write can then come last.

use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Json, Router};
use umbel::App;
use umbel::app::{AppBuilder, Register};
use umbel::database::{Database, Migration, sqlx};
use umbel::http::Problem;
use umbel::ownership::entities::EntityError;
use umbel::ownership::{EntityContext, EntityOptions};
use umbel_sims::Client;

use super::{is_found, passes};
use crate::programs::has_postgres;

const TABLE: &str =
    "CREATE TABLE cart (id TEXT PRIMARY KEY, items TEXT NOT NULL, epoch BIGINT NOT NULL)";
const LOAD: &str = "INSERT INTO cart VALUES ($1, '', $2)
    ON CONFLICT (id) DO UPDATE SET epoch = $2 WHERE cart.epoch <= $2 RETURNING items";

/// The statements differ in their last condition. The first one's always holds.
const UNFENCED: &str = "UPDATE cart SET items = $3 WHERE id = $1 AND $2 >= 0 RETURNING items";
const FENCED: &str = "UPDATE cart SET items = $3 WHERE id = $1 AND epoch = $2 RETURNING items";

const CARTS: usize = 3;
const ITEMS: usize = 10;

struct Storage {
    database: Database,
    save: &'static str,
}

struct Cart {
    items: String,
}

#[umbel::actor(entity(key = String, resources = Storage))]
impl Cart {
    async fn start(context: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        let load = sqlx::query_scalar(LOAD).bind(context.key()).bind(context.epoch() as i64);
        Ok(Self { items: load.fetch_one(context.resources().database.pool()).await? })
    }

    pub async fn add(
        &mut self,
        item: String,
        context: &mut EntityContext<'_, Self>,
    ) -> Result<(), String> {
        let is_new = !self.items.split_whitespace().any(|it| it == item);
        let items = if is_new { format!("{} {item}", self.items) } else { self.items.clone() };
        let Storage { database, save } = context.resources();
        let save = sqlx::query_scalar(*save).bind(context.key()).bind(context.epoch() as i64);
        let saved = save.bind(items).fetch_one(database.pool()).await;
        self.items = saved.inspect_err(|_| context.stop()).map_err(|why| why.to_string())?;
        Ok(())
    }
}

fn shop(save: &'static str) -> AppBuilder {
    let add = |app: State<App>, Path(cart): Path<String>, item: String| async move {
        let carts = app.entities::<Cart>("carts").await.map_err(Problem::internal)?;
        CartRef::entity(&carts, cart).add(item).await.map_err(Problem::internal)
    };
    let count = |app: State<App>, Path(cart): Path<String>| async move {
        let items =
            sqlx::query_scalar::<_, String>("SELECT items FROM cart WHERE id = $1").bind(cart);
        Ok::<_, Problem>(Json(
            items.fetch_one(app.database().pool()).await?.split_whitespace().count(),
        ))
    };
    let app = App::builder("shop").migrations(&[Migration::new(1, "carts", TABLE)]);
    app.routes(Router::new().route("/{cart}", post(add).get(count))).register(move |module| {
        let database = App::of(module.context())?.database().clone();
        module.entities_with::<Cart>(
            "carts",
            EntityOptions::with_resources(Storage { database, save }),
        );
        Ok(())
    })
}

async fn fill(client: Client) {
    for item in 0..ITEMS {
        for cart in 0..CARTS {
            assert_eq!(client.post(format!("/{cart}"), item).await.status, 200);
        }
    }
    client.host().wait_for_end_of_faults().await;
    for cart in 0..CARTS {
        assert_eq!(client.get(format!("/{cart}")).await.json::<usize>(), ITEMS, "an item is lost");
    }
}

#[test]
fn the_bug_is_found_on_sqlite() {
    is_found("an item is lost", |world| world.apps(3, || shop(UNFENCED)).client(fill));
}

#[test]
fn the_bug_is_found_on_postgres() {
    if has_postgres() {
        is_found("an item is lost", |world| {
            world.postgres().apps(3, || shop(UNFENCED)).client(fill)
        });
    }
}

#[test]
fn the_twin_with_an_epoch_passes_on_sqlite() {
    passes(|world| world.apps(3, || shop(FENCED)).client(fill));
}

#[test]
fn the_twin_with_an_epoch_passes_on_postgres() {
    if has_postgres() {
        passes(|world| world.postgres().apps(3, || shop(FENCED)).client(fill));
    }
}
