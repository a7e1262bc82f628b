//! A server that refuses each request which breaks a rule of its provider.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use umbel_agents::models::{Client, Protocol};
use umbel_agents::{Attachment, CachedTokens, Usage};

pub(crate) const KEY: &str = "open-sesame";
/// The count of each answer. Each provider reports 60 cached and 30 reasoning tokens in its own way.
pub(crate) const USAGE: Usage = Usage { input: 100, output: 40 };
pub(crate) const THOUGHT: &str = "I must pay.";

/// The rules and the words of a provider.
pub(crate) trait Dialect: 'static {
    type Protocol: Protocol;
    const NAME: &str;
    const MODEL: &str;
    const PATH: &str;
    /// The header of the key, and the text before the key.
    const KEY: (&str, &str);
    /// The cached tokens of each answer.
    const CACHED: CachedTokens = CachedTokens::new(60, 25);

    /// Returns the content of a request, or the rule that it breaks.
    fn read(headers: &HeaderMap, body: &Value) -> Result<Seen, String>;

    /// Returns the events of an answer. One with calls has signed reasoning. The last event ends the answer.
    fn answer(text: &[&str], calls: &[(&str, Value)], end: Stop) -> Vec<Value>;

    /// Returns the answer "Hi" of a server that does not stream.
    fn whole() -> Value;

    /// Returns the status and the body of an error.
    fn error(trouble: Trouble) -> (u16, Value);
}

/// The content of a request, in the same form for all providers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
    pub(crate) instructions: String,
    /// The texts of the user and of the results.
    pub(crate) texts: Vec<String>,
    /// The files in Base64.
    pub(crate) files: Vec<String>,
    /// The names and the schemas.
    pub(crate) tools: Vec<(String, Value)>,
    /// `auto`, `none`, `required`, or the name of the tool that the model must call.
    pub(crate) choice: String,
    pub(crate) schema: Value,
    pub(crate) limit: u64,
    pub(crate) temperature: Option<f64>,
    /// True if all reasoning and all signatures of the mock's answer came back unchanged and in their places.
    pub(crate) is_signed: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Stop {
    Complete,
    Length,
    Refused,
    Failed,
}

#[derive(Clone, Copy)]
pub(crate) enum Trouble {
    Overloaded,
    /// An overload that an event of the stream reports.
    OverloadedEvent,
    /// 5,000 tokens for a window of 4,096.
    Full,
    Unpaid,
}

#[derive(Clone)]
pub(crate) enum Reply {
    Events(Vec<Value>),
    /// These events, and then silence.
    Stalled(Vec<Value>),
    Status(u16, Value),
}

pub(crate) struct Mock<D> {
    url: String,
    state: Arc<Mutex<State>>,
    dialect: PhantomData<D>,
}

#[derive(Default)]
struct State {
    replies: VecDeque<Reply>,
    seen: Vec<Seen>,
    refused: Option<(String, Reply)>,
}

impl<D: Dialect> Mock<D> {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/v1", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        let router = Router::new().fallback(
            move |uri: Uri, headers: HeaderMap, Json(body): Json<Value>| async move {
                respond(shared.lock().reply::<D>(&uri, headers, body))
            },
        );
        tokio::spawn(async { axum::serve(listener, router).await });
        Self { url, state, dialect: PhantomData }
    }

    pub(crate) fn client(&self) -> Client<D::Protocol> {
        Client::at(&self.url).unwrap().model(D::MODEL).key(KEY)
    }

    /// Queues a reply. Without one, the mock says "Hello there."
    pub(crate) fn push(&self, reply: Reply) {
        self.state.lock().replies.push_back(reply);
    }

    /// Sets the reply to each request with this file.
    pub(crate) fn refuse(&self, file: &Attachment, reply: Reply) {
        self.state.lock().refused = Some((file.base64().into(), reply));
    }

    pub(crate) fn calls(&self, calls: &[(&str, Value)]) {
        self.push(Reply::Events(D::answer(&["Paying."], calls, Stop::Complete)));
    }

    /// Returns the last request that has kept the rules.
    pub(crate) fn seen(&self) -> Seen {
        self.state.lock().seen.last().unwrap().clone()
    }

    pub(crate) fn requests(&self) -> usize {
        self.state.lock().seen.len()
    }
}

