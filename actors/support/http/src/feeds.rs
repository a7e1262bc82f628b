//! The feeds of one client, merged into one sequence of events.

mod server_sent;
mod session;
mod web_socket;

use std::cell::Cell;
use std::fmt;
use std::mem::replace;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use serde_json::{Value, json};
use tokio::task::coop::poll_proceed;
use tokio::time::{Instant, Sleep, sleep};
use umbel_actors::live::{FeedError, Item, Progress};

pub use self::server_sent::{SseResponse, sse};
pub use self::web_socket::{WebSocketResponse, websocket};
use crate::event::{Event, MESSAGE, Retry, is_free_name};
use crate::last_event_id::{BEGUN, NO_POSITION};
use crate::problem::Problem;
use crate::readers::Signals;

/// Time between two comments or pings. Proxies commonly close a connection after 30 s of silence.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Size from which a write takes no further event.
const BATCH_BYTES: usize = 16 << 10;

/// Number of stored events after which a response ends, so that its client resumes by a new request.
const HISTORY_MAX: usize = 10_000;

/// Size of stored events after which a response ends.
const HISTORY_BYTES_MAX: usize = 16 << 20;

/// Time for which a response goes on after one of its feeds has failed.
const AFTER_FAILURE: Duration = Duration::from_secs(30);

/// A main feed and further ones, which take turns.
struct Feeds {
    /// The main feed is the first. The list is empty after the end.
    sources: Vec<Source>,
    turn: usize,
    history: usize,
    history_bytes: usize,
    has_sent_id: bool,
    has_sent_item: bool,
    has_sent_reset: bool,
    /// True if the client's messages are handled.
    has_handler: bool,
    signals: Arc<Signals>,
    /// The end of the response, once a feed has failed.
    end: Option<Pin<Box<Sleep>>>,
}

struct Source {
    name: &'static str,
    events: BoxStream<'static, Result<Event, FeedError>>,
}

impl Feeds {
    fn new<T: Item>(main: impl Stream<Item = Result<T, FeedError>> + Send + 'static) -> Self {
        let sources = Vec::with_capacity(2);
        let mut feeds = Self {
            sources,
            turn: 0,
            history: 0,
            history_bytes: 0,
            has_sent_id: false,
            has_sent_item: false,
            has_sent_reset: false,
            has_handler: false,
            signals: Arc::default(),
            end: None,
        };
        feeds.add(MESSAGE, main);
        feeds
    }

    fn add<T: Item>(
        &mut self,
        name: &'static str,
        feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
    ) {
        self.sources.push(Source { name, events: Box::pin(feed.map(|item| Event::of(&item?))) });
    }

    /// Returns the problem of a name that a page could mistake for another event.
    fn mistake(&self) -> Option<Problem> {
        let name = self.sources.iter().skip(1).find(|it| !is_free_name(it.name))?.name;
        Some(Problem::internal(format!("a feed cannot be named {name:?}: choose another name")))
    }

    fn poll_main(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let is_repetition = self.signals.is_repetition.get().copied();
        if is_repetition == Some(true) && !replace(&mut self.has_sent_reset, true) {
            return Poll::Ready(Some(reset("repeated")));
        }
        let (polled, progress) =
            Progress::during(|| self.sources[0].events.poll_next_unpin(context));
        self.history += progress.history;
        let event = match polled {
            Poll::Pending if progress.start.is_none() || self.has_sent_id => return Poll::Pending,
            Poll::Pending => Event::new("start", Value::Null).at(progress.start),
            Poll::Ready(Some(Ok(event))) => {
                let is_first = !replace(&mut self.has_sent_item, true);
                if is_first && event.id.is_none() && is_repetition.is_some() {
                    self.has_sent_id = true;
                    return Poll::Ready(Some(event.at(Some(BEGUN.into()))));
                }
                event
            }
            Poll::Ready(Some(Err(why))) => return self.end_main(last_event(why)),
            Poll::Ready(None) => {
                return self.finish(Some(Event::new("end", Value::Null).retry(Retry::Tomorrow)));
            }
        };
        if progress.history > 0 {
            self.history_bytes += event.json.len();
        }
        // Only an event with an id may be the last, because the client would otherwise never advance.
        if event.id.is_some() {
            self.has_sent_id = true;
            if self.history >= HISTORY_MAX || self.history_bytes >= HISTORY_BYTES_MAX {
                return self.finish(Some(event));
            }
        }
        Poll::Ready(Some(event))
    }

