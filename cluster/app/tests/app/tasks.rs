//! Applications whose background tasks keep failing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use umbel::http::axum::{Router, routing::get};
use umbel::modules::{Failure, RuntimeOptions};
use umbel::{App, Backoff};

use crate::fixture::{self, PATIENCE, stop};

/// Returns options with which one counted failure ends the application.
fn without_restarts() -> RuntimeOptions {
    let mut options = RuntimeOptions {
        startup: PATIENCE,
        shutdown: PATIENCE,
        health: PATIENCE,
        drain: PATIENCE,
        module_backoff: Backoff::constant(Duration::from_millis(100)),
        ..RuntimeOptions::default()
    };
    options.intensity.restarts = 0;
    options.module_intensity.restarts = 0;
    options
}

async fn status(app: &App, path: &str) -> u16 {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let request = client.get(format!("http://{}{path}", app.http_addresses()[0]));
    request.timeout(PATIENCE).send().await.unwrap().status().as_u16()
}

#[tokio::test]
async fn while_a_task_fails_the_routes_answer_and_the_node_is_ready() {
    let folder = tempfile::tempdir().unwrap();
    let (counter, mut attempts) = watch::channel(0_u32);
    let app = fixture::app("shop", folder.path(), "").routes(Router::new().route("/", get("open")));
    let app = app.task("rates", move |_| {
        counter.send_modify(|it| *it += 1);
        async { Err(Failure::new("connection refused")) }
    });
    let app = app.runtime_options(without_restarts()).start().await.unwrap();
    for _ in 0..5 {
        timeout(PATIENCE, attempts.changed()).await.unwrap().unwrap();
        assert_eq!((status(&app, "/").await, status(&app, "/readyz").await), (200, 200));
    }
    stop(&app).await;
}

#[tokio::test]
async fn an_attempt_of_a_task_that_fails_during_the_shutdown_is_no_loss() {
    let (folder, has_begun) = (tempfile::tempdir().unwrap(), Arc::new(Notify::new()));
    let begins = has_begun.clone();
    let app = fixture::app("site", folder.path(), "app.mode = 'production'").task(
        "rates",
        move |context| {
            begins.notify_one();
            async move {
                context.retiring().await;
                Err(Failure::new("the partner has timed out"))
            }
        },
    );
    let app = app.start().await.unwrap();
    has_begun.notified().await;
    stop(&app).await;
}
