//! Serves durable counters over HTTP, for the comparison in `restate/run.sh`. It prints its URL.
//!
//! `cargo bench -p umbel-cluster-durable --bench counter -- DATABASE_URL`

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use serde::{Deserialize, Serialize};
use umbel::System;
use umbel::durable::{Actors, Durables, Failure, SqlStore};

#[derive(Default, Serialize, Deserialize)]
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

async fn add(
    State(counters): State<Actors<Counter>>,
    Path(key): Path<String>,
) -> Result<String, StatusCode> {
    let count = counters.get(key).add().await;
    count.map(|count| count.to_string()).map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let Some(url) = std::env::args().skip(1).find(|it| it != "--bench") else {
        println!("This benchmark is a part of restate/run.sh.");
        return Ok(());
    };
    let durables = Durables::start(&System::new("counter"), SqlStore::open(&url).await?).await?;
    let router = axum::Router::new().route("/counter/{key}/add", post(add));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let router = router.with_state(durables.run::<Counter>().await?);
    println!("http://{}", listener.local_addr()?);
    Ok(axum::serve(listener, router).await?)
}
