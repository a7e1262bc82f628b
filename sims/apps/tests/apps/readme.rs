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

#[test]
fn each_visit_counts_once() {
    use std::time::Duration;

    async fn send(id: u64) -> reqwest::Result<String> {
        let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
        let request = client.post(format!("http://n{}:8080", id % 3)).body(id.to_string());
        request.timeout(Duration::from_secs(1)).send().await?.error_for_status()?.text().await
    }

    umbel_sims::check(|world| {
        world.apps(3, counter).seeds(5).workload(|_, _| async {
            let mut id = 1;
            while id <= 50 {
                if let Ok(count) = send(id).await {
                    assert_eq!(count, format!("{id}\n"));
                    id += 1;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            reqwest::Result::Ok(())
        })
    });
}
