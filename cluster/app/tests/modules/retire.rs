//! Tests of old instances with long-running requests.

use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::StatusCode;
use axum::routing::get;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use umbel_app::modules::{
    Dependents, HttpConfig, Module, ModuleContext, Runtime, RuntimeOptions, UnloadError,
};

use crate::support::{BareRuntime, Log, TestModule};

const SOON: Duration = Duration::from_secs(60);
/// A deadline that no test waits for.
const HOUR: Duration = Duration::from_secs(3600);

/// A module with two endless responses, of which `/watchful` ends when its instance retires.
struct Streams;

impl Module for Streams {
    fn name(&self) -> &str {
        "streams"
    }

    fn routes(&self, context: &ModuleContext) -> Router {
        let generation = context.generation();
        let ticks = move || {
            stream::unfold((), move |()| async move {
                tokio::time::sleep(Duration::from_millis(5)).await;
                Some((Ok::<_, std::io::Error>(format!("{generation}\n")), ()))
            })
        };
        let context = context.clone();
        Router::new().route("/endless", get(async move || Body::from_stream(ticks()))).route(
            "/watchful",
            get(async move || {
                let retiring = async move { context.retiring().await };
                Body::from_stream(ticks().take_until(Box::pin(retiring)))
            }),
        )
    }
}

fn streams(drain: Duration) -> BareRuntime {
    let options = RuntimeOptions { drain, ..RuntimeOptions::default() };
    BareRuntime::new("shop")
        .module(|| Streams)
        .options(options)
        .http(HttpConfig::new("127.0.0.1:0"))
}

async fn open(runtime: &Runtime, path: &str) -> reqwest::Response {
    let url = format!("http://{}/streams/{path}", runtime.http_addresses()[0]);
    let mut answer = reqwest::get(url).await.unwrap();
    assert!(answer.chunk().await.unwrap().is_some());
    answer
}

/// Reads a response to its end. Returns `false` if it was cut off.
async fn ended(mut answer: reqwest::Response) -> bool {
    let reading = async {
        loop {
            match answer.chunk().await {
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    };
    timeout(SOON, reading).await.expect("the response ends")
}

#[tokio::test]
async fn a_reload_returns_while_a_stream_of_the_old_instance_is_open() {
    let runtime = streams(HOUR).start().await.unwrap();
    let mut old = open(&runtime, "endless").await;
    for _ in 0..3 {
        timeout(SOON, runtime.reload("streams")).await.expect("the reload does not wait").unwrap();
    }
    assert!(old.chunk().await.unwrap().is_some(), "the old stream is still open");
    let mut new = open(&runtime, "endless").await;
    assert_eq!(new.chunk().await.unwrap().unwrap(), "4\n");
}

#[tokio::test]
async fn a_stream_of_an_old_instance_is_cut_off_at_its_deadline() {
    let runtime = streams(Duration::from_millis(100)).start().await.unwrap();
    let old = open(&runtime, "endless").await;
    runtime.reload("streams").await.unwrap();
    assert!(!ended(old).await, "the client gets an error");
    let last = open(&runtime, "endless").await;
    runtime.unload("streams", Dependents::Refuse).await.unwrap();
    assert!(!ended(last).await);
}

#[tokio::test]
async fn a_handler_can_end_its_stream_when_its_instance_retires() {
    let runtime = streams(HOUR).start().await.unwrap();
    let first = open(&runtime, "watchful").await;
    runtime.reload("streams").await.unwrap();
    assert!(ended(first).await);
    let second = open(&runtime, "watchful").await;
    let (is_clean, was_ended) = tokio::join!(timeout(SOON, runtime.shutdown(HOUR)), ended(second));
    assert_eq!((is_clean, was_ended), (Ok(true), true));
}

/// Starts to unload the module `streams`, and returns when it has stopped accepting requests.
async fn begin_unload(runtime: &Runtime) -> JoinHandle<Result<Vec<String>, UnloadError>> {
    let unloading = runtime.clone();
    let unload = async move { unloading.unload("streams", Dependents::Refuse).await };
    let unload = tokio::spawn(unload);
    let url = format!("http://{}/streams/none", runtime.http_addresses()[0]);
    while reqwest::get(&url).await.unwrap().status() != StatusCode::SERVICE_UNAVAILABLE {}
    unload
}

#[tokio::test]
async fn other_modules_can_be_changed_while_an_unloaded_one_finishes_its_work() {
    let log = Log::default();
    let catalog = move || TestModule::new("catalog", &[], &log);
    let runtime = streams(HOUR).module(catalog).start().await.unwrap();
    let stream = open(&runtime, "endless").await;
    let unload = begin_unload(&runtime).await;
    let changes = async {
        runtime.reload("catalog").await.unwrap();
        runtime.unload("catalog", Dependents::Refuse).await.unwrap();
        runtime.load_known("catalog").await.unwrap();
    };
    timeout(SOON, changes).await.expect("no change waits");
    let mut load = pin!(runtime.load_known("streams"));
    assert!(load.as_mut().now_or_never().is_none(), "it waits until the module is unloaded");
    assert!(!unload.is_finished());
    drop(stream);
    load.await.unwrap();
    assert_eq!(unload.await.unwrap().unwrap(), ["streams"]);
}

#[tokio::test]
async fn a_shutdown_does_not_wait_for_an_unload() {
    let runtime = streams(HOUR).start().await.unwrap();
    let stream = open(&runtime, "endless").await;
    let unload = begin_unload(&runtime).await;
    let shutdown = runtime.shutdown(Duration::from_millis(100));
    let is_clean = timeout(SOON, shutdown).await;
    assert_eq!(is_clean, Ok(false));
    assert!(!ended(stream).await, "the client gets an error");
    assert!(matches!(unload.await.unwrap(), Err(UnloadError::Stopped)));
}
