//! A cache answers only the methods that it names, and hides no denial.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::Dispatch;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;
use umbel_services::{
    Cache, CacheOptions, Call, CallError, Chain, ConfigFormat, Flow, HostOptions, Logging,
    Middleware, ServiceManager, ServiceOptions, ServicesConfig,
};

use crate::support::*;

fn configured(text: &str) -> ServiceManager {
    let config = ServicesConfig::parse(text, ConfigFormat::Toml, []).unwrap();
    ServiceManager::builder(&system()).config(config).build()
}

pub(crate) async fn log_of(work: impl Future<Output = ()>) -> String {
    // With a single subscriber, the thread of another test could disable an event for all threads.
    let _second = Dispatch::new(NoSubscriber::new());
    let file = tempfile::NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_writer(file.reopen().unwrap());
    work.with_subscriber(log.finish()).await;
    std::fs::read_to_string(file).unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_method_runs_for_each_call_unless_the_cache_names_it() {
    for key in ["default.middleware", "services.desk.host.middleware"] {
        for (methods, executed) in [("", 3), ("methods = ['price']", 3), ("methods = ['echo']", 1)]
        {
            let services = configured(&format!("{key} = [{{ cache = {{ {methods} }} }}]"));
            let (host, book) = desk(HostOptions::default());
            services.start(host).await.unwrap();
            for _ in 0..3 {
                services.call("desk", Echo("x".into())).await.unwrap();
            }
            assert_eq!(book.executed(), executed, "{key}: {methods}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cache_without_methods_is_reported_at_the_start() {
    let log = log_of(async { drop(Chain::new().cache(Cache::new(CacheOptions::default()))) }).await;
    assert!(log.contains("`Cache::methods`"), "{log}");
    let text = "default.middleware = [{ cache = {} }]
        services.desk.middleware = [{ cache = { methods = ['echo'] } }]
        services.desk.host.middleware = [{ cache = {} }]";
    let log = log_of(async { drop(configured(text).service("other")) }).await;
    assert_eq!(log.matches("keeps no answers").count(), 2, "{log}");
    assert!(
        log.contains("`default.middleware`") && log.contains("`services.desk.host.middleware`"),
        "{log}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_named_method_that_is_not_idempotent_runs_and_is_reported_once() {
    let services = configured("default.middleware = [{ cache = { methods = ['work'] } }]");
    let (host, book) = desk(HostOptions::default());
    services.start(host).await.unwrap();
    let log = log_of(async {
        for _ in 0..3 {
            services.call("desk", Work(1)).await.unwrap();
        }
    });
    assert_eq!(log.await.matches("not idempotent").count(), 1);
    assert_eq!(book.executed(), 3);
}

/// Sets the header `user` to the current user, and denies a call without one.
#[derive(Clone)]
struct Login(Arc<Mutex<Option<&'static str>>>);

impl Login {
    fn of(user: &'static str) -> Self {
        Self(Arc::new(Mutex::new(Some(user))))
    }
}

impl Middleware for Login {
    async fn before(&self, call: &mut Call) -> Result<Flow, CallError> {
        let user = self.0.lock().ok_or_else(denial)?;
        call.context.headers.insert("user".into(), user.into());
        Ok(Flow::Continue)
    }
}

fn denial() -> CallError {
    CallError::Rejected { by: "login".into(), why: "it has ended".into(), again_after: None }
}

fn cache() -> Chain {
    Chain::new().cache(Cache::new(CacheOptions::default()).methods(["echo"]))
}

fn calling_through(middleware: Chain) -> ServiceManager {
    let options = ServiceOptions { middleware, retries: 0, ..ServiceOptions::default() };
    ServiceManager::builder(&system()).default_options(options).build()
}

#[tokio::test(start_paused = true)]
async fn a_cache_before_a_login_keeps_users_apart_and_hides_no_denial() {
    for is_at_host in [false, true] {
        let login = Login::of("ada");
        let chain = cache().with(login.clone());
        let (at_caller, middleware) =
            if is_at_host { (Chain::new(), chain) } else { (chain, Chain::new()) };
        let services = calling_through(at_caller);
        let (host, book) = desk(HostOptions { middleware, ..HostOptions::default() });
        services.start(host).await.unwrap();
        for user in ["ada", "ada", "bob", "bob"] {
            *login.0.lock() = Some(user);
            services.call("desk", Echo("x".into())).await.unwrap();
        }
        assert_eq!(book.executed(), 2, "once for each user");
        *login.0.lock() = None;
        assert_eq!(services.call("desk", Echo("x".into())).await, Err(denial()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_callers_cache_hides_no_denial_of_the_host() {
    let (services, login) = (calling_through(cache()), Login::of("ada"));
    let (host, _) = desk(HostOptions::default());
    let guarded = services.start(host.middleware(&Chain::new().with(login.clone()))).await;
    let echo = async || services.call("desk", Echo("x".into())).await;
    echo().await.unwrap();
    *login.0.lock() = None;
    assert_eq!(echo().await, Err(denial()));
    guarded.unwrap().unwrap().stop(Duration::ZERO).await;
    assert!(matches!(echo().await, Err(CallError::NotFound { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_callers_cache_answers_until_the_service_gets_a_check() {
    let services = calling_through(cache());
    let (host, book) = desk(HostOptions::default());
    let logged = host.clone().middleware(&Chain::new().with(Logging::new()));
    let open = services.start(logged).await.unwrap().unwrap();
    for _ in 0..2 {
        services.call("desk", Echo("x".into())).await.unwrap();
    }
    assert_eq!(book.executed(), 1);

    let check = Chain::new().with(Login(Arc::default()));
    services.start(host.instance("2").middleware(&check)).await.unwrap();
    open.stop(Duration::ZERO).await;
    assert_eq!(services.call("desk", Echo("x".into())).await, Err(denial()));
}
