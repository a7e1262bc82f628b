//! Whole applications in a world.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::http::Problem;
use umbel_sims::{Host, Operation, Plan, check};

use crate::programs::{databases, passes};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Counter {
    count: u64,
}

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

async fn add(app: State<App>, id: String) -> Result<String, Problem> {
    Ok(app.get::<Counter>("x").add().once(id).await?.to_string())
}

fn counter() -> AppBuilder {
    App::builder("counter").durable::<Counter>().routes(Router::new().route("/", post(add)))
}

/// Counts through all machines in turn, until a request succeeds after the faults.
async fn count(host: Host) -> reqwest::Result<()> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .timeout(Duration::from_secs(5))
        .build()?;
    let mut next = 1;
    for machine in (0..3).cycle() {
        let request = client.post(format!("http://n{machine}:8080")).body(next.to_string());
        if let Ok(count) = async { request.send().await?.error_for_status()?.text().await }.await {
            assert_eq!(count, next.to_string());
            next += 1;
            if host.faults_are_over() {
                break;
            }
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    Ok(())
}

#[test]
fn applications_count_each_request_once_under_faults() {
    check(|world| {
        world.apps(3, counter).workload(|host, _| count(host)).seeds(umbel_testkit::size(1, 2))
    });
}

#[test]
fn applications_count_each_request_once_while_their_database_fails() {
    for database in databases() {
        passes(|world| {
            let world = database(world).apps(3, counter).store_faults(4);
            // Seed 0 begins on an empty database, so its start may outlast the faults.
            world.workload(|host, _| count(host)).seeds(umbel_testkit::size(2, 10))
        });
    }
}

#[test]
fn an_application_leaves_cleanly_for_its_upgrade() {
    check(|world| {
        let world = world.apps(3, counter).upgrade_apps_to(|| counter().version("2"));
        let plan = Plan::new().at(4_000, Operation::upgrade(0));
        world.plan(plan).check_operations().workload(|host, _| count(host)).seeds(1)
    });
}