impl State {
    fn reply<D: Dialect>(&mut self, uri: &Uri, headers: HeaderMap, body: Value) -> Reply {
        let refusal =
            |status, why: String| Reply::Status(status, json!({ "error": { "message": why } }));
        let mut keys = ["authorization", "x-api-key", "x-goog-api-key"].into_iter();
        let has_others = keys.any(|it| it != D::KEY.0 && headers.contains_key(it));
        let key = headers.get(D::KEY.0).map_or("", |it| it.to_str().unwrap());
        if has_others || key.strip_prefix(D::KEY.1) != Some(KEY) {
            return refusal(401, format!("wrong key {key}"));
        }
        if uri.to_string() != format!("/v1/{}", D::PATH) {
            return refusal(404, uri.to_string());
        }
        match D::read(&headers, &body) {
            Ok(seen) => self.seen.push(Seen { headers, body, ..seen }),
            Err(rule) => return refusal(400, rule),
        }
        if let Some((file, reply)) = &self.refused
            && self.seen.last().unwrap().files.contains(file)
        {
            return reply.clone();
        }
        let hello = || Reply::Events(D::answer(&["Hello ", "there."], &[], Stop::Complete));
        self.replies.pop_front().unwrap_or_else(hello)
    }
}

fn respond(reply: Reply) -> Response {
    let (events, stalls) = match reply {
        Reply::Events(events) => (events, false),
        Reply::Stalled(events) => (events, true),
        Reply::Status(status, body) => {
            let headers = [("retry-after", "2.5"), ("location", "/moved")];
            return (StatusCode::from_u16(status).unwrap(), headers, Json(body)).into_response();
        }
    };
    let texts = events.into_iter().map(|it| match it["type"].as_str() {
        Some(name) => Ok::<_, Infallible>(format!("event: {name}\ndata: {it}\n\n")),
        None => Ok(format!("data: {it}\r\n\r\n")),
    });
    let body = Body::from_stream(stream::iter(texts).chain(stream::pending().take(stalls.into())));
    ([("content-type", "text/event-stream")], body).into_response()
}

pub(crate) fn rule(holds: bool, text: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(text.into()) }
}

/// Refuses the fields of an object that are not in the list.
pub(crate) fn only(object: &Value, known: &str) -> Result<(), String> {
    let mut names = object.as_object().ok_or("an object is expected")?.keys();
    let other = names.find(|name| known.split(' ').all(|it| it != *name));
    other.map_or(Ok(()), |name| Err(format!("there is no field {name}")))
}

/// Returns a name or an id of 1 to 64 letters, digits, `_` and `-`.
pub(crate) fn word(value: &Value) -> Result<String, String> {
    let word = string(value);
    let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
    rule(
        is_plain && (1..=64).contains(&word.len()),
        &format!("{value} does not match the pattern"),
    )?;
    Ok(word)
}

pub(crate) fn tool(name: &Value, schema: &Value) -> Result<(String, Value), String> {
    rule(
        schema["type"] == "object" && schema["properties"].is_object(),
        "a schema needs an object",
    )?;
    let mut fields = schema["properties"].as_object().unwrap().values();
    rule(
        fields.all(|it| it.is_object() && (it["type"] != "array" || it["items"].is_object())),
        "a field is invalid",
    )?;
    Ok((word(name)?, schema.clone()))
}

/// Returns the Base64 of a data URL.
pub(crate) fn data(url: &Value) -> Result<String, String> {
    let url = string(url);
    let parts = url.strip_prefix("data:").and_then(|it| it.split_once(";base64,"));
    Ok(parts.ok_or("a file needs a data URL")?.1.into())
}

pub(crate) fn listed(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

pub(crate) fn string(value: &Value) -> String {
    value.as_str().unwrap_or_default().into()
}
