//! The HTTP client that sends batches of spans.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::header::CONTENT_TYPE;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response, ResponseBodyTooLarge};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use parking_lot::Mutex;
use prost::Message;
use reqwest::blocking;
use tokio::time::Instant;

use crate::certificates::Certificates;

/// Maximum size of a response that is read. The exporter's own clients have the same limit.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// Sends batches, and records how many spans the collector rejected, which the exporter does not
/// report.
#[derive(Debug)]
pub(crate) struct Client {
    http: blocking::Client,
    export: Arc<Export>,
}

/// The export in progress. A single thread exports, one batch at a time.
#[derive(Debug, Default)]
pub(crate) struct Export {
    deadline: Mutex<Option<Instant>>,
    rejected: Mutex<Option<Rejected>>,
}

/// Spans that a collector rejected in a successful response.
#[derive(Debug, PartialEq)]
pub(crate) struct Rejected {
    pub(crate) spans: usize,
    pub(crate) why: String,
}

impl Export {
    /// Begins an export that must finish within `within`, including its retries.
    pub(crate) fn begin(&self, within: Duration) {
        *self.deadline.lock() = Some(Instant::now() + within);
        *self.rejected.lock() = None;
    }

    /// Ends the export, and returns the spans that the collector rejected.
    pub(crate) fn end(&self) -> Option<Rejected> {
        self.rejected.lock().take()
    }
}

impl Client {
    /// Creates a client on a separate thread: creating a blocking client panics inside an async
    /// runtime.
    pub(crate) fn new(certificates: Certificates, export: Arc<Export>) -> Result<Self, String> {
        let make = move || {
            // A collector does not redirect, and the headers may contain a token.
            let builder = blocking::Client::builder().redirect(reqwest::redirect::Policy::none());
            certificates.add_to(builder).build()
        };
        let thread = std::thread::Builder::new().name("umbel-telemetry".into()).spawn(make);
        let made = thread.map_err(|why| why.to_string())?.join();
        let made = made.map_err(|_| "the HTTP client panicked".to_owned())?;
        Ok(Self { http: made.map_err(|why| why.to_string())?, export })
    }

    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let mut request = blocking::Request::try_from(request)?;
        if let Some(deadline) = *self.export.deadline.lock() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err("the export timed out".into());
            }
            *request.timeout_mut() = Some(left);
        }
        let mut answer = self.http.execute(request)?;
        let (status, headers) = (answer.status(), std::mem::take(answer.headers_mut()));
        let mut body = Vec::new();
        answer.take(ANSWER_BYTES_MAX as u64 + 1).read_to_end(&mut body)?;
        if body.len() > ANSWER_BYTES_MAX {
            return Err(Box::new(ResponseBodyTooLarge::new()));
        }
        let kind = headers.get(CONTENT_TYPE).map_or(&b""[..], |kind| kind.as_bytes());
        *self.export.rejected.lock() = status.is_success().then(|| rejected(kind, &body)).flatten();
        let mut response = Response::new(Bytes::from(body));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }
}

#[async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.send(request)
    }
}

/// Returns the rejected spans that a successful response reports. An empty response means that all
/// were accepted.
fn rejected(kind: &[u8], body: &[u8]) -> Option<Rejected> {
    if kind.starts_with(b"text/html") {
        let why =
            "the endpoint returned a web page: check that it is the URL of a collector".to_owned();
        return Some(Rejected { spans: usize::MAX, why });
    }
    let partial = ExportTraceServiceResponse::decode(body).ok()?.partial_success?;
    let spans = usize::try_from(partial.rejected_spans).ok().filter(|spans| *spans > 0)?;
    let why = format!("the collector rejected {spans} spans: {}", partial.error_message);
    Some(Rejected { spans, why })
}

#[cfg(test)]
mod tests;
