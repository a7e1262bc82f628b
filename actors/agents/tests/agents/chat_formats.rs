//! The check and the correction of answers to a chat's `response_format`.

use serde_json::{Value, json};
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::chat::{chat, client, post, serve};

fn format(schema: &Value) -> Value {
    json!({ "type": "json_schema", "json_schema": { "name": "receipt", "schema": schema } })
}

fn receipt() -> Value {
    json!({ "type": "object", "properties": { "cents": { "type": "integer" } }, "required": ["cents"] })
}

#[tokio::test]
async fn an_answer_that_does_not_fit_is_corrected_and_its_tool_runs_once() {
    for (wrong, model, is_streamed) in [
        (r#"{"cents": "5"}"#, "desk", false),
        ("42", "desk/ada", false),
        ("I have paid.", "desk", true),
        (r#"{"amount": 5}"#, "desk/ada", true),
    ] {
        let answer = move |it: &ModelRequest| {
            let is_correction = json!(it.messages).to_string().contains("cannot be used");
            Ok(if is_correction {
                assert_eq!(it.schema, Some(receipt()));
                Answer::text(r#"{"cents": 5}"#)
            } else if it.messages.last().unwrap().text() == "one" {
                Answer::call("pay", r#"{"cents": 5}"#)
            } else {
                Answer::text(wrong)
            })
        };
        let place = Place::new().await;
        let (_agents, url) = serve(&place, Script::new().then(answer)).await;
        let client = client(&url, model).parameter("response_format", format(&receipt()));
        let pieces = chat(client.parameter("stream", is_streamed), &["one"]).await.unwrap();
        assert_eq!(pieces.concat(), r#"{"cents": 5}"#, "{wrong}");
        assert_eq!(place.paid(), [5]);
    }
}

#[tokio::test]
async fn an_answer_that_still_breaks_a_checked_keyword_gets_status_424() {
    let node = json!({ "properties": { "next": { "anyOf": [{ "$ref": "#/$defs/node" }, { "type": "null" }] } }, "type": "object" });
    let list = json!({ "$ref": "#/$defs/node", "$defs": { "node": node } });
    let closed = json!({ "properties": { "a": {} }, "additionalProperties": false });
    let pair = json!({ "prefixItems": [{ "type": "string" }], "items": { "type": "integer" } });
    let twice = json!([{ "$ref": "#" }, { "$ref": "#" }]);
    for (schema, fits, breaks, error) in [
        (receipt(), r#"{"cents": 5.0}"#, r#"{"cents": 5.5}"#, "/cents must have the type"),
        (receipt(), r#"{"cents": -5, "more": 1}"#, "{}", "lacks the field"),
        (json!({ "type": ["string", "null"] }), "null", "1", "must have the type"),
        (json!({ "type": "boolean", "nullable": true }), "null", "[]", "must have the type"),
        (json!({ "enum": ["a", 1] }), "1.0", r#""b""#, "values that the schema lists"),
        (json!({ "const": "a" }), r#""a""#, r#""b""#, "values that the schema lists"),
        (closed, r#"{"a": 1}"#, r#"{"b": 1}"#, "/b is not allowed"),
        (pair, r#"["a", 1]"#, r#"["a", 1, "b"]"#, "/2 must have the type"),
        (list, r#"{"next": {"next": null}}"#, r#"{"next": {"next": 1}}"#, "/next fits none"),
        (json!({ "allOf": [{}, { "type": "number", "minimum": 9 }] }), "1", "{}", "the type"),
        (json!({ "oneOf": [{ "type": "array" }] }), "[]", "{}", "fits none"),
        (json!({ "items": { "$ref": "#/a" }, "a": { "$ref": "#/a" } }), "[]", "[1]", "too complex"),
        (json!({ "items": { "anyOf": twice }, "type": "array" }), "[[]]", DEEP, "too complex"),
    ] {
        for (text, status) in [(fits, 200), (breaks, 424)] {
            let place = Place::new().await;
            let model = Script::new().then(move |_: &ModelRequest| Ok(Answer::text(text)));
            let (_agents, url) = serve(&place, model).await;
            let messages = json!([{ "role": "user", "content": "one" }]);
            let body = json!({ "model": "desk", "messages": messages, "response_format": format(&schema) });
            let response = post(&url, body).send().await.unwrap();
            assert_eq!(response.status(), status, "{schema}: {text}");
            has(response.text().await.unwrap(), if status == 200 { "choices" } else { error });
        }
    }
}

/// An answer at which a schema with two equal alternatives needs over a million steps.
const DEEP: &str = "[[[[[[[[[[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]]]]]]]]]]";
