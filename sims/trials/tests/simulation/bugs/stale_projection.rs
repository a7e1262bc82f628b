//! A box office that reads the number of sold tickets from a projection, which is a moment behind.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::Migration;
use umbel::database::sqlx::{self, AnyConnection};
use umbel::durable::{Failure, Page, Turn};
use umbel::http::Problem;
use umbel_sims::Client;

use super::{is_found, passes};

const SEATS: i64 = 2;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Customer {
    shows: Vec<String>,
}

#[umbel::actor(durable, event = String)]
impl Customer {
    pub fn buy(&mut self, show: String, turn: &mut Turn<Self>) {
        turn.record(&show);
        self.shows.push(show);
    }
}

async fn tickets(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    for event in &page.events {
        let insert = sqlx::query("INSERT INTO ticket VALUES ($1)").bind(event.decode::<String>()?);
        insert.execute(&mut *connection).await?;
    }
    Ok(())
}

fn box_office(has_bug: bool) -> AppBuilder {
    let buy = move |app: State<App>, Path(show): Path<String>, customer: String| async move {
        if !has_bug {
            app.caught_up("tickets").await?;
        }
        let sold = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM ticket WHERE name = $1");
        if sold.bind(&show).fetch_one(app.database().pool()).await? >= SEATS {
            return Ok(StatusCode::CONFLICT);
        }
        app.get::<Customer>(customer).buy(show.clone()).once(show).await?;
        Ok::<_, Problem>(StatusCode::OK)
    };
    App::builder("tickets")
        .migrations(&[Migration::new(1, "tickets", "CREATE TABLE ticket (name TEXT NOT NULL)")])
        .durable::<Customer>()
        .projection::<Customer>("tickets", tickets)
        .routes(Router::new().route("/{show}", post(buy)))
}

/// Lets three customers ask for each show, one after the other.
async fn queue(client: Client) {
    for show in 0..10 {
        let mut sold = 0;
        for customer in ["ada", "bo", "cy"] {
            sold += i64::from(client.post(format!("/{show}"), customer).await.status == 200);
        }
        assert!(sold <= SEATS, "a show is oversold");
    }
}

#[test]
fn the_bug_is_found() {
    is_found("a show is oversold", |world| world.apps(3, || box_office(true)).client(queue));
}

#[test]
fn the_twin_that_waits_for_the_projection_passes() {
    passes(|world| world.apps(3, || box_office(false)).client(queue));
}
