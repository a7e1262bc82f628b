//! Routes with a state and settings of the program's own.

use std::path::Path;
use std::sync::Arc;

use serde::Deserialize;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::http::axum::extract::{FromRef, FromRequestParts, Request, State};
use umbel::http::axum::http::{StatusCode, request::Parts};
use umbel::http::axum::middleware::{Next, from_fn_with_state};
use umbel::http::axum::response::{IntoResponse, Response};
use umbel::http::axum::{Router, routing::get};
use umbel::modules::{Failure, Secret};

use crate::fixture::{self, PATIENCE, stop};

const TOKEN: &str = "a-token-for-this-test";

#[derive(Deserialize)]
struct Settings {
    token: Secret,
    #[serde(default)]
    page: Page,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Page {
    #[serde(alias = "length")]
    size: u32,
}

#[derive(Clone)]
struct Shop {
    app: App,
    settings: Arc<Settings>,
}

impl FromRef<Shop> for App {
    fn from_ref(shop: &Shop) -> Self {
        shop.app.clone()
    }
}

struct Login;

impl FromRequestParts<Shop> for Login {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, shop: &Shop) -> Result<Self, StatusCode> {
        match parts.headers.get("x-token") {
            Some(token) if shop.settings.token.is(token.as_bytes()) => Ok(Self),
            _ => Err(StatusCode::UNAUTHORIZED),
        }
    }
}

async fn size(_: Login, State(shop): State<Shop>) -> String {
    shop.settings.page.size.to_string()
}

async fn sign(State(app): State<App>, request: Request, next: Next) -> Response {
    ([("x-app", app.name().to_owned())], next.run(request).await).into_response()
}

fn routes(app: App, settings: Settings) -> Result<Router, Failure> {
    if settings.page.size > 100 {
        return Err(Failure::new("the page is too large"));
    }
    let shop = Shop { app, settings: Arc::new(settings) };
    let routes = Router::new().route("/", get(size));
    Ok(routes.layer(from_fn_with_state(shop.clone(), sign)).with_state(shop))
}

fn shop(folder: &Path, settings: &str) -> AppBuilder {
    fixture::app("shop", folder, settings).routes_with(routes)
}

async fn request(app: &App, token: &str) -> reqwest::Response {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let request = client.get(format!("http://{}/", app.http_addresses()[0]));
    request.header("x-token", token).timeout(PATIENCE).send().await.unwrap()
}

async fn page_size(app: &App) -> String {
    request(app, TOKEN).await.text().await.unwrap()
}

#[tokio::test]
async fn handlers_extractors_and_middleware_get_the_app_and_the_settings() {
    let folder = tempfile::tempdir().unwrap();
    let settings = format!("modules.shop = {{ token = '{TOKEN}', page.length = 20 }}");
    let app = shop(folder.path(), &settings).start().await.unwrap();
    let refused = request(&app, "another").await;
    assert_eq!(refused.status(), 401);
    assert_eq!(refused.headers()["x-app"], "shop");
    assert_eq!(page_size(&app).await, "20");
    stop(&app).await;
}

#[tokio::test]
async fn a_reload_applies_valid_settings_and_keeps_the_routes_after_invalid_ones() {
    let folder = tempfile::tempdir().unwrap();
    let settings = |page: &str| format!("modules.shop = {{ token = '{TOKEN}', page.{page} }}");
    let app = shop(folder.path(), &settings("size = 1")).start().await.unwrap();
    for (page, is_valid) in [("size = 2", true), ("sise = 3", false)] {
        app.runtime().reconfigure(fixture::config(folder.path(), &settings(page))).unwrap();
        assert_eq!(app.runtime().reload("shop").await.is_ok(), is_valid);
        assert_eq!(page_size(&app).await, "2");
    }
    stop(&app).await;
}

#[tokio::test]
async fn a_bad_setting_fails_the_start_with_its_key_and_without_its_value() {
    for (section, expected) in [
        (None, "missing field `token`; set each key under `[modules.shop]`"),
        (Some("page.size = 1"), "or as UMBEL_RUNTIME_MODULES__SHOP__KEY"),
        (Some("tokn = 'hunter2'"), "unknown field `tokn`, expected `token` or `page`"),
        (Some("token = 'a', page.sise = 'hunter2'"), "page.sise: unknown field `sise`"),
        (Some("token = 'a', page.size = 'hunter2'"), "page.size: invalid type: string"),
        (Some("token = ['hunter2']"), "token: "),
        (Some("token = ''"), "token: the secret is empty"),
        (Some("token = 'a', page.size = 101"), "the page is too large"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let settings = section.map(|it| format!("modules.shop = {{ {it} }}")).unwrap_or_default();
        let why = shop(folder.path(), &settings).start().await.unwrap_err().to_string();
        assert!(why.contains(expected) && !why.contains("hunter2"), "{section:?}: {why}");
    }
}

#[tokio::test]
async fn an_empty_variable_for_a_secret_fails_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let app = App::builder("shop").isolated(folder.path()).with_node(fixture::node);
    let app = app.setting("app.start_within", format_args!("{PATIENCE:?}"));
    let app = app.setting("cluster.lease", format_args!("{:?}", fixture::LEASE));
    let app = app.setting("modules.shop.token", "").routes_with(routes);
    let why = app.start().await.unwrap_err().to_string();
    assert!(why.contains("the secret is empty"), "{why}");
}

#[tokio::test]
async fn routes_without_settings_leave_the_section_to_a_task() {
    let folder = tempfile::tempdir().unwrap();
    let (sender, mut sizes) = tokio::sync::mpsc::channel(1);
    let app = fixture::app("shop", folder.path(), "modules.shop.size = 7");
    let app = app.routes_with(|app, ()| Ok(Router::new().route("/", get(app.name().to_owned()))));
    let app = app.task("size", move |context| {
        let sender = sender.clone();
        async move {
            let page: Page = context.config()?;
            Ok(sender.send(page.size).await?)
        }
    });
    let app = app.start().await.unwrap();
    assert_eq!(request(&app, "").await.text().await.unwrap(), "shop");
    assert_eq!(sizes.recv().await, Some(7));
    stop(&app).await;
}

#[tokio::test]
async fn an_application_with_a_hyphen_gets_a_secret_by_the_name_of_a_shell_variable() {
    let folder = tempfile::tempdir().unwrap();
    let app = App::builder("my-shop").isolated(folder.path()).with_node(fixture::node);
    let app = app.setting("app.start_within", format_args!("{PATIENCE:?}"));
    let app = app.setting("cluster.lease", format_args!("{:?}", fixture::LEASE));
    // The first key becomes `UMBEL_RUNTIME_MODULES__MY_SHOP__TOKEN`.
    let app = app.setting("modules.my_shop.token", TOKEN).setting("modules.my-shop.page.size", 5);
    let app = app.routes_with(routes).start().await.unwrap();
    assert_eq!(page_size(&app).await, "5");
    stop(&app).await;
}
