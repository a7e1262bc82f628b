//! An agent that uses the servers of the suite.

use std::env;

use serde_json::{Value, json};
use umbel_agents::ToolSource;
use umbel_connectors::mcp::{ClientCredentials, McpServer};
use umbel_testkit::agents::*;

use super::{Suite, WITHOUT_HANDSHAKE};
use crate::servers::connect;

#[tokio::test]
async fn the_client_passes_each_scenario_for_the_features_that_it_supports() {
    if let Ok(scenario) = env::var("MCP_CONFORMANCE_SCENARIO") {
        // The suite appends the URL, which the test harness takes for another name of a test.
        return act(&scenario, &env::args().next_back().unwrap()).await;
    }
    let Some(suite) = Suite::in_own_network("client").await else { return };
    let command = format!(r#""$TEST_PROGRAM" --exact {}"#, std::thread::current().name().unwrap());
    suite.assert_passes(["--command", &command]).await;
}

/// Connects to the server of a scenario, and calls the tools that the scenario expects.
async fn act(scenario: &str, url: &str) {
    let context = env::var("MCP_CONFORMANCE_CONTEXT");
    let context: Value = context.map_or(Value::Null, |it| serde_json::from_str(&it).unwrap());
    let mut server = McpServer::url("s", url);
    if env::var("MCP_CONFORMANCE_PROTOCOL_VERSION").unwrap() == WITHOUT_HANDSHAKE {
        server = server.without_handshake();
    }
    if let (Some(id), Some(secret)) =
        (context["client_id"].as_str(), context["client_secret"].as_str())
    {
        server = server.client_credentials(ClientCredentials::new(&issuer(url).await, id, secret));
    }
    let place = Place::new().await;
    let (mcp, ada) = connect(&place, [server]).await;
    assert_eq!(mcp.problems(), [""; 0]);
    let tools = mcp.tools();
    let call =
        async |tool: &str, arguments: Value| say(&ada, format!("s.{tool} {arguments}")).await;
    match scenario {
        "initialize" | "request-metadata" => {}
        "json-schema-ref-no-deref" => assert_eq!(tools.len(), 1),
        "tools_call" => has(call("add_numbers", json!({ "a": 2, "b": 3 })).await, "is 5"),
        "sse-retry" => has(call("test_reconnection", json!({})).await, "completed"),
        "auth/client-credentials-basic" => assert_eq!(call("test-tool", json!({})).await, "test"),
        "http-standard-headers" => {
            has(call("test_headers", json!({})).await, "completed");
            let resources: Value =
                serde_json::from_str(&call("@resources", json!({})).await).unwrap();
            call("@resources", json!({ "uri": resources[0]["uri"] })).await;
        }
        "http-custom-headers" => {
            for it in context["toolCalls"].as_array().unwrap() {
                has(call(it["name"].as_str().unwrap(), it["arguments"].clone()).await, "completed");
            }
        }
        "http-invalid-tool-headers" => {
            assert_eq!(Vec::from_iter(tools.iter().map(|it| &*it.name)), ["s.valid_tool"]);
            has(call("valid_tool", json!({ "region": "north" })).await, "received");
        }
        "json-schema-2020-12-preservation" => {
            let tool = tools.iter().find(|it| it.name == "s.json_schema_2020_12_tool").unwrap();
            has(call("json_schema_echo", json!({ "schema": tool.schema })).await, "echoed");
        }
        "sep-2322-client-request-state" => {
            has(call("test_mrtr_echo_state", json!({})).await, "outcome unknown");
            has(call("test_mrtr_unrelated", json!({})).await, "unrelated-ok");
            has(call("test_mrtr_no_result_type", json!({})).await, "test-ok");
        }
        _ => panic!("there are no steps for {scenario}"),
    }
}

/// Returns the issuer that a server names. A program has it in its settings, but the suite does not pass it.
async fn issuer(url: &str) -> String {
    let mut url = reqwest::Url::parse(url).unwrap();
    url.set_path(&format!("/.well-known/oauth-protected-resource{}", url.path()));
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let resource: Value = client.get(url).send().await.unwrap().json().await.unwrap();
    resource["authorization_servers"][0].as_str().unwrap().into()
}
