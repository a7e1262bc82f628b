//! A server whose responses a test writes by hand.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use umbel_agents::models::OpenAi;
use umbel_agents::*;

pub(crate) struct Stub {
    pub(crate) client: OpenAi,
    pub(crate) requests: Arc<Mutex<Vec<Value>>>,
}

impl Stub {
    pub(crate) async fn new(
        respond: impl Fn(&HeaderMap, &Value) -> Response + Clone + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = OpenAi::at(&format!("http://{}/v1", listener.local_addr().unwrap())).unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        let router = Router::new().fallback(move |headers: HeaderMap, Json(body): Json<Value>| {
            let response = respond(&headers, &body);
            seen.lock().push(body);
            async { response }
        });
        tokio::spawn(async { axum::serve(listener, router).await });
        Self { client, requests }
    }

    pub(crate) async fn answering(deltas: Vec<Value>) -> Self {
        Self::new(move |_, _| stream(&deltas, "stop").into_response()).await
    }

    /// Returns the body that the client sends for a request.
    pub(crate) async fn sent(&self, request: &ModelRequest) -> Value {
        self.client.call(request, &|_| {}).await.unwrap();
        self.last()
    }

    pub(crate) fn last(&self) -> Value {
        self.requests.lock().last().unwrap().clone()
    }
}

pub(crate) fn stream(deltas: &[Value], reason: &str) -> String {
    let choices = deltas.iter().map(|it| json!({ "delta": it }));
    let choices = choices.chain([json!({ "finish_reason": reason })]);
    let events: Vec<_> =
        choices.map(|it| format!("data: {}\n\n", json!({ "choices": [it] }))).collect();
    events.concat() + "data: [DONE]\n\n"
}

pub(crate) fn hello() -> Response {
    stream(&[json!({ "content": "Hello." })], "stop").into_response()
}

pub(crate) fn refusal(status: u16, message: &str) -> Response {
    let body = json!({ "error": { "message": message } });
    (StatusCode::from_u16(status).unwrap(), Json(body)).into_response()
}

pub(crate) fn hi() -> ModelRequest {
    let messages = vec![ChatMessage::User("Hi".into())];
    ModelRequest { messages, output_tokens_max: 100, ..ModelRequest::default() }
}

/// Calls the model as an agent does.
pub(crate) async fn call(client: &OpenAi) -> Result<Answer, ModelError> {
    client.call_once(&hi(), &|_| {}).await
}
