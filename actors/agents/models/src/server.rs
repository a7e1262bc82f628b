//! A model server for tests.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::serve::ListenerExt;
use axum::{Json, Router};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;
use umbel_agents::{Answer, ChatMessage, Finish, Model, ModelRequest, ToolCall};

use crate::OpenAi;

/// A server on a free loopback port that serves a model, usually a script, until it is dropped.
pub struct ModelServer {
    url: String,
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<io::Result<()>>,
}

/// The misbehaviour of a [`ModelServer`] in one response.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Fault {
    /// This status, with `Retry-After: 0`.
    Status(u16),
    /// No byte at all.
    Silence,
    /// Only so many bytes.
    CutAfter(usize),
    /// A delay before each word.
    Slow(Duration),
    /// This body, such as a recording of a real server.
    Body(String),
}

struct Shared {
    model: Box<dyn Model>,
    faults: Mutex<VecDeque<Fault>>,
    last: Mutex<Value>,
    open: Arc<()>,
}

impl ModelServer {
    /// Starts a server.
    ///
    /// # Errors
    /// Returns an error if no loopback port can be bound.
    pub async fn start(model: impl Model) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/v1", listener.local_addr()?);
        let shared = Arc::new(Shared {
            model: Box::new(model),
            faults: Mutex::default(),
            last: Mutex::default(),
            open: Arc::default(),
        });
        let router = Router::new().fallback(respond).with_state(shared.clone());
        let serve = axum::serve(listener.tap_io(|it| _ = it.set_nodelay(true)), router);
        Ok(Self { url, shared, _task: AbortOnDropHandle::new(tokio::spawn(serve.into_future())) })
    }

    /// Returns the URL for [`OpenAi::at`].
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns a client for this server.
    ///
    /// # Panics
    /// Panics if no HTTP client can be created.
    pub fn client(&self) -> OpenAi {
        OpenAi::at(&self.url).expect("the URL is valid").limits(self.shared.model.about())
    }

    /// Queues a fault. Each request takes one.
    pub fn inject(&self, fault: Fault) {
        self.shared.faults.lock().push_back(fault);
    }

    /// Returns the number of responses in progress.
    pub fn open_responses(&self) -> usize {
        Arc::strong_count(&self.shared.open) - 1
    }

    /// Returns the body of the last request.
    pub fn last_request(&self) -> Value {
        self.shared.last.lock().clone()
    }
}

async fn respond(State(shared): State<Arc<Shared>>, Json(body): Json<Value>) -> Response {
    let (open, fault) = (shared.open.clone(), shared.faults.lock().pop_front());
    let request = ModelRequest {
        messages: listed(&body["messages"]).map(message).collect(),
        ..ModelRequest::default()
    };
    *shared.last.lock() = body;
    let (mut room, delay) = match fault {
        Some(Fault::Status(status)) => {
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
            return (status, [("retry-after", "0"), ("location", "/moved")], "an injected fault")
                .into_response();
        }
        Some(Fault::Silence) => return std::future::pending().await,
        Some(Fault::Body(body)) => return body.into_response(),
        Some(Fault::CutAfter(bytes)) => (bytes, None),
        Some(Fault::Slow(delay)) => (usize::MAX, Some(delay)),
        None => (usize::MAX, None),
    };
    let events = match shared.model.call(&request, &|_| {}).await {
        Ok(answer) => events(&request, &answer),
        Err(why) => return (StatusCode::BAD_REQUEST, why.to_string()).into_response(),
    };
    let chunks = stream::iter(events).then(move |event| {
        let (_open, mut bytes) = (&open, format!("data: {event}\n\n").into_bytes());
        let is_broken = room == 0;
        bytes.truncate(room);
        room -= bytes.len();
        async move {
            if let Some(delay) = delay.or(is_broken.then_some(Duration::from_millis(1))) {
                tokio::time::sleep(delay).await;
            }
            if is_broken { Err(io::Error::other("an injected fault")) } else { Ok(bytes) }
        }
    });
    ([("content-type", "text/event-stream")], Body::from_stream(chunks)).into_response()
}

fn listed(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn message(message: &Value) -> ChatMessage {
    let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let call = |it: &Value| ToolCall {
        id: string(&it["id"]),
        name: string(&it["function"]["name"]),
        arguments: string(&it["function"]["arguments"]),
    };
    let text = string(&message["content"]);
    match message["role"].as_str() {
        Some("system") => ChatMessage::System(text),
        Some("tool") => ChatMessage::Tool { id: string(&message["tool_call_id"]), text },
        Some("assistant") => ChatMessage::Assistant(Answer {
            calls: listed(&message["tool_calls"]).map(call).collect(),
            ..Answer::text(text)
        }),
        _ => ChatMessage::User(text),
    }
}

fn events(request: &ModelRequest, answer: &Answer) -> Vec<String> {
    let words = answer.text.split_inclusive(' ').map(|word| json!({ "content": word }));
    let calls = answer.calls.iter().enumerate().map(|(index, it)| {
        let function = json!({ "name": it.name, "arguments": it.arguments });
        json!({ "tool_calls": [{ "index": index, "id": it.id, "function": function }] })
    });
    let reason = match answer.finish {
        Finish::Complete => "stop",
        Finish::Length => "length",
        Finish::Refused => "content_filter",
    };
    let estimate = (request.bytes() as u64 / 4, answer.bytes() as u64 / 4);
    let (input, output) = answer.usage.map_or(estimate, |it| (it.input, it.output));
    let usage = json!({ "prompt_tokens": input, "completion_tokens": output });
    let last = json!({ "choices": [{ "delta": {}, "finish_reason": reason }], "usage": usage });
    let deltas = words.chain(calls).map(|delta| json!({ "choices": [{ "delta": delta }] }));
    deltas.chain([last]).map(|it| it.to_string()).chain(["[DONE]".into()]).collect()
}
