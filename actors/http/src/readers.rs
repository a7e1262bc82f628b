//! The clients that read feeds. They have their own limit, so that they leave room for other requests.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use serde_json::Value;
use tokio::sync::Notify;

use crate::event::{Event, Retry};
use crate::last_event_id::IdUse;
use crate::options::HttpOptions;
use crate::problem::Problem;

/// The default limit of a server's readers.
pub(crate) const READERS_MAX: usize = 16_384;

/// The media type of server-sent events.
const EVENT_STREAM: HeaderValue = HeaderValue::from_static("text/event-stream");

const GAUGE: &str = "umbel_http_readers";

/// The readers of one server.
#[derive(Debug)]
pub(crate) struct Readers {
    options: HttpOptions,
    wanted_max: usize,
    /// The limit for which the process has file descriptors. The first reader sets it.
    max: OnceLock<usize>,
    count: Arc<AtomicUsize>,
    has_warned: AtomicBool,
}

/// An extension of a response that has feeds.
#[derive(Clone, Default)]
pub struct Reader {
    /// The options of the server once it has decided, or `None` if it has refused.
    verdict: Arc<OnceLock<Option<HttpOptions>>>,
    end: Option<Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>>,
    permit: Option<Arc<ReaderPermit>>,
    signals: Arc<Signals>,
}

/// The signals between the server, the feeds of a response, and its WebSocket.
#[derive(Default)]
pub(crate) struct Signals {
    /// Whether the client has items of a feed without positions. It is set only for a reader.
    pub(crate) is_repetition: OnceLock<bool>,
    /// True if the request is no GET, so that its client does not resume.
    pub(crate) is_answer: AtomicBool,
    /// True if the handler has not taken the client's last id, so that a new request would not resume.
    pub(crate) ignores_id: AtomicBool,
    /// True once the feeds have ended, although their last event may still be on its way.
    pub(crate) has_ended: AtomicBool,
    /// Makes a WebSocket close.
    pub(crate) stop: Notify,
}

/// A reader that the server has admitted.
pub(crate) struct Admitted {
    /// Resolves when the response has to end, because its module does.
    pub(crate) end: BoxFuture<'static, ()>,
    pub(crate) permit: Arc<ReaderPermit>,
    pub(crate) signals: Arc<Signals>,
}

/// A part of the limit, which is returned on drop.
pub(crate) struct ReaderPermit(Arc<AtomicUsize>);

impl Readers {
    pub(crate) fn new(wanted_max: usize, options: HttpOptions) -> Self {
        Self {
            options,
            wanted_max,
            max: OnceLock::new(),
            count: Arc::default(),
            has_warned: false.into(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    /// Gives a permit to a response that has feeds, or replaces the response by a refusal.
    pub(crate) fn admit(&self, response: &mut Response, is_repetition: bool, id_use: &IdUse) {
        let status = response.status();
        let Some(reader) = Reader::of(response) else { return };
        reader.signals.ignores_id.store(!id_use.is_taken(), Ordering::Relaxed);
        let _ = reader.signals.is_repetition.set(is_repetition);
        reader.permit = self.permit();
        let _ = reader.verdict.set(reader.permit.is_some().then(|| self.options.clone()));
        if reader.permit.is_some() {
            return;
        }
        if status == StatusCode::OK {
            make_unavailable(response, Retry::Later);
        } else {
            let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE)
                .detail("the server has too many readers")
                .retry_after(Duration::from_secs(15));
            *response = ([(CONNECTION, "close")], problem).into_response();
        }
    }

    fn permit(&self) -> Option<Arc<ReaderPermit>> {
        let max = *self.max.get_or_init(|| make_room(self.wanted_max, self.options.connections));
        let before = self.count.fetch_add(1, Ordering::SeqCst);
        metrics::gauge!(GAUGE).increment(1.0);
        let permit = ReaderPermit(self.count.clone());
        if before < max / 2 {
            self.has_warned.store(false, Ordering::Relaxed);
        }
        if before < max {
            return Some(Arc::new(permit));
        }
        metrics::counter!("umbel_http_readers_refused_total").increment(1);
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            let limit = if max < self.wanted_max { "ulimit -Hn" } else { "http.readers" };
            tracing::warn!(max, "refusing further readers of feeds: raise `{limit}`");
        }
        None
    }
}

impl Reader {
    pub(crate) fn new(signals: Arc<Signals>) -> Self {
        Self { verdict: Arc::default(), end: None, permit: None, signals }
    }

    /// Returns the extension of a response to a GET, if the server treats its client as a reader.
    pub fn of(response: &mut Response) -> Option<&mut Self> {
        let is_open = matches!(response.status(), StatusCode::OK | StatusCode::SWITCHING_PROTOCOLS);
        response.extensions_mut().get_mut().filter(|_| is_open)
    }

    /// Makes the server end the events when a future resolves, even if the client does not read.
    pub fn end_at(&mut self, end: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static) {
        self.end = Some(Arc::new(end));
    }

    /// Notes that the feeds of a response answer a request that its client does not repeat.
    pub(crate) fn mark_as_answer(response: &mut Response) {
        if let Some(reader) = Self::of(response) {
            reader.signals.is_answer.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the server's options, or `None` if it has refused this reader.
    pub(crate) fn options(&self) -> Option<HttpOptions> {
        self.verdict.get_or_init(|| Some(HttpOptions::default())).clone()
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}

impl Admitted {
    pub(crate) fn take<B>(response: &mut Response<B>) -> Option<Self> {
        let reader = response.extensions_mut().remove::<Reader>()?;
        let permit = reader.permit?;
        let end = match reader.end {
            Some(end) => end(),
            None => Box::pin(std::future::pending()),
        };
        Some(Self { end, permit, signals: reader.signals })
    }
}

impl Drop for ReaderPermit {
    fn drop(&mut self) {
        metrics::gauge!(GAUGE).decrement(1.0);
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Sets the headers of server-sent events, which keep proxies from collecting them.
pub(crate) fn set_event_headers(headers: &mut HeaderMap) {
    headers.insert(CONTENT_TYPE, EVENT_STREAM);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, no-transform"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
}

/// Makes an `EventSource` try again, which it does only after status 200. The headers of layers stay.
pub(crate) fn make_unavailable(response: &mut Response, retry: Retry) {
    let mut text = String::new();
    Event::new("unavailable", Value::Null).retry(retry).write(&mut text);
    *response.body_mut() = Body::from(text);
    *response.status_mut() = StatusCode::OK;
    let headers = response.headers_mut();
    headers.remove(CONTENT_ENCODING);
    headers.remove(CONTENT_LENGTH);
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    set_event_headers(headers);
}

/// Raises the soft limit of file descriptors. Returns the number of readers that leaves a quarter of them.
#[cfg(unix)]
fn make_room(readers: usize, connections: usize) -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let limit = getrlimit(Resource::Nofile);
    let wanted = readers.saturating_add(connections).saturating_mul(2) as u64;
    let mut wanted = wanted.min(limit.maximum.unwrap_or(u64::MAX));
    // macOS has a further limit below the hard one.
    while limit.current.is_some_and(|current| current < wanted)
        && setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit }).is_err()
    {
        wanted /= 2;
    }
    let all = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
    all.map_or(readers, |all| readers.min(all / 4 * 3))
}

#[cfg(not(unix))]
fn make_room(readers: usize, _connections: usize) -> usize {
    readers
}
