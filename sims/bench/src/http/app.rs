//! The counter as an `App`, whose only setting is `DATABASE_URL`. All contenders have these routes.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use umbel::App;
use umbel::http::Problem;
use umbel::http::axum::extract::{Path, State};
use umbel::http::axum::http::HeaderMap;
use umbel::http::axum::{Router, routing::post};

/// The routes, in the form that Restate gives to the handlers of an object.
pub(super) const ADD: &str = "/Counter/{key}/add";
pub(super) const READ: &str = "/Counter/{key}/read";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Counter {
    count: u64,
    status: Status,
}

/// A part of a counter's state, because the states of real programs have enums with fields.
#[derive(Default, Serialize, Deserialize)]
pub(crate) enum Status {
    #[default]
    Unused,
    Counting {
        last_step: u64,
    },
}

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self, step: u64) -> u64 {
        self.count += step;
        self.status = Status::Counting { last_step: step };
        self.count
    }

    pub fn read(&self) -> u64 {
        self.count
    }
}

#[tokio::main]
pub(super) async fn child() -> Result<()> {
    let routes = Router::new().route(ADD, post(add)).route(READ, post(read));
    Ok(App::builder("counter").durable::<Counter>().routes(routes).run().await?)
}

async fn add(app: State<App>, key: Path<String>, headers: HeaderMap) -> Result<String, Problem> {
    let counter = app.get::<Counter>(key.0);
    let count = match id(&headers) {
        Some(id) => counter.add(1).once(id).await?,
        None => counter.add(1).await?,
    };
    Ok(count.to_string())
}

async fn read(app: State<App>, key: Path<String>) -> Result<String, Problem> {
    Ok(app.get::<Counter>(key.0).read().await?.to_string())
}

/// Returns the id of a request, if it has one.
pub(super) fn id(headers: &HeaderMap) -> Option<&str> {
    headers.get("idempotency-key").and_then(|it| it.to_str().ok())
}
