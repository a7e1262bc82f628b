//! The program of the README, and its test.

use umbel::app::{AppBuilder, AppError};
use umbel::http::axum::{Router, extract::State, routing::post};
use umbel::{App, http::Problem, tokio};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Counter {
    count: u64,
}

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self, step: u64) -> u64 {
        self.count += step;
        self.count
    }
}

async fn visit(app: State<App>, id: String) -> Result<String, Problem> {
    let count = app.get::<Counter>("visits").add(1).once(id).await?;
    Ok(format!("{count}\n"))
}

fn counter() -> AppBuilder {
    App::builder("counter").durable::<Counter>().routes(Router::new().route("/", post(visit)))
}

#[tokio::main]
async fn main() -> Result<(), AppError> {
    counter().run().await
}

#[cfg(test)]
#[umbel_sims::simulation(apps(3, counter), seeds(5))]
async fn each_visit_counts_once(client: umbel_sims::Client) {
    for id in 1..=50 {
        assert_eq!(client.post("/", id).await.text, format!("{id}\n"));
    }
}
