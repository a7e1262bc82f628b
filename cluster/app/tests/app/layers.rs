//! The layers of a program, beside the one that traces the requests of an `App`.

use std::time::Duration;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use umbel::http::Bearer;
use umbel::http::axum::{Router, routing::get};
use umbel::telemetry::{HttpTraces, Telemetry};
use umbel_testkit::ran_in_own_process;
use umbel_testkit::receiver::{Received, Receiver};

use crate::fixture;

const TOKEN: &str = "a-token-for-this-test";
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// Requests `/first` and `/last` through a layer, as part of `TRACE`. Returns the spans of these requests.
async fn spans_with(layer: fn(Router) -> Router) -> Vec<Received> {
    let (folder, collector) = (tempfile::tempdir().unwrap(), Receiver::start().await);
    let telemetry = Telemetry::builder("shop").endpoint(collector.url());
    let telemetry = telemetry.export_every(Duration::from_millis(20)).start().unwrap();
    tracing_subscriber::registry().with(telemetry.layer()).init();
    let app = fixture::app("shop", folder.path(), "");
    let app = app.routes(Router::new().route("/{page}", get("hello")));
    let app = app.routes_through(layer).start().await.unwrap();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    for page in ["first", "last"] {
        let request = client.get(format!("http://{}/{page}", app.http_addresses()[0]));
        let request = request.header("traceparent", format!("00-{TRACE}-b7ad6b7169203331-01"));
        assert_eq!(request.bearer_auth(TOKEN).send().await.unwrap().status(), 200);
    }
    // Spans are exported in order.
    drop(tracing::info_span!("end"));
    let mut spans = collector.until("the end", |all| all.iter().any(|it| it.name == "end")).await;
    spans.retain(|it| it.name == "GET");
    spans
}

#[tokio::test]
async fn with_a_layer_of_the_program_requests_are_still_traced() {
    if ran_in_own_process() {
        return;
    }
    let spans = spans_with(|routes| routes.layer(Bearer::new(TOKEN.into()).unwrap())).await;
    assert_eq!(Vec::from_iter(spans.iter().map(|it| &it.trace)), [TRACE, TRACE]);
}

#[tokio::test]
async fn when_the_program_traces_requests_itself_its_restrictions_hold() {
    if ran_in_own_process() {
        return;
    }
    let spans =
        spans_with(|it| it.layer(HttpTraces::new().of_strangers().except(["/first"]))).await;
    assert_eq!(Vec::from_iter(spans.iter().map(|it| &it.attributes["url.path"])), ["/last"]);
    assert_ne!(spans[0].trace, TRACE);
}
