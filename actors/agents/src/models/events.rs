//! The events of a response, within bounds on their size and their time.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde_json::Value;
use sse_stream::SseStream;
use tokio::time::{Instant, timeout};

use crate::ModelError;
use crate::models::refusal::{Refusal, Secrets, excerpt, status_of};

const EVENT_BYTES_MAX: usize = 1 << 20;
const ANSWER_BYTES_MAX: usize = 4 << 20;
const CALLS_MAX: usize = 128;

/// The JSON events of a stream. A response without a stream is one event.
pub struct Events {
    data: BoxStream<'static, Result<String, ModelError>>,
    secrets: Secrets,
    progress: Progress,
    is_whole: bool,
}

/// The size of an answer so far, which the reader of the events reports.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<AtomicUsize>);

/// The time limits of one request.
pub(crate) struct Patience {
    since: Instant,
    start_max: Duration,
    silence_max: Duration,
    progress: Progress,
}

/// The body of a response.
pub(crate) struct Body {
    pub(crate) response: reqwest::Response,
    pub(crate) patience: Patience,
    pub(crate) secrets: Secrets,
}

impl Events {
    pub(crate) async fn new(mut body: Body) -> Result<Self, ModelError> {
        let (secrets, progress) = (body.secrets.clone(), body.patience.progress.clone());
        let mut first = body.up_to(1).await?;
        // Some servers ignore `stream`, and some name the wrong content type.
        let kind = body.response.headers().get("content-type");
        let is_json = kind.is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
        let is_whole = first.trim_ascii_start().first().map_or(is_json, |it| b"{<".contains(it));
        let data = if is_whole {
            first.extend(body.up_to(ANSWER_BYTES_MAX).await?);
            stream::iter([Ok(String::from_utf8_lossy(&first).into_owned())]).boxed()
        } else {
            streamed(first, body)
        };
        Ok(Self { data, secrets, progress, is_whole })
    }

    /// Returns the next event, or `None` at the end.
    ///
    /// # Errors
    /// Returns an error if the stream breaks, falls silent or is no JSON, or if the event reports an error.
    pub async fn read(&mut self) -> Result<Option<Value>, ModelError> {
        let Some(data) = self.data.try_next().await? else { return Ok(None) };
        if data.trim() == "[DONE]" {
            self.is_whole = true;
            return Ok(None);
        }
        let event: Value = serde_json::from_str(&data).map_err(|why| match why.is_eof() {
            true => self.progress.cut(),
            false => ModelError::Unreadable(format!("it is not JSON: {why}")),
        })?;
        let itself = if event["type"] == "error" { &event } else { &Value::Null };
        let errors = [&event["error"], &event["response"]["error"], itself];
        let failure = errors.iter().find(|it| !it.is_null()).map(|it| self.failure(it));
        failure.map_or(Ok(Some(event)), Err)
    }

    /// Returns true if the response has shown that no event is missing.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_whole
    }

    fn failure(&self, error: &Value) -> ModelError {
        let text = self.secrets.hide(&error.to_string());
        match (status_of(error), self.progress.bytes()) {
            (Some(status), 0) => Refusal { status, text: &text, retry_after: None }.error(),
            (None, 0) => ModelError::Unreadable(format!("the server reports {}", excerpt(&text))),
            (Some(status), _) => {
                self.progress.aborted(format!("the server reports status {status}"))
            }
            (None, _) => self.progress.aborted("the server reports an error".into()),
        }
    }
}

/// Returns the data of server-sent events.
fn streamed(first: Vec<u8>, body: Body) -> BoxStream<'static, Result<String, ModelError>> {
    let rest = stream::try_unfold(Some(body), |body| async {
        let Some(mut body) = body else { return Ok::<_, ModelError>(None) };
        Ok(Some(match body.chunk().await? {
            Some(chunk) => (chunk, Some(body)),
            // The last event may lack its empty line.
            None => (b"\n\n".to_vec(), None),
        }))
    });
    let unparsed = Arc::new(AtomicUsize::new(0));
    let counted = unparsed.clone();
    let chunks = stream::iter([Ok(first)]).chain(rest).map(move |chunk| {
        let chunk = chunk?;
        match counted.fetch_add(chunk.len(), Relaxed) {
            ..=EVENT_BYTES_MAX => Ok(Cursor::new(chunk)),
            _ => Err(ModelError::Unreadable("an event is longer than 1 MiB".into())),
        }
    });
    let data = SseStream::from_bytes_stream(chunks).map(move |event| {
        unparsed.store(0, Relaxed);
        event.map(|it| it.data.unwrap_or_default()).map_err(|why| match why {
            sse_stream::Error::Body(why) => {
                *why.downcast().expect("chunks fail with a `ModelError`")
            }
            other => ModelError::Unreadable(other.to_string()),
        })
    });
    data.try_filter(|it| std::future::ready(!it.trim().is_empty())).boxed()
}

impl Progress {
    /// Reports the bytes and the calls of the answer so far. From its first byte on, `silence_max` applies.
    ///
    /// # Errors
    /// Returns an error if the answer is too large.
    pub fn report(&self, bytes: usize, calls: usize) -> Result<(), ModelError> {
        self.0.store(bytes, Relaxed);
        if bytes > ANSWER_BYTES_MAX || calls > CALLS_MAX {
            let why = "it has more than 4 MiB, or more than 128 calls";
            return Err(ModelError::Unreadable(why.into()));
        }
        Ok(())
    }

    /// Returns the error for a stream that has ended too early.
    pub fn cut(&self) -> ModelError {
        ModelError::Cut { after_bytes: self.bytes() }
    }

    /// Returns the error for an answer that the server has given up.
    pub fn aborted(&self, why: String) -> ModelError {
        ModelError::Aborted { after_bytes: self.bytes(), why }
    }

    fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Patience {
    pub(crate) fn new(start_max: Duration, silence_max: Duration, progress: Progress) -> Self {
        Self { since: Instant::now(), start_max, silence_max, progress }
    }

    /// Returns the time that is left until the answer must begin.
    pub(crate) fn until_start(&self) -> Duration {
        self.start_max.saturating_sub(self.since.elapsed())
    }

    /// Waits for the server's next bytes.
    pub(crate) async fn wait<T>(&self, bytes: impl Future<Output = T>) -> Result<T, ModelError> {
        // A server that reasons in secret sends a first event at once, so only output counts as the start.
        let (setting, limit, left) = match self.progress.bytes() {
            0 => ("start_max", self.start_max, self.until_start()),
            _ => ("silence_max", self.silence_max, self.silence_max),
        };
        timeout(left, bytes).await.map_err(|_| {
            let why =
                format!("the server was silent for {limit:?}; raise `{setting}` if it is slow");
            self.progress.aborted(why)
        })
    }
}

impl Body {
    async fn chunk(&mut self) -> Result<Option<Vec<u8>>, ModelError> {
        let chunk = self.patience.wait(self.response.chunk()).await?;
        Ok(chunk.map_err(|_| self.patience.progress.cut())?.map(Vec::from))
    }

    /// Reads to the end, or until it has at least `max` bytes.
    pub(crate) async fn up_to(&mut self, max: usize) -> Result<Vec<u8>, ModelError> {
        let mut bytes = Vec::new();
        while bytes.len() < max
            && let Some(chunk) = self.chunk().await?
        {
            bytes.extend(chunk);
        }
        Ok(bytes)
    }
}
