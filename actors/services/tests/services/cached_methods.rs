//! A cache answers only the methods that it names.

use tracing::Dispatch;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;
use umbel_services::{
    Cache, CacheOptions, Chain, ConfigFormat, HostOptions, ServiceManager, ServicesConfig,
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
