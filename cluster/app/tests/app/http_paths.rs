//! Modules that share paths.

use std::time::Duration;

use umbel::http::axum::Router;
use umbel::http::axum::extract::Path;
use umbel::http::axum::http::Method;
use umbel::http::axum::routing::{get, post};
use umbel::http::{Bearer, MountError, Secret};
use umbel::modules::{
    Dependents, Failure, HttpConfig, LoadError, Module, ModuleContext, Registration, Runtime,
};

#[derive(Clone)]
struct Web {
    name: &'static str,
    prefix: &'static str,
    relative: Router,
    absolute: Vec<Router>,
}

impl Module for Web {
    fn name(&self) -> &str {
        self.name
    }

    fn prefix(&self) -> String {
        self.prefix.into()
    }

    fn routes(&self, _: &ModuleContext) -> Router {
        self.relative.clone()
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        for router in &self.absolute {
            module.routes(router.clone());
        }
        Ok(())
    }
}

fn web(name: &'static str, prefix: &'static str, relative: Router) -> Web {
    Web { name, prefix, relative, absolute: Vec::new() }
}

fn text(path: &str, text: &'static str) -> Router {
    Router::new().route(path, get(async move || text))
}

struct Site(Runtime, reqwest::Client);

impl Site {
    async fn start(modules: impl IntoIterator<Item = Web>) -> Self {
        let mut builder = Runtime::builder("shop").http(HttpConfig::new("127.0.0.1:0"));
        for module in modules {
            builder = builder.module(move || module.clone());
        }
        Self(builder.start().await.unwrap(), reqwest::Client::new())
    }

    /// Returns the text of a successful response, and the status of any other.
    async fn send(&self, method: Method, path: &str) -> String {
        let request =
            self.1.request(method, format!("http://{}{path}", self.0.http_addresses()[0]));
        let response = request.timeout(Duration::from_secs(60)).send().await.unwrap();
        match response.status().as_u16() {
            200 => response.text().await.unwrap(),
            status => status.to_string(),
        }
    }

    async fn expect(&self, answers: &[(&str, &str)]) {
        for (path, wanted) in answers {
            assert_eq!(self.send(Method::GET, path).await, *wanted, "{path}");
        }
    }
}

