//! Tests of the modules' routes and of the admin API, with a real HTTP client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use umbel_app::modules::{Dependents, Failure, HttpConfig, Module, ModuleContext, Runtime};

use crate::support::{BareRuntime, Fault, Log, TestModule, short_timeouts, until};

const SOON: Duration = Duration::from_secs(5);

/// A module that returns over HTTP the number of the instance that answers.
struct Web {
    name: &'static str,
    prefix: Option<&'static str>,
    routes: fn(&ModuleContext) -> Router,
    requires: &'static [&'static str],
    is_healthy: Arc<AtomicBool>,
}

fn generation(context: &ModuleContext) -> Router {
    let generation = context.generation();
    Router::new().route(
        "/generation",
        get(async move || {
            tokio::time::sleep(Duration::from_millis(2)).await;
            generation.to_string()
        }),
    )
}

impl Web {
    fn new(name: &'static str) -> Self {
        let is_healthy = Arc::new(AtomicBool::new(true));
        Self { name, prefix: None, routes: generation, requires: &[], is_healthy }
    }
}

impl Module for Web {
    fn name(&self) -> &str {
        self.name
    }

    fn requires(&self) -> &[&str] {
        self.requires
    }

    fn prefix(&self) -> String {
        self.prefix.map_or_else(|| format!("/{}", self.name), str::to_owned)
    }

    fn routes(&self, context: &ModuleContext) -> Router {
        (self.routes)(context)
    }

    async fn health(&self, _: &ModuleContext) -> Result<(), Failure> {
        match self.is_healthy.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(Failure::new("it is overloaded")),
        }
    }
}

fn config() -> HttpConfig {
    HttpConfig::new("127.0.0.1:0").admin_at("127.0.0.1:0", "open-sesame")
}

/// A runtime with both HTTP servers, and a client.
struct Site {
    runtime: Runtime,
    modules: SocketAddr,
    admin: SocketAddr,
    client: Client,
}

impl Site {
    async fn start(builder: BareRuntime) -> Self {
        let runtime = builder.http(config()).start().await.unwrap();
        let (modules, admin) = (runtime.http_addresses()[0], runtime.admin_addresses()[0]);
        Self { runtime, modules, admin, client: Client::new() }
    }

    async fn get(&self, path: &str) -> (StatusCode, String) {
        let answer =
            self.client.get(format!("http://{}{path}", self.modules)).send().await.unwrap();
        (answer.status(), answer.text().await.unwrap())
    }

    async fn admin(&self, method: Method, path: &str) -> (StatusCode, Value) {
        let request = self.client.request(method, format!("http://{}{path}", self.admin));
        let answer = request.bearer_auth("open-sesame").send().await.unwrap();
        (answer.status(), answer.json().await.unwrap())
    }
}

#[tokio::test]
async fn routes_appear_and_disappear_with_their_module() {
    let site = Site::start(BareRuntime::new("shop").module(|| Web::new("catalog"))).await;
    assert_eq!(site.get("/catalog/generation").await, (StatusCode::OK, "1".to_owned()));
    assert_eq!(site.get("/ordering/generation").await.0, StatusCode::NOT_FOUND);
    site.runtime.load(|| Web::new("ordering")).await.unwrap();
    assert_eq!(site.get("/ordering/generation").await.0, StatusCode::OK);
    site.runtime.reload("ordering").await.unwrap();
    assert_eq!(site.get("/ordering/generation").await, (StatusCode::OK, "2".to_owned()));
    site.runtime.unload("ordering", Dependents::Refuse).await.unwrap();
    assert_eq!(site.get("/ordering/generation").await.0, StatusCode::SERVICE_UNAVAILABLE);
    site.runtime.load_known("ordering").await.unwrap();
    assert_eq!(site.get("/ordering/generation").await.0, StatusCode::OK);
    assert_eq!(site.get("/catalog/generation").await.0, StatusCode::OK);
    site.runtime.shutdown(SOON).await;
    let error = site.client.get(format!("http://{}/catalog", site.modules)).send().await;
    assert!(error.unwrap_err().is_connect());
}

