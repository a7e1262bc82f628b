//! The id from which a client resumes its feeds.
//!
//! An id is the position of the main feed, and then `,LABEL:POSITION` for each further feed of events.
//! A position is empty until its feed has begun.

use std::convert::Infallible;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::{FromRequestParts, Query, Request};
use axum::http::header::ACCEPT;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Uri};
use umbel_actors::__private::feeds::{client_position, false_position, parse_position};
use umbel_actors::__private::rendezvous::place;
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
///
/// The id has a position for each feed of events in the response. Begin each of them with a clone,
/// and each takes its own position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastEventId {
    main: Option<Position>,
    further: Vec<(u32, Position)>,
}

impl LastEventId {
    /// Returns the start after the client's last event. A client without a position in this feed begins at `otherwise`.
    ///
    /// Pass the position of a state that the page has loaded, and sends in the URL of each request.
    #[must_use]
    pub fn or(self, otherwise: impl Into<Start>) -> Start {
        if self.main.is_none() && self.further.is_empty() {
            return otherwise.into();
        }
        let main = self.main.unwrap_or_else(|| "".into());
        Start::After(client_position(&main, self.further, otherwise.into()))
    }

    /// Returns the start after the client's last event. A new client gets up to `count` stored events.
    #[must_use]
    pub fn or_latest(self, count: usize) -> Start {
        self.or(Start::Latest(count))
    }

    /// Returns the start after the client's last event. A new client gets all stored events.
    #[must_use]
    pub fn or_oldest(self) -> Start {
        self.or(Start::Oldest)
    }

    /// Returns the position that the client has sent for the main feed.
    #[must_use]
    pub fn position(&self) -> Option<&Position> {
        self.main.as_ref()
    }

    /// Reads the entries from the end, because a program's own position may contain a comma.
    fn parse(mut id: &str) -> Self {
        let mut further = Vec::new();
        while let Some((rest, entry)) = id.rsplit_once(',')
            && let Some((label, position)) = entry.split_once(':')
            && let Ok(label) = u32::from_str_radix(label, 16)
            && is_entry(position)
        {
            further.push((label, position.into()));
            id = rest;
        }
        // The main feed's position also knows the others, so that a feed that begins there keeps their entries.
        let main = (!["", NO_POSITION, BEGUN].contains(&id))
            .then(|| client_position(&id.into(), further.clone(), false_position().into()));
        Self { main, further }
    }
}

/// An extension of a request that records whether its handler takes a [`LastEventId`].
#[derive(Clone, Default)]
pub(crate) struct IdUse(Arc<AtomicBool>);

impl IdUse {
    pub(crate) fn watch(request: &mut Request) -> Self {
        request.extensions_mut().get_or_insert_default::<Self>().clone()
    }

    pub(crate) fn is_taken(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns the label of a further feed that follows this many of the same name. It never changes, because clients keep ids.
pub(crate) fn label(name: &str, namesakes: usize) -> u32 {
    (place(name.as_bytes()).wrapping_add(namesakes as u64) & 0xffff_ffff) as u32
}

/// Returns the id with these positions, unless there is none.
pub(crate) fn format_id(
    main: Option<&Position>,
    further: impl Iterator<Item = (u32, Position)>,
) -> Option<Position> {
    let mut entries = String::new();
    for (label, position) in further {
        // Only a program's own position has another form. It cannot be told from the main feed's.
        let position = if is_entry(position.as_str()) { position } else { false_position() };
        let _ = write!(entries, ",{label:x}:{position}");
    }
    if entries.is_empty() {
        return main.cloned();
    }
    Some(format!("{}{entries}", main.map_or("", Position::as_str)).into())
}

fn is_entry(position: &str) -> bool {
    position.is_empty() || parse_position(position).is_some()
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

/// Returns whether these are the headers of an `EventSource` whose last id has a position
/// in a durable actor's events.
pub(crate) fn resumes_feed(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let has_position =
        |id: &str| parse_position(id).is_some() || !LastEventId::parse(id).further.is_empty();
    text(ACCEPT.as_str()) == Some("text/event-stream")
        && text("last-event-id").is_some_and(has_position)
}

impl<S: Sync> FromRequestParts<S> for LastEventId {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Infallible> {
        if let Some(IdUse(is_taken)) = request.extensions.get() {
            is_taken.store(true, Ordering::Relaxed);
        }
        Ok(last_id(&request.headers, &request.uri).map(|id| Self::parse(&id)).unwrap_or_default())
    }
}
