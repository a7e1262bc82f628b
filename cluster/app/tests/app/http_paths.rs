//! Modules that share paths.

use std::time::Duration;

use umbel::http::axum::Router;
use umbel::http::axum::extract::{MatchedPath, Path, Request};
use umbel::http::axum::http::{Method, StatusCode, Uri};
use umbel::http::axum::middleware::map_request;
use umbel::http::axum::routing::{get, post};
use umbel::http::{Bearer, Secret};
use umbel::modules::{
    Dependents, Failure, HttpConfig, Module, ModuleContext, Registration, Runtime,
};
use umbel_testkit::modules::BareRuntime;

#[derive(Clone)]
struct Web {
    name: &'static str,
    prefix: &'static str,
    relative: Router,
    absolute: Vec<Router>,
    /// True for an optional module whose start fails.
    is_down: bool,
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

    fn is_optional(&self) -> bool {
        self.is_down
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        if self.is_down { Err(Failure::new("its partner is down")) } else { Ok(()) }
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        for router in &self.absolute {
            module.routes(router.clone());
        }
        Ok(())
    }
}

fn web(name: &'static str, prefix: &'static str, relative: Router) -> Web {
    Web { name, prefix, relative, absolute: Vec::new(), is_down: false }
}

fn text(path: &str, text: &'static str) -> Router {
    Router::new().route(path, get(async move || text))
}

fn builder(modules: impl IntoIterator<Item = Web>) -> BareRuntime {
    let builder = BareRuntime::new("shop").http(HttpConfig::new("127.0.0.1:0"));
    modules.into_iter().fold(builder, |builder, module| builder.module(move || module.clone()))
}

struct Site(Runtime, reqwest::Client);

impl Site {
    async fn start(modules: impl IntoIterator<Item = Web>) -> Self {
        Self::of(builder(modules)).await
    }