#[tokio::test]
async fn a_module_whose_routes_cannot_be_mounted_is_not_loaded() {
    let site = Site::start(BareRuntime::new("shop").module(|| Web::new("catalog"))).await;
    let load = |prefix, routes| {
        let module = move || Web { prefix: Some(prefix), routes, ..Web::new("other") };
        site.runtime.load(module)
    };
    let overlapping: fn(&ModuleContext) -> Router =
        |_| Router::new().route("/a", get(async || ())).route("/a", get(async || ()));
    for (prefix, routes, wanted) in [
        ("/catalog", generation as fn(&ModuleContext) -> Router, "/catalog"),
        ("/", |_| Router::new().route("/catalog/generation", get(async || ())), "/catalog"),
        ("/healthz", generation, "/healthz"),
        ("catalog", generation, "not a prefix"),
        ("/other", overlapping, "panicked"),
    ] {
        let why = load(prefix, routes).await.unwrap_err().to_string();
        assert!(why.starts_with("module 'other'") && why.contains(wanted), "{prefix}: {why}");
        assert_eq!(site.runtime.modules().len(), 1, "{prefix}");
    }
    load("/other", generation).await.unwrap();
    assert_eq!(site.get("/other/generation").await.0, StatusCode::OK);
}

#[tokio::test]
async fn an_upgrade_can_move_the_routes() {
    let site = Site::start(BareRuntime::new("shop").module(|| Web::new("catalog"))).await;
    let moved = || Web { prefix: Some("/shop/catalog"), ..Web::new("catalog") };
    site.runtime.upgrade("catalog", moved).await.unwrap();
    assert_eq!(site.get("/catalog/generation").await.0, StatusCode::NOT_FOUND);
    assert_eq!(site.get("/shop/catalog/generation").await, (StatusCode::OK, "2".to_owned()));
    let none = || Web { routes: |_| Router::new(), ..Web::new("catalog") };
    site.runtime.upgrade("catalog", none).await.unwrap();
    assert_eq!(site.get("/shop/catalog/generation").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn when_an_upgrade_cannot_move_the_routes_the_old_ones_stay() {
    let catalog = || Web { prefix: Some("/shop/a"), ..Web::new("catalog") };
    let other = || Web { prefix: Some("/shop/b"), ..Web::new("other") };
    let site = Site::start(BareRuntime::new("shop").module(catalog).module(other)).await;
    // The other module has the same route under this prefix.
    let moved = || Web { prefix: Some("/shop/b"), ..Web::new("catalog") };
    site.runtime.upgrade("catalog", moved).await.unwrap_err();
    for path in ["/shop/a/generation", "/shop/b/generation"] {
        assert_eq!(site.get(path).await, (StatusCode::OK, "1".to_owned()), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_while_a_module_is_reloaded() {
    let site = Arc::new(Site::start(BareRuntime::new("shop").module(|| Web::new("catalog"))).await);
    let (stop, requests) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let mut clients = JoinSet::new();
    for _ in 0..8 {
        let (site, stop, requests) = (site.clone(), stop.clone(), requests.clone());
        clients.spawn(async move {
            let mut last = 0;
            while !stop.load(Ordering::Relaxed) {
                let (status, generation) = site.get("/catalog/generation").await;
                assert_eq!(status, StatusCode::OK, "{generation}");
                let generation: u64 = generation.parse().unwrap();
                assert!(generation >= last, "from {last} to {generation}");
                last = generation;
                requests.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    for reloads in 0..50 {
        site.runtime.reload("catalog").await.unwrap();
        until("a request was answered", || requests.load(Ordering::Relaxed) > reloads).await;
    }
    stop.store(true, Ordering::Relaxed);
    clients.join_all().await;
    let requests = requests.load(Ordering::Relaxed);
    println!("{requests} requests over 50 reloads");
    assert_eq!(site.get("/catalog/generation").await.1, "51");
}

#[tokio::test]
async fn the_runtime_is_ready_when_all_modules_are_healthy() {
    let is_healthy = Arc::new(AtomicBool::new(true));
    let shared = is_healthy.clone();
    let module = move || Web { is_healthy: shared.clone(), ..Web::new("catalog") };
    let site = Site::start(BareRuntime::new("shop").module(module)).await;
    assert_eq!(site.get("/healthz").await.0, StatusCode::OK);
    let (status, parts) = site.get("/readyz").await;
    assert_eq!(status, StatusCode::OK, "{parts}");
    assert!(parts.contains("catalog"), "{parts}");
    is_healthy.store(false, Ordering::Relaxed);
    let (status, parts) = site.get("/readyz").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{parts}");
    assert!(parts.contains("it is overloaded"), "{parts}");
    assert_eq!(site.get("/healthz").await.0, StatusCode::OK, "the process is alive");
}

#[tokio::test]
async fn the_admin_api_lists_loads_unloads_and_reloads_modules() {
    let log = Log::default();
    let ordering = || Web { requires: &["catalog"], ..Web::new("ordering") };
    let faulty = move || TestModule::new("faulty", &[], &log).fault(Fault::Startup);
    let builder = BareRuntime::new("shop").module(|| Web::new("catalog")).module(ordering);
    let site = Site::start(builder.elsewhere("payment")).await;
    site.runtime.load(faulty).await.unwrap_err();

    let (status, all) = site.admin(Method::GET, "/modules").await;
    assert_eq!((status, &all["runtime"]), (StatusCode::OK, &json!("shop")));
    let states: Vec<_> =
        all["modules"].as_array().unwrap().iter().map(|one| &one["state"]).collect();
    assert_eq!(states, ["running", "running", "elsewhere"]);

    let (status, refused) = site.admin(Method::POST, "/modules/catalog/unload").await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert_eq!(refused["dependents"], json!(["ordering"]));
    assert!(refused["detail"].as_str().unwrap().contains("is required by 'ordering'"), "{refused}");
    let (status, done) = site.admin(Method::POST, "/modules/catalog/unload?cascade=true").await;
    assert_eq!((status, done), (StatusCode::OK, json!({ "unloaded": ["ordering", "catalog"] })));
    let (status, view) = site.admin(Method::GET, "/modules/catalog").await;
    assert_eq!((status, &view["state"]), (StatusCode::OK, &json!("unloaded")));

    let (status, missing) = site.admin(Method::POST, "/modules/ordering/load").await;
    assert_eq!(status, StatusCode::CONFLICT, "{missing}");
    for (path, wanted) in [
        ("/modules/catalog/load", StatusCode::OK),
        ("/modules/ordering/load", StatusCode::OK),
        ("/modules/ordering/load", StatusCode::CONFLICT),
        ("/modules/ordering/reload", StatusCode::OK),
        ("/modules/unknown/load", StatusCode::NOT_FOUND),
        ("/modules/unknown/reload", StatusCode::NOT_FOUND),
        ("/modules/unknown/unload", StatusCode::NOT_FOUND),
        ("/modules/payment/unload", StatusCode::CONFLICT),
        ("/modules/catalog/unload?cascade=perhaps", StatusCode::BAD_REQUEST),
        ("/modules/catalog/unload?kaskade=true", StatusCode::BAD_REQUEST),
    ] {
        let (status, answer) = site.admin(Method::POST, path).await;
        assert_eq!(status, wanted, "{path}: {answer}");
    }
    let (_, view) = site.admin(Method::GET, "/modules/ordering").await;
    assert_eq!(view["generation"], json!(3), "loaded twice and reloaded once");
    assert_eq!(site.get("/ordering/generation").await.1, "3");
}

/// A module whose start hangs once the flag is set.
struct Slow(Arc<AtomicBool>);

impl Module for Slow {
    fn name(&self) -> &str {
        "slow"
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        match self.0.load(Ordering::Relaxed) {
            true => std::future::pending().await,
            false => Ok(()),
        }
    }
}

#[tokio::test]
async fn the_admin_api_answers_504_if_a_module_takes_too_long_to_start() {
    let hangs = Arc::new(AtomicBool::new(false));
    let module = {
        let hangs = hangs.clone();
        move || Slow(hangs.clone())
    };
    let site = Site::start(BareRuntime::new("shop").module(module).options(short_timeouts())).await;
    hangs.store(true, Ordering::Relaxed);
    for change in ["reload", "unload", "load"] {
        let (status, answer) = site.admin(Method::POST, &format!("/modules/slow/{change}")).await;
        if change == "unload" {
            assert_eq!(status, StatusCode::OK, "{answer}");
            continue;
        }
        assert_eq!(status, StatusCode::GATEWAY_TIMEOUT, "{change}: {answer}");
        let why = "its on_startup was still running after 300ms";
        assert!(answer["detail"].as_str().unwrap().contains(why), "{change}: {answer}");
    }
}

#[tokio::test]
async fn the_admin_api_requires_its_token_and_is_separate_from_the_modules_routes() {
    let site = Site::start(BareRuntime::new("shop").module(|| Web::new("catalog"))).await;
    let url = format!("http://{}/modules", site.admin);
    for request in [
        site.client.get(&url),
        site.client.get(&url).bearer_auth("open-sesam"),
        site.client.get(&url).bearer_auth(""),
        site.client.get(&url).basic_auth("open-sesame", Some("open-sesame")),
        site.client.post(format!("{url}/catalog/unload")),
        site.client.post(format!("{url}/unknown/unknown")),
    ] {
        let answer = request.send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::UNAUTHORIZED);
        assert!(answer.headers().contains_key("www-authenticate"));
    }
    assert_eq!(site.get("/modules").await.0, StatusCode::NOT_FOUND);
    assert!(site.admin.ip().is_loopback());
    assert_eq!(site.runtime.modules().len(), 1);
    // The admin API is off by default.
    let builder = BareRuntime::new("other").module(|| Web::new("catalog"));
    let runtime = builder.http(HttpConfig::new("127.0.0.1:0")).start().await.unwrap();
    assert_eq!(runtime.admin_addresses(), []);
    let without = BareRuntime::new("third").module(|| Web::new("catalog")).start().await.unwrap();
    assert_eq!((without.http_addresses(), without.admin_addresses()), (vec![], vec![]));
}

#[tokio::test]
async fn invalid_http_settings_are_reported_before_any_module_starts() {
    let log = Log::default();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let start = |config: HttpConfig| {
        let log = log.clone();
        BareRuntime::new("shop")
            .module(move || TestModule::new("catalog", &[], &log))
            .http(config)
            .start()
    };
    let why = start(HttpConfig::new(&address)).await.unwrap_err().to_string();
    assert!(why.contains(&address), "{why}");
    let why = start(HttpConfig::new("127.0.0.1:0").admin("")).await.unwrap_err().to_string();
    assert!(why.contains("token"), "{why}");
    assert_eq!(log.take(), [""; 0]);
}

#[tokio::test]
async fn each_request_passes_through_the_layers_of_the_program() {
    let seen = Arc::new(AtomicUsize::new(0));
    let counted = seen.clone();
    let through = move |router: Router| {
        let counted = counted.clone();
        router.layer(axum::middleware::from_fn(move |request, next: axum::middleware::Next| {
            counted.fetch_add(1, Ordering::Relaxed);
            next.run(request)
        }))
    };
    let builder = BareRuntime::new("shop").module(|| Web::new("catalog")).routes_through(through);
    let site = Site::start(builder).await;
    site.get("/catalog/generation").await;
    site.runtime.reload("catalog").await.unwrap();
    site.get("/catalog/generation").await;
    assert_eq!(seen.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn a_second_layer_wraps_the_first_and_keeps_its_check() {
    let token = umbel::http::Bearer::new("a-token-for-this-test".into()).unwrap();
    let cors = axum::middleware::map_response(async |response: axum::response::Response| {
        ([("access-control-allow-origin", "*")], response)
    });
    let builder = BareRuntime::new("shop")
        .module(|| Web::new("catalog"))
        .routes_through(move |routes| routes.layer(token.clone()))
        .routes_through(move |routes| routes.layer(cors.clone()));
    let site = Site::start(builder).await;
    let url = format!("http://{}/catalog/generation", site.runtime.http_addresses()[0]);
    for (token, status) in [("wrong", 401), ("a-token-for-this-test", 200)] {
        let answer = reqwest::Client::new().get(&url).bearer_auth(token).send().await.unwrap();
        assert_eq!(answer.status(), status);
        assert_eq!(answer.headers()["access-control-allow-origin"], "*");
    }
}

#[tokio::test]
async fn when_adding_a_layer_panics_the_start_fails_and_names_the_module() {
    let builder = BareRuntime::new("shop").module(|| Web::new("catalog")).http(config());
    let why =
        builder.routes_through(|_| panic!("no routes")).start().await.unwrap_err().to_string();
    assert!(why.contains("catalog") && why.contains("no routes"), "{why}");
}

#[tokio::test]
async fn a_healthy_module_does_not_hide_a_failed_check_of_the_same_name() {
    let builder = BareRuntime::new("shop").module(|| Web::new("node"));
    let site = Site::start(builder.ready_when("node", || Err("no lease".into()))).await;
    assert_eq!(site.get("/readyz").await.0, StatusCode::SERVICE_UNAVAILABLE);
}

/// A module that requests a URL during its start, and expects to be told to try again.
struct Early(String);

impl Module for Early {
    fn name(&self) -> &str {
        "early"
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        let answer = reqwest::get(&self.0).await?;
        assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(answer.headers().contains_key("retry-after"));
        Ok(())
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_request_during_the_start_is_told_to_try_again() {
    // The port is needed before the start has ended. It is reserved on another loopback address.
    let reserved = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("127.0.0.2:{}", reserved.local_addr().unwrap().port());
    let url = format!("http://{address}/catalog/generation");
    let early = url.clone();
    let builder = BareRuntime::new("shop").module(move || Early(early.clone()));
    let builder = builder.module(|| Web::new("catalog")).http(HttpConfig::new(&address));
    let _runtime = builder.start().await.unwrap();
    assert_eq!(reqwest::get(url).await.unwrap().status(), StatusCode::OK);
    let unknown = reqwest::get(format!("http://{address}/unknown")).await.unwrap();
    assert_eq!(unknown.status(), StatusCode::NOT_FOUND);
}
