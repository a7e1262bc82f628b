//! The layers and the origins of an application's server.

use std::sync::Arc;

use serde::Deserialize;
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::http::Bearer;
use umbel::http::axum::extract::{State, WebSocketUpgrade};
use umbel::http::axum::middleware::map_response_with_state;
use umbel::http::axum::response::{IntoResponse, Response};
use umbel::http::axum::{Router, routing::get};
use umbel::modules::Dependents;

use crate::fixture;

const TOKEN: &str = "a-token-for-this-test";
const ALLOWED: &str = "access-control-allow-origin";

#[derive(Deserialize)]
struct Settings {
    origin: String,
}

#[derive(Clone)]
struct Cors {
    app: App,
    settings: Arc<Settings>,
}

async fn cors(State(cors): State<Cors>, response: Response) -> impl IntoResponse {
    ([(ALLOWED, cors.settings.origin.clone()), ("x-app", cors.app.name().to_owned())], response)
}

fn with_layers(app: AppBuilder) -> AppBuilder {
    app.routes(Router::new().route("/hello", get("hello")))
        .layer(Bearer::new(TOKEN.into()).unwrap())
        .layer_with(|app, settings: Settings| {
            Ok(map_response_with_state(Cors { app, settings: Arc::new(settings) }, cors))
        })
}

#[tokio::test]
async fn layers_get_the_settings_and_wrap_all_but_the_probes_and_the_admin_api() {
    let folder = tempfile::tempdir().unwrap();
    let settings = "modules.shop.origin = 'https://friend.test'
        http.listen = '127.0.0.1:0'
        http.admin = { listen = '127.0.0.1:0', token = 'the-token-of-the-admin' }";
    let app = with_layers(fixture::app("shop", folder.path(), settings)).start().await.unwrap();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let (public, admin) = (app.http_addresses()[0], app.runtime().admin_addresses()[0]);
    let ask = async |url: String, token: &str| {
        let response = client.get(url).bearer_auth(token).send().await.unwrap();
        let has_cors =
            response.headers().get(ALLOWED).is_some_and(|it| it == "https://friend.test");
        (response.status().as_u16(), has_cors)
    };
    assert_eq!(ask(format!("http://{public}/hello"), TOKEN).await, (200, true));
    assert_eq!(ask(format!("http://{public}/hello"), "wrong").await, (401, true));
    assert_eq!(ask(format!("http://{public}/healthz"), "wrong").await, (200, false));
    assert_eq!(
        ask(format!("http://{admin}/modules"), "the-token-of-the-admin").await,
        (200, false)
    );
    app.runtime().unload("shop", Dependents::Refuse).await.unwrap();
    assert_eq!(ask(format!("http://{public}/hello"), TOKEN).await, (503, true));
    fixture::stop(&app).await;
}

#[tokio::test]
async fn when_a_layer_lacks_its_setting_the_start_fails() {
    let folder = tempfile::tempdir().unwrap();
    let why = with_layers(fixture::app("shop", folder.path(), "")).start().await.unwrap_err();
    assert!(why.to_string().contains("origin"), "{why}");
}

#[tokio::test]
async fn with_http_origins_only_a_listed_page_opens_a_socket_of_axum() {
    let folder = tempfile::tempdir().unwrap();
    let settings = "http = { listen = '127.0.0.1:0', origins = ['https://friend.test'] }";
    let socket = async |upgrade: WebSocketUpgrade| upgrade.on_upgrade(async |_| {});
    let app = fixture::app("shop", folder.path(), settings);
    let app = app.routes(Router::new().route("/", get(socket))).start().await.unwrap();
    for (origin, is_allowed) in [("https://friend.test", true), ("https://other.test", false)] {
        let mut request = "ws://own.test/".into_client_request().unwrap();
        request.headers_mut().insert("origin", origin.parse().unwrap());
        let stream = TcpStream::connect(app.http_addresses()[0]).await.unwrap();
        assert_eq!(client_async(request, stream).await.is_ok(), is_allowed, "{origin}");
    }
    fixture::stop(&app).await;
}
