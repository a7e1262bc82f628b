//! Tests of signals that shut the system of a runtime down, as clients of its HTTP server see it.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use futures_util::FutureExt;
use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use umbel_app::modules::{Ended, HttpConfig, Module, ModuleContext};
use umbel_testkit::clock;
use umbel_testkit::modules::BareRuntime;

const SOON: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Default)]
struct Catalog {
    /// Notified when the handler of `/coffee` has started.
    coffee_started: Arc<Notify>,
}

impl Module for Catalog {
    fn name(&self) -> &str {
        "catalog"
    }

    fn routes(&self, _: &ModuleContext) -> Router {
        let coffee_started = self.coffee_started.clone();
        let slow = async move || {
            coffee_started.notify_one();
            sleep(HOUR).await;
            "300"
        };
        Router::new().route("/tea", get(async || "250")).route("/coffee", get(slow))
    }
}

fn server(shutdown_delay: Duration) -> HttpConfig {
    let mut config = HttpConfig::new("127.0.0.1:0");
    config.shutdown_delay = Some(shutdown_delay);
    config
}

#[tokio::test]
async fn a_signal_shuts_a_runtime_down_and_a_second_one_cuts_requests_off() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    // The tests may run as a background job, which ignores SIGINT until it has a handler.
    let _handler = signal(SignalKind::interrupt()).unwrap();
    requests_are_still_served_after_sigterm_but_not_after_ctrl_c().await;
    a_second_signal_cuts_off_requests_at_once().await;
}

async fn a_second_signal_cuts_off_requests_at_once() {
    let catalog = Catalog::default();
    let coffee_started = catalog.coffee_started.clone();
    let runtime = BareRuntime::new("shop").module(move || catalog.clone());
    let runtime = runtime.http(server(Duration::ZERO));
    let runtime = runtime.start().await.unwrap();
    let address = runtime.http_addresses()[0];
    let mut ended = Box::pin(runtime.system().shutdown_on_signal(HOUR));
    assert!(ended.as_mut().now_or_never().is_none(), "the first poll installs the signal handler");
    let slow = tokio::spawn(reqwest::get(format!("http://{address}/catalog/coffee")));
    coffee_started.notified().await;

    kill_process(getpid(), Signal::TERM).unwrap();
    let second = async {
        // The port is closed when the first signal has been handled.
        while reqwest::get(format!("http://{address}/readyz")).await.is_ok() {}
        kill_process(getpid(), Signal::TERM).unwrap();
    };
    let (ended, ()) = tokio::join!(timeout(SOON, ended), second);
    assert!(ended.expect("the shutdown does not wait for the request").unwrap().signal.is_some());
    assert_eq!(timeout(SOON, runtime.ended()).await, Ok(Ended::ShutDown));
    assert!(slow.await.unwrap().is_err(), "the request is cut off");
}

async fn requests_are_still_served_after_sigterm_but_not_after_ctrl_c() {
    let delay = HOUR / 4;
    for (signal, is_served) in [(Signal::TERM, true), (Signal::INT, false)] {
        let runtime = BareRuntime::new("shop").module(Catalog::default);
        let runtime = runtime.http(server(delay));
        let runtime = runtime.start().await.unwrap();
        let address = runtime.http_addresses()[0];
        let status = async |path: &str| {
            let answer = reqwest::get(format!("http://{address}{path}")).await;
            answer.ok().map(|answer| answer.status().as_u16())
        };
        let mut ended = Box::pin(runtime.system().shutdown_on_signal(HOUR));
        assert!(
            ended.as_mut().now_or_never().is_none(),
            "the first poll installs the signal handler"
        );
        assert_eq!(status("/readyz").await, Some(200));

        kill_process(getpid(), signal).unwrap();
        let clients = async {
            // The signal may take a moment to arrive.
            while status("/readyz").await == Some(200) {}
            if is_served {
                clock::jump(delay / 2).await;
            }
            let seen = (status("/readyz").await, status("/catalog/tea").await);
            if is_served {
                clock::jump(delay / 2).await;
            }
            seen
        };
        let within = if is_served { delay + SOON } else { SOON };
        let (ended, seen) = tokio::join!(timeout(within, ended), clients);
        assert!(ended.expect("only SIGTERM delays the shutdown").unwrap().signal.is_some());
        assert_eq!(runtime.ended().await, Ended::ShutDown);
        let wanted = if is_served { (Some(503), Some(200)) } else { (None, None) };
        assert_eq!(seen, wanted, "{signal:?}");
        assert_eq!(status("/readyz").await, None, "the port is closed");
    }
}
