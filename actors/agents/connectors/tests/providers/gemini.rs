//! The rules of Gemini's API, and the tests of its own settings.

use axum::http::HeaderMap;
use serde_json::{Value, json};
use umbel_agents::{CachedTokens, Finish, ModelError, ModelRequest};

use crate::mock::*;
use crate::suite::{add_step, ask, hi, with_tools};

pub(crate) struct Gemini;

/// The signatures of the text and of the first call.
const SIGNATURES: [&str; 2] = ["VEVYVA==", "Q0FMTA=="];

impl Dialect for Gemini {
    type Protocol = umbel_connectors::providers::GenerateContent;
    const NAME: &str = "gcp.gemini";
    const MODEL: &str = "gemini-3-pro-preview";
    const PATH: &str = "models/gemini-3-pro-preview:streamGenerateContent?alt=sse";
    const KEY: (&str, &str) = ("x-goog-api-key", "");
    const CACHED: CachedTokens = CachedTokens::new(60, 0);

    fn read(_: &HeaderMap, body: &Value) -> Result<Seen, String> {
        let (config, calling) =
            (&body["generationConfig"], &body["toolConfig"]["functionCallingConfig"]);
        only(body, "contents systemInstruction tools toolConfig generationConfig")?;
        only(
            config,
            "maxOutputTokens temperature responseMimeType responseJsonSchema thinkingConfig",
        )?;
        rule(calling.is_null() || body["tools"].is_array(), "a choice needs tools")?;
        let is_json = config["responseMimeType"] == "application/json";
        rule(config["responseJsonSchema"].is_null() || is_json, "a schema needs JSON")?;
        let mut seen = Seen {
            instructions: string(&body["systemInstruction"]["parts"][0]["text"]),
            choice: match (calling["mode"].as_str(), calling["allowed_function_names"][0].as_str())
            {
                (Some("ANY"), name) => name.unwrap_or("required").into(),
                (mode, _) => mode.unwrap_or("AUTO").to_lowercase(),
            },
            schema: config["responseJsonSchema"].clone(),
            limit: config["maxOutputTokens"].as_u64().ok_or("the limit is missing")?,
            temperature: config["temperature"].as_f64(),
            ..Seen::default()
        };
        for function in listed(&body["tools"][0]["functionDeclarations"]) {
            let starts_well =
                string(&function["name"]).starts_with(|it: char| it.is_alphabetic() || it == '_');
            rule(
                starts_well && function["description"] != "",
                "a function needs a name and a description",
            )?;
            seen.tools.push(tool(&function["name"], &function["parametersJsonSchema"])?);
        }
        let (mut before, mut open) = (&Value::Null, Vec::new());
        for content in listed(&body["contents"]) {
            let parts = listed(&content["parts"]);
            rule(content["role"] == "user" || before == "user", "the model must follow the user")?;
            before = &content["role"];
            let named = |field: &str| {
                let all = parts.iter().filter_map(|it| it.get(field));
                Vec::from_iter(all.map(|it| [it["name"].clone(), it["id"].clone()]))
            };
            rule(
                named("functionResponse") == open,
                "each call needs its response in the next content",
            )?;
            open = named("functionCall");
            read_signatures(parts, &mut seen)?;
            parts.iter().try_for_each(|it| read_part(it, &mut seen))?;
        }
        Ok(seen)
    }

    fn answer(text: &[&str], calls: &[(&str, Value)], end: Stop) -> Vec<Value> {
        let mut parts =
            Vec::from_iter(calls.first().map(|_| json!({ "text": THOUGHT, "thought": true })));
        parts.extend(text.iter().map(|it| json!({ "text": it })));
        for (at, (name, arguments)) in calls.iter().enumerate() {
            let mut part = json!({ "functionCall": { "name": name, "args": arguments } });
            if at == 0 {
                parts.last_mut().unwrap()["thoughtSignature"] = SIGNATURES[0].into();
                part["thoughtSignature"] = SIGNATURES[1].into();
            }
            parts.push(part);
        }
        let reason = match end {
            Stop::Complete => "STOP",
            Stop::Length => "MAX_TOKENS",
            Stop::Refused => "SAFETY",
            Stop::Failed => "MALFORMED_FUNCTION_CALL",
        };
        let usage = json!({
            "promptTokenCount": 100, "cachedContentTokenCount": 60,
            "candidatesTokenCount": 10, "thoughtsTokenCount": 30, "totalTokenCount": 140,
        });
        let chunks = parts
            .iter()
            .map(|it| json!({ "candidates": [{ "content": { "role": "model", "parts": [it] } }] }));
        chunks
            .chain([json!({ "candidates": [{ "finishReason": reason }], "usageMetadata": usage })])
            .collect()
    }

    fn whole() -> Value {
        let mut body = Self::answer(&[], &[], Stop::Complete).pop().unwrap();
        body["candidates"][0]["content"] = json!({ "role": "model", "parts": [{ "text": "Hi" }] });
        body
    }

    fn error(trouble: Trouble) -> (u16, Value) {
        let full =
            "The input token count (5000) exceeds the maximum number of tokens allowed (4096).";
        let (code, status, message) = match trouble {
            Trouble::Overloaded | Trouble::OverloadedEvent => {
                (503, "UNAVAILABLE", "The model is overloaded.")
            }
            Trouble::Full => (400, "INVALID_ARGUMENT", full),
            Trouble::Unpaid => (
                429,
                "RESOURCE_EXHAUSTED",
                "Quota exceeded: GenerateRequestsPerDayPerProjectPerModel",
            ),
        };
        (code, json!({ "error": { "code": code, "status": status, "message": message } }))
    }
}

