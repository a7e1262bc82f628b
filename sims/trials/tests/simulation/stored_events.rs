//! Stored events and projections of an application whose processes are killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::App;
use umbel::app::{AppBuilder, Delivery, Publish, StoredEvent};
use umbel::database::Migration;
use umbel::database::sqlx::{self, AnyConnection};
use umbel::durable::{self, Page, Turn};
use umbel::http::Problem;
use umbel::modules::Failure;
use umbel_sims::{Fault, Faults, Host, Plan, World, check, sometimes};

const TABLES: &[Migration] = &[Migration::new(
    1,
    "shop",
    "CREATE TABLE sale (id TEXT PRIMARY KEY); CREATE TABLE step (name TEXT)",
)];

/// The rows that each order causes: one by each handler, and one by the projection.
const STEPS: usize = 3;

#[derive(Clone, Copy, PartialEq)]
enum Case {
    Kills,
    DrawnFaults,
    FailingProjection,
}

#[derive(Serialize, Deserialize)]
struct Placed(String);

impl StoredEvent for Placed {
    const TOPIC: &str = "placed";
}

#[derive(Serialize, Deserialize)]
struct Paid(String);

impl StoredEvent for Paid {
    const TOPIC: &str = "paid";
}

#[derive(Default, Serialize, Deserialize)]
struct Payment;

#[umbel::actor(durable)]
impl Payment {
    pub fn pay(&mut self, turn: &mut Turn<Self>) {
        turn.record(&());
        turn.publish(Paid(turn.key().to_owned()));
    }
}

async fn step(connection: &mut AnyConnection, name: String) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO step VALUES ($1)").bind(name).execute(connection).await.map(drop)
}

async fn place(app: State<App>, id: String) -> Result<(), Problem> {
    let placed = app.database().transact(async |connection| {
        let insert = sqlx::query("INSERT INTO sale VALUES ($1) ON CONFLICT DO NOTHING").bind(&id);
        if insert.execute(&mut *connection).await?.rows_affected() == 1 {
            app.publish_in(connection, Placed(id)).await?;
        }
        Ok::<_, Failure>(())
    });
    Ok(placed.await?)
}

async fn bill(Placed(id): Placed, delivery: Delivery, case: Case) -> Result<(), Failure> {
    let mut is_repetition = true;
    let billed = delivery.transact(async |connection| {
        is_repetition = false;
        Ok(step(connection, format!("billed {id}")).await?)
    });
    billed.await?;
    sometimes!(
        is_repetition || case != Case::Kills,
        "a handler runs again after its SQL has committed"
    );
    delivery.app().get::<Payment>(id).pay().once(delivery.id()).await?;
    sleep(Duration::from_secs(2)).await;
    Ok(())
}

async fn ship(Paid(id): Paid, delivery: Delivery) -> Result<(), Failure> {
    delivery.transact(async |connection| Ok(step(connection, format!("shipped {id}")).await?)).await
}

/// Returns the numbers of steps, of different steps, and of waiting messages.
async fn counts(app: State<App>) -> Result<String, Problem> {
    let sql = "SELECT count(*) || ' ' || count(DISTINCT name) || ' ' || (SELECT count(*) FROM umbel_mail) FROM step";
    sqlx::query_scalar(sql).fetch_one(app.database().pool()).await.map_err(Problem::internal)
}

fn shop(case: Case) -> AppBuilder {
    let calls = Arc::new(AtomicU32::new(0));
    let report = async move |connection: &mut AnyConnection, page: &Page| {
        if case == Case::FailingProjection && calls.fetch_add(1, Ordering::Relaxed) < 9 {
            return Err(durable::Failure::new("not yet"));
        }
        for event in &page.events {
            step(connection, format!("reported {}", event.key)).await?;
        }
        Ok(())
    };
    App::builder("shop")
        .migrations(TABLES)
        .durable::<Payment>()
        .on_stored_event(move |placed, delivery| bill(placed, delivery, case))
        .on_stored_event(ship)
        .projection::<Payment>("report", report)
        .routes(Router::new().route("/", post(place).get(counts)))
}

async fn customer(host: Host, machines: usize) -> reqwest::Result<()> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(Duration::from_secs(2))
        .build()?;
    let send = async |request: reqwest::RequestBuilder| {
        sleep(Duration::from_millis(300)).await;
        request.send().await?.error_for_status()?.text().await
    };
    let mut orders = 0;
    for machine in (0..machines).cycle() {
        if send(client.post(format!("http://n{machine}:8080")).body(orders.to_string()))
            .await
            .is_ok()
        {
            orders += 1;
            if host.faults_are_over() {
                break;
            }
        }
    }
    let expected = format!("{0} {0} 0", STEPS * orders);
    loop {
        let Ok(counts) = send(client.get("http://n0:8080")).await else { continue };
        let mut numbers = counts.split(' ');
        assert_eq!(numbers.next(), numbers.next(), "no step happens twice");
        if counts == expected {
            return Ok(());
        }
    }
}

fn replicas(world: World, case: Case) -> World {
    world.apps(2, move || shop(case)).workload(|host, _| customer(host, 2))
}

#[test]
fn after_kills_of_both_replicas_each_step_has_happened_once() {
    let kill = |node| Fault::Kill { node, down_ms: 1_000 };
    check(|world| {
        replicas(world, Case::Kills)
            .plan(Plan::new().at(6_000, kill(0)).at(8_000, kill(1)))
            .seeds(umbel_testkit::size(1, 2))
    });
}

#[test]
fn under_drawn_faults_each_step_happens_once() {
    check(|world| replicas(world, Case::DrawnFaults).seeds(umbel_testkit::size(1, 3)));
}

#[test]
fn a_projection_that_is_stalled_goes_on_when_its_function_succeeds() {
    check(|world| {
        world
            .apps(1, || shop(Case::FailingProjection))
            .workload(|host, _| customer(host, 1))
            .faults(Faults::none())
            .seeds(1)
    });
}