    async fn of(builder: BareRuntime) -> Self {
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

fn guarded(router: Router) -> Router {
    router.layer(Bearer::new(Secret::from("open-sesame")).unwrap())
}

#[tokio::test]
async fn a_request_goes_to_the_module_with_its_prefix_or_else_with_its_route() {
    let echo = || get(async |Path(id): Path<String>| id);
    let absolute = vec![text("/", "home"), Router::new().route("/{room}", echo())];
    let site = Site::start([
        web("pages", "/", Router::new().fallback(async || "page")),
        web("api", "/api", text("/", "api").merge(text("/count", "count"))),
        web("orders", "/api-2/orders", Router::new().route("/{id}", echo())),
        web("items", "/", text("/v1/items", "items")),
        web("sales", "/", Router::new().route("/v1/items", post(async || "sold"))),
        web("admin", "/admin", guarded(text("/users", "users"))),
        web("tenants", "/", text("/{tenant}/invoices", "invoices")),
        Web { absolute, ..web("chat", "/chat", text("/a", "chat")) },
    ])
    .await;
    site.expect(&[
        ("/", "home"),
        ("/lobby", "lobby"),
        ("/chat", "chat"),
        ("/chat/a", "chat"),
        ("/any/other", "page"),
        ("//", "page"),
        ("/api", "api"),
        ("/api/", "api"),
        ("/api/count", "count"),
        ("/api/other", "404"),
        ("/api-2/orders/7", "7"),
        ("/v1/items?page=2", "items"),
        ("/acme/invoices", "invoices"),
        ("/admin", "401"),
        ("/admin/users", "401"),
        ("/admin/invoices", "401"),
        ("/healthz", r#"{"status":"alive"}"#),
    ])
    .await;
    assert_eq!(site.send(Method::POST, "/v1/items").await, "sold");
    assert_eq!(site.send(Method::HEAD, "/v1/items").await, "");
    assert_eq!(site.send(Method::PUT, "/v1/items").await, "405");
}

#[tokio::test]
async fn a_conflict_fails_an_upgrade_and_leaves_all_routes_as_they_were() {
    let first = web("first", "/", text("/a/{id}", "a").fallback(async || "rest"));
    let site = Site::start([first, web("second", "/b", text("/", "old"))]).await;
    let new = web("second", "/b", text("/", "new"));
    let with = |absolute| Web { absolute, ..new.clone() };
    for (module, wanted) in [
        (with(vec![text("/a/{id}", "")]), "GET /a/{id}"),
        (with(vec![text("/a/{name}", "")]), "module 'first'"),
        (with(vec![text("/readyz", "")]), "/readyz is a path of the server"),
        (with(vec![text("/c", ""), text("/c", "")]), "GET /c"),
        (with(vec![Router::new().fallback(async || ())]), "both have a fallback"),
        (web("second", "/a", text("/b/c", "")), "lies within"),
    ] {
        let why = site.0.upgrade("second", move || module.clone()).await.unwrap_err().to_string();
        assert!(why.contains("'second'") && why.contains(wanted), "{why}");
        site.expect(&[("/a/1", "a"), ("/b", "old"), ("/c", "rest")]).await;
    }
}

/// Returns each form of a module that answers 401 for all paths below `/api`.
fn guards() -> [Web; 3] {
    let api = guarded(text("/me", "ada"));
    let with_fallback = guarded(text("/me", "ada").fallback(StatusCode::NOT_FOUND));
    [
        web("api", "/api", api.clone()),
        web("api", "/", Router::new().nest("/api", with_fallback)),
        web("api", "/", Router::new().nest_service("/api", api)),
    ]
}

/// Returns each form of another module that answers `/api/orders/all`.
fn intruders() -> [Web; 5] {
    let fallback = Router::new().fallback("orders");
    [
        web("orders", "/api/orders", text("/all", "orders")),
        web("orders", "/", text("/api/orders/all", "orders")),
        web("orders", "/", text("/api/{kind}/all", "orders")),
        web("orders", "/", Router::new().nest("/api/orders", fallback)),
        web("orders", "/api", text("/orders/all", "orders")),
    ]
}

#[tokio::test]
async fn a_module_within_the_paths_of_another_fails_the_start_in_any_order() {
    for guard in guards() {
        for intruder in intruders() {
            for is_down in [false, true] {
                let guard = Web { is_down, ..guard.clone() };
                for modules in [[guard.clone(), intruder.clone()], [intruder.clone(), guard]] {
                    let why = builder(modules).start().await.unwrap_err().to_string();
                    assert!(why.contains("'api'") && why.contains("'orders'"), "{why}");
                    assert!(why.contains("lies within"), "{why}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_module_cannot_move_within_the_paths_of_another_even_if_that_is_unloaded() {
    for guard in guards() {
        let site = Site::start([guard, web("orders", "/orders", text("/all", "orders"))]).await;
        for intruder in intruders() {
            site.0.upgrade("orders", move || intruder.clone()).await.unwrap_err();
            site.expect(&[("/api/orders/all", "401"), ("/orders/all", "orders")]).await;
        }
        site.0.unload("api", Dependents::Refuse).await.unwrap();
        // The last one has the same prefix, so it would replace the unloaded module.
        for intruder in intruders().into_iter().take(4) {
            site.0.upgrade("orders", move || intruder.clone()).await.unwrap_err();
            site.expect(&[("/api/orders/all", "503")]).await;
        }
        site.0.load_known("api").await.unwrap();
        site.expect(&[("/api/orders/all", "401")]).await;
    }
}

#[tokio::test]
async fn a_layer_around_all_modules_sees_the_whole_path_and_a_handler_its_own_part() {
    async fn guard(request: Request) -> Result<Request, StatusCode> {
        match request.uri().path() {
            "/admin" | "/admin/users" | "/admin/other" | "/secret" => Err(StatusCode::FORBIDDEN),
            _ => Ok(request),
        }
    }
    let echo = get(async |uri: Uri, route: MatchedPath| format!("{uri} {}", route.as_str()));
    let routes = Router::new().route("/", echo.clone()).route("/users", echo);
    let admin = web("admin", "/admin", routes.clone());
    let modules = [admin, web("open", "/open", routes), web("top", "/", text("/secret", ""))];
    let site = Site::of(builder(modules).routes_through(|it| it.layer(map_request(guard)))).await;
    for path in ["/admin", "/admin/", "/admin?a", "/admin/users?a", "/admin/other", "/secret"] {
        site.expect(&[(path, "403")]).await;
    }
    site.expect(&[("/open/users?a=b", "/users?a=b /open/users"), ("/open?a", "/?a /open/")]).await;
}

#[tokio::test]
async fn only_the_routes_of_an_unloaded_module_answer_503() {
    for (prefix, path) in [("/", "/a"), ("/a", "/")] {
        let site = Site::start([web("a", prefix, text(path, "a")), web("b", "/", text("/b", "b"))]);
        let site = site.await;
        site.0.unload("a", Dependents::Refuse).await.unwrap();
        site.0.reload("b").await.unwrap();
        site.expect(&[("/a", "503"), ("/b", "b"), ("/c", "404")]).await;
        site.0.load(move || web("next", prefix, text(path, "next"))).await.unwrap();
        site.expect(&[("/a", "next"), ("/b", "b")]).await;
    }
}

#[tokio::test]
async fn the_fallback_of_a_nested_router_gets_the_paths_below_it() {
    let nested = |path, text: &'static str| {
        Router::new().nest(path, Router::new().fallback(async move || text))
    };
    let site = Site::start([
        web("docs", "/manual", nested("/docs", "docs").merge(text("/docs", "contents"))),
        web("files", "/", nested("/api/files", "files")),
        web("rest", "/", Router::new().fallback(async || "rest")),
    ])
    .await;
    site.expect(&[
        ("/manual/docs", "contents"),
        ("/manual/docs/a/b", "docs"),
        ("/manual/other", "404"),
        ("/api/files", "files"),
        ("/api/files/a", "files"),
        ("/api/other", "rest"),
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