fn read_signatures(parts: &[Value], seen: &mut Seen) -> Result<(), String> {
    let Some(first) = parts.iter().position(|it| it.get("functionCall").is_some()) else {
        return Ok(());
    };
    let signature = parts[first]["thoughtSignature"]
        .as_str()
        .ok_or("Function call is missing a thought_signature")?;
    rule(
        [SIGNATURES[1], "skip_thought_signature_validator"].contains(&signature),
        "Corrupted thought signature",
    )?;
    let all = Vec::from_iter(parts.iter().map(|it| it["thoughtSignature"].as_str()));
    seen.is_signed |= all.starts_with(&[None, Some(SIGNATURES[0]), Some(SIGNATURES[1])])
        && all[3..].iter().all(Option::is_none);
    Ok(())
}

fn read_part(part: &Value, seen: &mut Seen) -> Result<(), String> {
    if let Some(response) = part.get("functionResponse") {
        rule(response["response"].is_object(), "a response must be an object")?;
        seen.texts.push(string(&response["response"]["result"]));
        return listed(&response["parts"]).iter().try_for_each(|it| read_part(it, seen));
    }
    seen.files.extend(part["inlineData"]["data"].as_str().map(String::from));
    seen.texts.extend(part["text"].as_str().map(String::from));
    rule(
        part.get("functionCall").is_none_or(|it| it["args"].is_object()),
        "args must be an object",
    )?;
    rule(part["text"] != "", "a text must not be empty")
}

#[tokio::test]
async fn the_users_generation_config_is_merged_below_the_budget_and_the_turn() {
    let mock = Mock::<Gemini>::start().await;
    let thinking = json!({ "thinkingLevel": "low" });
    let config = json!({ "thinkingConfig": thinking, "maxOutputTokens": 900, "temperature": 1.5 });
    let client =
        mock.client().model("models/gemini-3-pro-preview").parameter("generationConfig", config);
    ask(&client, &ModelRequest { temperature: Some(0.5), ..hi() }).await.unwrap();
    let expected =
        json!({ "thinkingConfig": thinking, "maxOutputTokens": 100, "temperature": 0.5 });
    assert_eq!(mock.seen().body["generationConfig"], expected);
}

/// A gateway that has its own names for Gemini's models.
struct Gateway;

impl Dialect for Gateway {
    type Protocol = umbel_connectors::providers::GenerateContent;
    const NAME: &str = Gemini::NAME;
    const MODEL: &str = "google/gemini-3-pro-preview:fast";
    const PATH: &str = "models/google/gemini-3-pro-preview:fast:streamGenerateContent?alt=sse";
    const KEY: (&str, &str) = Gemini::KEY;

    fn read(headers: &HeaderMap, body: &Value) -> Result<Seen, String> {
        Gemini::read(headers, body)
    }

    fn answer(text: &[&str], calls: &[(&str, Value)], end: Stop) -> Vec<Value> {
        Gemini::answer(text, calls, end)
    }

    fn whole() -> Value {
        Gemini::whole()
    }

    fn error(trouble: Trouble) -> (u16, Value) {
        Gemini::error(trouble)
    }
}

#[tokio::test]
async fn a_gateway_gets_its_own_name_of_the_model() {
    let mock = Mock::<Gateway>::start().await;
    assert_eq!(ask(&mock.client(), &hi()).await.unwrap().text, "Hello there.");
}

#[tokio::test]
async fn reasoning_that_is_stored_under_a_gateways_name_goes_back_only_to_that_model() {
    for (model, is_own) in [(Gateway::MODEL, true), ("google/gemini-3-flash-preview:fast", false)] {
        let (mock, mut request) = (Mock::<Gateway>::start().await, with_tools(&["shop.pay"]));
        mock.calls(&[("shop_pay", json!({ "cents": 1 })), ("shop_pay", json!({ "cents": 2 }))]);
        let mut answer = ask(&mock.client(), &request).await.unwrap();
        answer.opaque.get_mut("gemini/1").unwrap()["origin"]["model"] = model.into();
        add_step(&mut request, answer);
        ask(&mock.client(), &request).await.unwrap();
        assert_eq!(mock.seen().is_signed, is_own, "{:#}", mock.seen().body);
    }
}

#[tokio::test]
async fn a_blocked_prompt_is_a_refusal() {
    let mock = Mock::<Gemini>::start().await;
    mock.push(Reply::Events(vec![json!({ "promptFeedback": { "blockReason": "SAFETY" } })]));
    assert_eq!(ask(&mock.client(), &hi()).await.unwrap().finish, Finish::Refused);
}

#[tokio::test]
async fn an_unknown_finish_reason_is_no_error_that_passes() {
    let mock = Mock::<Gemini>::start().await;
    let content = json!({ "role": "model", "parts": [{ "text": "Hi" }] });
    let last = json!({ "candidates": [{ "content": content, "finishReason": "NO_IMAGE" }] });
    mock.push(Reply::Events(vec![last]));
    let error = ask(&mock.client(), &hi()).await.unwrap_err();
    assert!(matches!(error, ModelError::Unreadable(_)), "{error}");
}
