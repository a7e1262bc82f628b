//! The modules that a failure affects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use umbel_actors::supervision::{Backoff, Intensity};
use umbel_app::__private::Part;
use umbel_app::modules::{
    Failure, Module, ModuleContext, ModuleState, Registration, Runtime, RuntimeOptions,
};
use umbel_testkit::modules::fragile::fail_at;
use umbel_testkit::modules::{BareRuntime, Log};

const LONG: Duration = Duration::from_secs(300);

#[derive(Clone, Default)]
struct Failing {
    name: &'static str,
    requires: &'static [&'static str],
    is_optional: bool,
    log: Log,
    fail: Arc<Notify>,
    cannot_start: Arc<AtomicBool>,
    failed_starts: Arc<AtomicUsize>,
    tool: Option<Arc<Tool>>,
}

/// A part whose check fails while the flag is set.
struct Tool(Arc<AtomicBool>);

impl Part for Tool {
    fn name(&self) -> String {
        "tool".into()
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            if self.0.load(SeqCst) { Err(Failure::new("no service")) } else { Ok(()) }
        })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self, _: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async { Vec::new() })
    }
}

impl Module for Failing {
    fn name(&self) -> &str {
        self.name
    }

    fn requires(&self) -> &[&str] {
        self.requires
    }

    fn is_optional(&self) -> bool {
        self.is_optional
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        if let Some(tool) = self.tool.clone() {
            module.part(tool);
        }
        module.routes(
            axum::Router::new().route(&format!("/{}", self.name), axum::routing::get("up")),
        );
        let fail = self.fail.clone();
        fail_at(module.intensity(0, LONG), move || fail.clone().notified_owned());
        Ok(())
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        if self.cannot_start.load(SeqCst) {
            self.failed_starts.fetch_add(1, SeqCst);
            return Err(Failure::new("the server is away"));
        }
        self.log.add(format!("+{}", self.name));
        Ok(())
    }

    async fn on_shutdown(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.log.add(format!("-{}", self.name));
        Ok(())
    }
}

fn module(name: &'static str, requires: &'static [&'static str], log: &Log) -> Failing {
    Failing { name, requires, log: log.clone(), ..Failing::default() }
}

/// Starts a runtime that tolerates one restart.
async fn start(modules: &[Failing]) -> Runtime {
    let module_intensity = Intensity { restarts: 1, period: LONG };
    let options = RuntimeOptions { module_intensity, ..RuntimeOptions::default() };
    shop(modules).options(options).start().await.unwrap()
}

fn shop(modules: &[Failing]) -> BareRuntime {
    modules.iter().cloned().fold(BareRuntime::new("shop"), |all, it| all.module(move || it.clone()))
}

#[tokio::test(start_paused = true)]
async fn a_failure_restarts_only_the_dependents_in_order_and_counts_once() {
    let log = Log::default();
    let modules = [
        module("a", &[], &log),
        module("other", &[], &log),
        module("b", &["a", "other"], &log),
        module("c", &["a", "b"], &log),
    ];
    let runtime = start(&modules).await;
    log.take();
    modules[0].fail.notify_one();
    sleep(LONG).await;
    assert_eq!(log.take(), ["-a", "-c", "-b", "+a", "+b", "+c"]);
    assert!(runtime.modules().iter().all(|it| it.state == ModuleState::Running));
}

#[tokio::test(start_paused = true)]
async fn an_optional_module_may_stay_down_at_the_start_and_later() {
    let log = Log::default();
    let reports = Failing { is_optional: true, ..module("reports", &[], &log) };
    reports.cannot_start.store(true, SeqCst);
    let _runtime = start(&[reports.clone(), module("orders", &[], &log)]).await;
    for before in ["+orders", "-reports"] {
        sleep(LONG).await;
        assert_eq!(log.take(), [before]);
        reports.cannot_start.store(false, SeqCst);
        sleep(LONG).await;
        assert_eq!(log.take(), ["+reports"]);
        reports.cannot_start.store(true, SeqCst);
        reports.fail.notify_one();
    }
}

#[tokio::test(start_paused = true)]
async fn an_optional_module_pauses_between_its_restarts_even_without_a_backoff() {
    let reports = Failing { is_optional: true, ..module("reports", &[], &Log::default()) };
    let options = RuntimeOptions { module_backoff: Backoff::none(), ..RuntimeOptions::default() };
    let made = reports.clone();
    let builder = BareRuntime::new("shop").options(options).module(move || made.clone());
    let _runtime = builder.start().await.unwrap();
    reports.cannot_start.store(true, SeqCst);
    reports.fail.notify_one();
    // The paused clock stands still during this loop.
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
    assert!(reports.failed_starts.load(SeqCst) < 3);
}

#[tokio::test(start_paused = true)]
async fn an_optional_module_whose_check_fails_is_tried_again_unless_a_necessary_one_requires_it() {
    let (log, is_missing) = (Log::default(), Arc::new(AtomicBool::new(true)));
    let tool = Some(Arc::new(Tool(is_missing.clone())));
    let mut modules = [
        Failing { is_optional: true, tool, ..module("agent", &[], &log) },
        module("chat", &["agent"], &log),
    ];
    let why = shop(&modules).start().await.unwrap_err();
    assert!(why.to_string().contains("no service"), "{why}");
    log.take();
    modules[1].is_optional = true;
    let runtime = start(&modules).await;
    assert_eq!(log.take(), ["+agent", "+chat", "-chat", "-agent"]);
    sleep(LONG).await;
    is_missing.store(false, SeqCst);
    sleep(LONG).await;
    assert!(runtime.modules().iter().all(|it| it.state == ModuleState::Running));
}

#[tokio::test]
async fn the_routes_of_optional_modules_that_are_down_at_the_start_answer_503() {
    let a = Failing { is_optional: true, ..module("a", &[], &Log::default()) };
    a.cannot_start.store(true, SeqCst);
    let modules = [a.clone(), Failing { name: "b", ..a.clone() }, module("c", &[], &a.log)];
    let config = umbel_app::modules::HttpConfig::new("127.0.0.1:0");
    let runtime = shop(&modules).http(config).start().await.unwrap();
    let address = runtime.http_addresses()[0];
    let get = async |path| reqwest::get(format!("http://{address}/{path}")).await.unwrap().status();
    let checks = async {
        for (path, status) in [("a", 503), ("b", 503), ("c", 200), ("d", 404)] {
            assert_eq!(get(path).await, status, "{path}");
        }
        a.cannot_start.store(false, SeqCst);
        while get("a").await == 503 {}
        assert_eq!(get("a").await, 200);
    };
    tokio::time::timeout(LONG, checks).await.unwrap();
}