#[tokio::test]
async fn a_request_goes_to_the_module_with_its_route_or_else_the_longest_prefix() {
    let echo = || get(async |Path(id): Path<String>| id);
    let guard = Bearer::new(Secret::from("open-sesame")).unwrap();
    let absolute = vec![text("/", "home"), Router::new().route("/{room}", echo())];
    let site = Site::start([
        web("pages", "/", Router::new().fallback(async || "page")),
        web("api", "/api", text("/orders/count", "count")),
        web("orders", "/api/orders", Router::new().route("/{id}", echo())),
        web("items", "/api/v1", text("/items", "items").merge(text("/", "v1"))),
        web("sales", "/api/v1", Router::new().route("/items", post(async || "sold"))),
        web("admin", "/api/v1", text("/users", "users").route_layer(guard)),
        Web { absolute, ..web("chat", "/chat", text("/a", "chat")) },
    ])
    .await;
    site.expect(&[
        ("/", "home"),
        ("/lobby", "lobby"),
        ("/chat/a", "chat"),
        ("/any/other", "page"),
        ("//", "page"),
        ("/api/other", "404"),
        ("/api/orders/7", "7"),
        ("/api/orders/count", "count"),
        ("/api/v1", "v1"),
        ("/api/v1/", "v1"),
        ("/api/v1/items?page=2", "items"),
        ("/api/v1/users", "401"),
        ("/healthz", r#"{"status":"alive"}"#),
    ])
    .await;
    assert_eq!(site.send(Method::POST, "/api/v1/items").await, "sold");
    assert_eq!(site.send(Method::HEAD, "/api/v1/items").await, "");
    assert_eq!(site.send(Method::PUT, "/api/v1/items").await, "405");
}

#[tokio::test]
async fn a_conflict_fails_an_upgrade_and_leaves_all_routes_as_they_were() {
    let first = web("first", "/api", text("/a/{id}", "a").fallback(async || "rest"));
    let site = Site::start([first, web("second", "/api", text("/b", "old"))]).await;
    let new = web("second", "/api", text("/b", "new"));
    let with = |absolute| Web { absolute, ..new.clone() };
    for (module, wanted) in [
        (with(vec![text("/api/a/{id}", "")]), "GET /api/a/{id}"),
        (with(vec![text("/api/a/{name}", "")]), "module 'first'"),
        (with(vec![text("/readyz", "")]), "/readyz is a path of the server"),
        (with(vec![text("/c", ""), text("/c", "")]), "GET /c"),
        (web("second", "/api", Router::new().fallback(async || ())), "/api is already mounted"),
    ] {
        let why = site.0.upgrade("second", move || module.clone()).await.unwrap_err().to_string();
        assert!(why.contains("'second'") && why.contains(wanted), "{why}");
        site.expect(&[("/api/a/1", "a"), ("/api/b", "old"), ("/api/c", "rest")]).await;
    }
}

#[tokio::test]
async fn with_the_same_route_under_overlapping_prefixes_the_prefix_is_taken() {
    let site = Site::start([web("first", "/a/b", text("/c/d", "first"))]).await;
    let refusal = async |prefix: &'static str, path: &'static str| match site
        .0
        .load(move || web("second", prefix, text(path, "second")))
        .await
    {
        Err(LoadError::Mount { why, .. }) => why,
        other => panic!("{prefix}: {other:?}"),
    };
    for (prefix, path) in [("/a", "/b/c/d"), ("/a/b", "/c/d"), ("/a/b/c", "/d")] {
        let taken = MountError::Taken { prefix: prefix.into(), by: "/a/b".into() };
        assert_eq!(refusal(prefix, path).await, taken);
    }
    assert!(matches!(refusal("/", "/a/b/c/d").await, MountError::Conflict { .. }));
}

#[tokio::test]
async fn only_the_routes_of_an_unloaded_module_answer_503() {
    for (prefix, [a, b, c]) in [("/", ["/a", "/b", "/c"]), ("/v", ["/v/a", "/v/b", "/v/c"])] {
        let modules = [web("a", prefix, text("/a", "a")), web("b", prefix, text("/b", "b"))];
        let site = Site::start(modules).await;
        site.0.unload("a", Dependents::Refuse).await.unwrap();
        site.0.reload("b").await.unwrap();
        site.expect(&[(a, "503"), (b, "b"), (c, "404")]).await;
        site.0.load(move || web("next", prefix, text("/a", "next"))).await.unwrap();
        site.expect(&[(a, "next"), (b, "b")]).await;
    }
}

#[tokio::test]
async fn the_fallback_of_a_nested_router_gets_the_paths_below_it() {
    let nested = |path, text: &'static str| {
        Router::new().nest(path, Router::new().fallback(async move || text))
    };
    let site = Site::start([
        web("docs", "/api", nested("/docs", "docs").merge(text("/docs", "contents"))),
        web("files", "/", nested("/api/files", "files")),
        web("old", "/api/docs/old", Router::new().fallback(async || "old")),
        web("rest", "/api", Router::new().fallback(async || "rest")),
    ])
    .await;
    site.expect(&[
        ("/api/docs", "contents"),
        ("/api/docs/a/b", "docs"),
        ("/api/docs/old/a", "old"),
        ("/api/files", "files"),
        ("/api/files/a", "files"),
        ("/api/other", "rest"),
        ("/other", "404"),
    ])
    .await;
}

#[tokio::test]
async fn an_unloaded_route_at_the_root_names_the_path_of_the_request() {
    let site = Site::start([web("a", "/", text("/api/a", "a"))]).await;
    site.0.unload("a", Dependents::Refuse).await.unwrap();
    let url = format!("http://{}/api/a?b=c", site.0.http_addresses()[0]);
    let body = site.1.get(url).send().await.unwrap().text().await.unwrap();
    assert!(body.contains("/api/a is temporarily unavailable"), "{body}");
}
