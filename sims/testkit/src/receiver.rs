//! A collector that accepts spans as OTLP over HTTP, and stores them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use parking_lot::Mutex;
use prost::Message;
use tokio::net::TcpListener;

/// Timeout of tests. Much longer than any test takes.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A span as the collector received it.
#[derive(Clone, Debug)]
pub struct Received {
    /// The service name of the program that sent it.
    pub service: String,
    pub name: String,
    pub trace: String,
    pub span: String,
    /// Empty if the span has no parent.
    pub parent: String,
    pub state: String,
    /// 1 is internal, 2 is server, 3 is client.
    pub kind: i32,
    /// True if the status of the span is an error.
    pub is_error: bool,
    pub attributes: BTreeMap<String, String>,
    /// Names of the attributes that arrived as integers.
    pub integers: BTreeSet<String>,
    /// The attributes of the program that sent it.
    pub resource: BTreeMap<String, String>,
    pub events: Vec<String>,
}

/// A collector on its own port.
#[derive(Clone)]
pub struct Receiver {
    address: SocketAddr,
    received: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    spans: Mutex<Vec<Received>>,
    refuses: AtomicBool,
    rejects: AtomicI64,
}

impl Receiver {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let received = Arc::new(Shared::default());
        let router = Router::new().route("/v1/traces", post(take)).with_state(received.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { address, received }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Sets whether the collector responds with an error from now on.
    pub fn refuse(&self, refuses: bool) {
        self.received.refuses.store(refuses, Ordering::SeqCst);
    }

    /// Makes the collector report `spans` rejected spans in each response from now on.
    pub fn reject(&self, spans: i64) {
        self.received.rejects.store(spans, Ordering::SeqCst);
    }

    pub fn spans(&self) -> Vec<Received> {
        self.received.spans.lock().clone()
    }

    /// Waits until `holds` returns true for the received spans, and returns them.
    pub async fn until(&self, what: &str, holds: impl Fn(&[Received]) -> bool) -> Vec<Received> {
        let held = crate::holds_within(TIMEOUT, || holds(&self.spans())).await;
        assert!(held, "timed out waiting for {what}; {:#?}", self.spans());
        self.spans()
    }
}

async fn take(
    State(all): State<Arc<Shared>>,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, Vec<u8>) {
    if all.refuses.load(Ordering::SeqCst) {
        return (StatusCode::BAD_REQUEST, Vec::new());
    }
    assert_eq!(headers["content-type"], "application/x-protobuf");
    let request = ExportTraceServiceRequest::decode(body).unwrap();
    for resource in request.resource_spans {
        let about = texts(resource.resource.unwrap().attributes);
        for span in resource.scope_spans.into_iter().flat_map(|scope| scope.spans) {
            let received = Received {
                service: about["service.name"].clone(),
                name: span.name,
                trace: hexadecimal(&span.trace_id),
                span: hexadecimal(&span.span_id),
                parent: hexadecimal(&span.parent_span_id),
                state: span.trace_state,
                kind: span.kind,
                is_error: span.status.is_some_and(|status| status.code == 2),
                integers: integers(&span.attributes),
                attributes: texts(span.attributes),
                resource: about.clone(),
                events: span.events.into_iter().map(|event| event.name).collect(),
            };
            all.spans.lock().push(received);
        }
    }
    let rejected_spans = all.rejects.load(Ordering::SeqCst);
    let partial_success = (rejected_spans > 0).then(|| ExportTracePartialSuccess {
        rejected_spans,
        error_message: "too many attributes".into(),
    });
    (StatusCode::OK, ExportTraceServiceResponse { partial_success }.encode_to_vec())
}

fn integers(attributes: &[KeyValue]) -> BTreeSet<String> {
    let is_integer = |one: &&KeyValue| {
        matches!(one.value.as_ref().and_then(|any| any.value.as_ref()), Some(Value::IntValue(_)))
    };
    attributes.iter().filter(is_integer).map(|one| one.key.clone()).collect()
}

fn texts(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let text = |value: Option<AnyValue>| match value.and_then(|any| any.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    };
    attributes.into_iter().map(|KeyValue { key, value, .. }| (key, text(value))).collect()
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
