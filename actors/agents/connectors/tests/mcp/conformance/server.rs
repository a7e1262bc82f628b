//! An endpoint with the tools that the suite calls.

use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use futures_util::TryStreamExt;
use rmcp::model::ProtocolVersion;
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::StreamableHttpClientTransportConfig;
use rmcp::{ClientLifecycleMode, ClientServiceExt};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use umbel::services::{Method, ServiceHost};
use umbel_agents::{Agent, Answer, Attachment, Script, ToolOutput};
use umbel_connectors::mcp::McpEndpoint;
use umbel_http::Bearer;
use umbel_testkit::agents::*;
use umbel_testkit::http;

use self::fixture::*;
use super::{Suite, WITH_HANDSHAKE, WITHOUT_HANDSHAKE};

struct Fixture;

#[umbel::actor(tools)]
impl Fixture {
    /// Returns a text.
    pub fn test_simple_text(&self) -> String {
        "tea".into()
    }

    /// Returns an image.
    pub fn test_image_content(&self) -> ToolOutput {
        ToolOutput::from("").attach(Attachment::new("image/png", "png"))
    }

    /// Returns a sound.
    pub fn test_audio_content(&self) -> ToolOutput {
        ToolOutput::from("").attach(Attachment::new("audio/wav", "wav"))
    }

    /// Returns a file.
    pub fn test_embedded_resource(&self) -> ToolOutput {
        ToolOutput::from("").attach(Attachment::new("text/plain", "tea").named("menu.txt"))
    }

    /// Returns a text, an image and a file.
    pub fn test_multiple_content_types(&self) -> ToolOutput {
        let files = [Attachment::new("image/png", "png"), Attachment::new("application/json", "7")];
        files.into_iter().fold("tea".into(), ToolOutput::attach)
    }

    /// Returns its argument, which a client must repeat in a header.
    pub fn mirrored(&self, #[schemars(extend("x-mcp-header" = "Text"))] text: String) -> String {
        text
    }

    /// Fails.
    pub fn test_error_handling(&self) -> Result<(), String> {
        Err("sold out".into())
    }
}

/// A request whose schema has the keywords that the suite looks for. The suite never sends it.
#[derive(Clone, Serialize, Deserialize)]
struct Keywords;

impl Method for Keywords {
    const NAME: &'static str = "json_schema_2020_12_tool";
    type Answer = ();
}

impl JsonSchema for Keywords {
    fn schema_name() -> Cow<'static, str> {
        "Keywords".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "description": "Delivers an order.",
            "type": "object",
            "$defs": { "address": { "$anchor": "addressDef", "type": "object" } },
            "properties": { "address": { "$ref": "#/$defs/address" }, "shop": {}, "day": {} },
            "allOf": [{ "anyOf": [{ "required": ["address"] }, { "required": ["shop"] }] }],
            "if": { "required": ["address"] },
            "then": { "required": ["day"] },
            "else": { "required": ["shop"] },
            "additionalProperties": false,
        })
    }
}

/// Takes a step.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Step {
    number: u32,
}

/// Adds the token, which the suite cannot send, and passes the call for progress to an agent. Responses stay as they are.
///
/// Only agents report progress, and the names of their tools begin with `ask_`.
async fn adapt(State(reports): State<Arc<Semaphore>>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    parts.headers.insert("authorization", "Bearer sesame".parse().unwrap());
    let body = to_bytes(body, usize::MAX).await.unwrap();
    let mut message: Value = serde_json::from_slice(&body).unwrap_or_default();
    if message["params"]["name"] != "test_tool_with_progress" {
        return next.run(Request::from_parts(parts, body.into())).await;
    }
    message["params"]["name"] = "ask_desk".into();
    message["params"]["arguments"] = json!({ "message": "go" });
    parts.headers.insert("mcp-name", "ask_desk".parse().unwrap());
    parts.headers.remove("content-length");
    let response = next.run(Request::from_parts(parts, message.to_string().into())).await;
    response.map(|body| {
        Body::from_stream(body.into_data_stream().inspect_ok(move |event| {
            reports.add_permits(String::from_utf8_lossy(event).matches("/progress").count());
        }))
    })
}

/// Starts the endpoint, and returns its URL.
async fn serve(place: &Place) -> String {
    // An endpoint skips steps that follow each other quickly, so each step waits for its report.
    let reports = Arc::new(Semaphore::new(0));
    let awaited = reports.clone();
    let step = move |Step { number }| {
        let reports = awaited.clone();
        async move {
            reports.acquire().await.unwrap().forget();
            Ok::<_, Infallible>(number)
        }
    };
    let calls = (1..=3).map(|number| Answer::call("step", json!(Step { number })));
    let model = calls.fold(Script::new(), Script::answers).says("done");
    let (agents, _) = start(place.builder(model), Agent::new("desk").function("step", step)).await;

    place.services.start(ServiceHost::new("fixture", || Fixture)).await.unwrap();
    let fixture = || place.services.service("fixture");
    let endpoint = McpEndpoint::builder("fixture")
        .tool::<TestSimpleText>(fixture())
        .tool::<TestImageContent>(fixture())
        .tool::<TestAudioContent>(fixture())
        .tool::<TestEmbeddedResource>(fixture())
        .tool::<TestMultipleContentTypes>(fixture())
        .tool::<TestErrorHandling>(fixture())
        .tool::<Mirrored>(fixture())
        .tool::<Keywords>(fixture())
        .agent(&agents, "desk", "Takes three steps.");
    let routes = endpoint.build().unwrap().routes(Bearer::new("sesame".into()).unwrap());
    http::serve(routes.layer(from_fn_with_state(reports, adapt))).await
}

/// Returns the version and the capabilities that a server announces.
async fn announced(url: &str, mode: ClientLifecycleMode) -> Value {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let config = StreamableHttpClientTransportConfig::with_uri(url);
    let transport = StreamableHttpClientTransport::with_client(client, config);
    let info = ().serve_with_lifecycle(transport, mode).await.unwrap().peer_info().unwrap();
    json!([info.protocol_version, info.capabilities])
}

#[tokio::test]
async fn the_server_announces_only_tools_and_passes_each_scenario_for_them() {
    let Some(suite) = Suite::in_own_network("server").await else { return };
    let place = Place::new().await;
    let url = serve(&place).await;
    let preferred_versions = vec![ProtocolVersion::LATEST];
    for (mode, version) in [
        (ClientLifecycleMode::Initialize, WITH_HANDSHAKE),
        (ClientLifecycleMode::Discover { preferred_versions }, WITHOUT_HANDSHAKE),
    ] {
        assert_eq!(announced(&url, mode).await, json!([version, { "tools": {} }]));
    }
    suite.assert_passes(["--url", &url]).await;
}
