//! The position from which a client resumes a feed.

use std::convert::Infallible;

use axum::extract::{FromRequestParts, Query};
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Uri};
use umbel_actors::__private::feeds::parse_position;
use umbel_actors::live::{Position, Start};

/// The id that stands for no position. After an empty id a browser would send no header, so that an
/// outdated parameter in its URL would count again.
pub(crate) const NO_POSITION: &str = "-";

/// The id of the first item of a feed without positions.
pub(crate) const BEGUN: &str = "~";

/// An extractor for the id of the last event that a client has received. See [`sse`](crate::sse).
///
/// It reads the header `Last-Event-ID`, or else the query parameter `last_event_id`, because a page
/// cannot set headers for a new `EventSource` or a WebSocket. It rejects no request: the feed
/// refuses a false position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastEventId(Option<Position>);

impl LastEventId {
    /// Returns the start after the client's last event. A new client gets up to `count` stored events.
    #[must_use]
    pub fn or_latest(self, count: usize) -> Start {
        self.0.map_or(Start::Latest(count), Start::After)
    }

    /// Returns the start after the client's last event. A new client gets all stored events.
    #[must_use]
    pub fn or_oldest(self) -> Start {
        self.0.map_or(Start::Oldest, Start::After)
    }

    /// Returns the position that the client has sent.
    #[must_use]
    pub fn position(&self) -> Option<&Position> {
        self.0.as_ref()
    }
}

fn last_id(headers: &HeaderMap, uri: &Uri) -> Option<String> {
    if let Some(header) = headers.get("last-event-id").filter(|it| !it.is_empty()) {
        return Some(String::from_utf8_lossy(header.as_bytes()).into_owned());
    }
    uri.query().filter(|it| it.contains("last_event_id"))?;
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).ok()?;
    Some(pairs.into_iter().rfind(|(name, _)| name == "last_event_id")?.1)
}

/// Returns whether the client has items of a feed without positions.
pub(crate) fn repeats_feed(headers: &HeaderMap, uri: &Uri) -> bool {
    last_id(headers, uri).is_some_and(|id| id == BEGUN)
}

/// Returns whether these are the headers of an `EventSource` whose last id has the form of a position
/// in a durable actor's events.
pub(crate) fn resumes_feed(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    text(ACCEPT.as_str()) == Some("text/event-stream")
        && text("last-event-id").and_then(parse_position).is_some()
}

impl<S: Sync> FromRequestParts<S> for LastEventId {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let id = last_id(&request.headers, &request.uri);
        Ok(Self(id.filter(|id| !["", NO_POSITION, BEGUN].contains(&id.as_str())).map(Into::into)))
    }
}