    /// Ends the main feed. If a new request may fail as well, the rest of the response goes on.
    fn end_main(&mut self, last: Option<Event>) -> Poll<Option<Event>> {
        let has_rest = self.has_handler || self.sources.len() > 1;
        match last {
            // With a new id, the next request gets past the error.
            Some(event) if has_rest && event.id.is_none() => {
                self.sources[0].events = Box::pin(futures_util::stream::pending());
                self.end.get_or_insert_with(|| Box::pin(sleep(AFTER_FAILURE)));
                Poll::Ready(Some(Event { retry: None, ..event }))
            }
            last => self.finish(last),
        }
    }

    fn poll_further(&mut self, index: usize, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let Source { name, events } = &mut self.sources[index];
        let name = *name;
        let last = match ready!(events.poll_next_unpin(context)) {
            Some(Ok(event)) => return Poll::Ready(Some(Event { name, id: None, ..event })),
            last => last,
        };
        *events = Box::pin(futures_util::stream::pending());
        let Some(Err(why)) = last else { return Poll::Pending };
        log(name, &why);
        if matches!(why, FeedError::Interrupted(_)) {
            return self.finish(None);
        }
        self.end.get_or_insert_with(|| Box::pin(sleep(AFTER_FAILURE)));
        Poll::Ready(Some(failed(name)))
    }

    fn finish(&mut self, last: Option<Event>) -> Poll<Option<Event>> {
        self.sources.clear();
        Poll::Ready(last)
    }
}

impl Stream for Feeds {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let count = self.sources.len();
        if count == 0 || self.end.as_mut().is_some_and(|end| end.as_mut().poll(context).is_ready())
        {
            return self.finish(None);
        }
        // A feed that is always ready must not keep the thread.
        let budget = ready!(poll_proceed(context));
        for step in 0..count {
            let index = (self.turn + step) % count;
            let polled = match index {
                0 => self.poll_main(context),
                _ => self.poll_further(index, context),
            };
            if polled.is_ready() {
                self.turn = index + 1;
                budget.made_progress();
                return polled;
            }
        }
        // A feed may have used up the task's budget without an item, so the next one begins.
        self.turn = (self.turn + 1) % count;
        Poll::Pending
    }
}

impl fmt::Debug for Feeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.sources.iter().map(|it| it.name)).finish()
    }
}

/// Returns the event that reports an error of the main feed, unless the client can simply resume.
fn last_event(why: FeedError) -> Option<Event> {
    log(MESSAGE, &why);
    Some(match why {
        FeedError::Interrupted(_) => return None,
        FeedError::InvalidPosition => reset("invalid"),
        FeedError::Expired => reset("expired"),
        FeedError::Restored => reset("restored"),
        // The next request may reach a node that knows the event's type.
        FeedError::Undecodable { is_recent: true, .. } => Event::new("unavailable", Value::Null),
        FeedError::Undecodable { position, .. } => {
            Event::new("skipped", Value::Null).at(Some(position))
        }
        _ => failed(MESSAGE).retry(Retry::Later),
    })
}

fn reset(reason: &str) -> Event {
    Event::new("reset", json!({ "reason": reason })).at(Some(NO_POSITION.into()))
}

fn failed(feed: &str) -> Event {
    Event::new("failed", json!({ "feed": feed }))
}

/// Counts an error and logs it. All readers of a feed fail together, so a thread warns once in 10 s.
fn log(feed: &'static str, why: &FeedError) {
    thread_local! {
        static WARNED: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let (kind, is_usual) = match why {
        FeedError::Interrupted(_) => ("interrupted", true),
        FeedError::InvalidPosition | FeedError::Expired => ("reset", true),
        FeedError::Restored => ("reset", false),
        FeedError::Undecodable { is_recent: false, .. } => ("skipped", false),
        _ => ("failed", false),
    };
    metrics::counter!("umbel_http_feed_errors_total", "kind" => kind).increment(1);
    if is_usual || WARNED.get().is_some_and(|at| at.elapsed() < Duration::from_secs(10)) {
        tracing::debug!(feed, %why, "a client's feed has ended early");
    } else {
        WARNED.set(Some(Instant::now()));
        tracing::warn!(feed, %why, "a client's feed has ended early");
    }
}
