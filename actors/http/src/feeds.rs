//! The feeds of one client, merged into one sequence of events.
//!
//! **Invariant:** each id has the position of each feed, up to which the client has received all its items.

mod server_sent;
mod session;
mod source;
mod web_socket;

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::mem::{replace, take};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared, select};
use futures_util::{FutureExt, Stream, StreamExt};
use serde_json::{Value, json};
use tokio::task::coop::poll_proceed;
use tokio::time::{Sleep, sleep};
use umbel_actors::__private::feeds::{entry_of, has_entry};
use umbel_actors::live::{FeedError, Item, Position};

pub use self::server_sent::{SseResponse, sse};
use self::source::{Source, Step};
pub use self::web_socket::{WebSocketResponse, websocket};
use crate::event::{Event, MESSAGE, Retry, is_free_name};
use crate::last_event_id::{BEGUN, NO_POSITION, format_id, label};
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

/// Time for which a response goes on after a further feed has failed.
const AFTER_FAILURE: Duration = Duration::from_secs(30);

/// The default age of a response that a client can renew. With [`RECONNECTION`], it is less than a minute.
const AGE_MAX: Duration = Duration::from_secs(50);

/// Time for which the feeds outlast a response whose time is up, so that a member stays while its client reconnects.
const RECONNECTION: Duration = Duration::from_secs(5);

/// A future after which a response must neither send nor handle anything.
type Until = Shared<BoxFuture<'static, ()>>;

/// A main feed and further ones, which take turns.
#[derive(Default)]
struct Feeds {
    /// The main feed is the first. The list is empty after the end.
    sources: Vec<Source>,
    turn: usize,
    history: usize,
    history_bytes: usize,
    /// True once the history has reached a limit, at an event with an id.
    is_full: bool,
    /// True if the main feed has sent an item, and has no positions.
    has_begun: bool,
    has_sent_reset: bool,
    /// True once a feed has brought the client's last id.
    has_read_id: bool,
    signals: Arc<Signals>,
    until: Option<Until>,
    /// The age that the program has set.
    age_max: Option<Duration>,
    /// The timer of the age, from the first poll.
    expiry: Option<Pin<Box<Sleep>>>,
    /// The end of the response, once a further feed has failed.
    end: Option<Pin<Box<Sleep>>>,
}

impl Feeds {
    fn new<T: Item>(main: impl Stream<Item = Result<T, FeedError>> + Send + 'static) -> Self {
        let mut feeds = Self { sources: Vec::with_capacity(2), ..Self::default() };
        feeds.add(MESSAGE, main);
        feeds
    }

    fn add<T: Item>(
        &mut self,
        name: &'static str,
        feed: impl Stream<Item = Result<T, FeedError>> + Send + 'static,
    ) {
        let namesakes = self.sources.iter().filter(|it| it.name == name).count();
        let label = (!self.sources.is_empty()).then(|| label(name, namesakes));
        self.sources.push(Source::new(name, label, Box::pin(feed.map(|item| Event::of(&item?)))));
    }

    fn end_at(&mut self, end: BoxFuture<'static, ()>) {
        let end = match self.until.take() {
            Some(earlier) => select(earlier, end).map(drop).boxed(),
            None => end,
        };
        self.until = Some(end.shared());
    }

    /// Returns whether the response has reached an age that applies to it.
    fn has_expired(&mut self, context: &mut Context<'_>) -> bool {
        let time = self.age_max.unwrap_or(AGE_MAX);
        self.expiry.get_or_insert_with(|| {
            // It ends in the last quarter, so that clients that came together do not return together.
            let thousandths = (RandomState::new().hash_one(()) % 250) as u32;
            Box::pin(sleep(time.saturating_sub(time / 1000 * thousandths)))
        });
        is_ready(&mut self.expiry, context) && (self.age_max.is_some() || self.expires_by_default())
    }

    /// Returns whether a new request would lose nothing, or a member must not outlast a client that has vanished.
    fn expires_by_default(&self) -> bool {
        let resumes = self.can_resume() && !self.signals.ignores_id.load(Ordering::Relaxed);
        let mut open = self.sources.iter().filter(|it| it.is_open());
        let is_lossless = open.all(|it| it.is_state || (resumes && it.sent.is_some()));
        !self.is_answer() && (is_lossless || self.sources.iter().any(|it| it.progress.has_member))
    }

    /// Returns the problem of a name that a page could mistake for another event.
    fn mistake(&self) -> Option<Problem> {
        let name = self.sources.iter().skip(1).find(|it| !is_free_name(it.name))?.name;
        Some(Problem::internal(format!("a feed cannot be named {name:?}: choose another name")))
    }

    /// Returns the id from which a client resumes all feeds. A main feed without positions makes all begin again.
    fn id(&self) -> Option<Position> {
        if self.has_begun {
            return Some(BEGUN.into());
        }
        format_id(
            self.sources[0].sent.as_ref(),
            self.sources.iter().filter_map(|it| self.entry(it)),
        )
    }

    /// Returns the entry of a further feed. Feeds of one name all have one or none, so that the id has their number.
    fn entry(&self, source: &Source) -> Option<(u32, Position)> {
        source.entry().or_else(|| {
            let label = source.progress.label?;
            let mut namesakes = self.sources.iter().filter(|it| it.name == source.name);
            namesakes.any(|it| it.entry().is_some()).then(|| (label, "".into()))
        })
    }

    /// Returns whether a new request would go on where this response is.
    fn can_resume(&self) -> bool {
        self.sources[0].sent.is_some()
            && !self.has_begun
            && !self.sources.iter().any(Source::is_lost)
    }

    /// Returns whether a client's id has another number of feeds under one name. Only their order tells those apart,
    /// so one could otherwise take the position of another.
    fn has_other_namesakes(&self, id: &Position) -> bool {
        self.sources.iter().skip(1).any(|source| {
            let count = self.sources.iter().filter(|it| it.name == source.name).count();
            let has = |namesakes| has_entry(id, label(source.name, namesakes));
            has(count) || (has(0) && !has(count - 1))
        })
    }

    fn poll_source(&mut self, index: usize, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let polled = self.sources[index].poll(context);
        let client_id = self.sources[index].progress.client_id.take();
        self.sources[index].starts_at_id |= client_id.is_some();
        if let Some(id) = client_id
            && !replace(&mut self.has_read_id, true)
        {
            if self.has_other_namesakes(&id) {
                return self.reset("invalid");
            }
            // A feed that has not begun yet must keep its entry in the ids.
            for source in self.sources.iter_mut().filter(|it| it.sent.is_none()) {
                source.sent = entry_of(&id, source.progress.label);
            }
        }
        let source = &mut self.sources[index];
        let (name, has_feed) = (source.name, source.progress.has_feed());
        // A further feed may begin at a fixed start, so a new request would not get past its history.
        let history = if index == 0 { take(&mut source.progress.history) } else { 0 };
        self.history += history;
        let event = match source.step(polled) {
            None => return Poll::Pending,
            Some(Step::Item(event)) if event.id.is_some() => {
                self.has_begun &= index > 0;
                Event { name, ..event }.at(self.id())
            }
            Some(Step::Item(event)) => Event { name, ..event },
            Some(Step::FirstItem(event)) => {
                let is_repeated = index == 0 && self.signals.is_repetition.get().is_some();
                self.has_begun |= is_repeated;
                Event { name, ..event }.at(self.id().filter(|_| is_repeated || has_feed))
            }
            Some(Step::Started) => Event::new("start", Value::Null).at(self.id()),
            Some(Step::Skipped) => {
                let data = if index == 0 { Value::Null } else { json!({ "feed": name }) };
                let event = Event::new("skipped", data).at(self.id());
                if !has_feed {
                    return self.finish(Some(event));
                }
                event
            }
            Some(Step::Failed(why)) => return self.fail(index, &why),
            Some(Step::Complete) if index > 0 => return Poll::Pending,
            Some(Step::Complete) => {
                return self.finish(Some(Event::new("end", Value::Null).retry(Retry::Tomorrow)));
            }
        };
        if history > 0 {
            self.history_bytes += event.json.len();
        }
        // Only an event with an id may be the last, because the client would otherwise never advance.
        self.is_full = event.id.is_some()
            && (self.history >= HISTORY_MAX || self.history_bytes >= HISTORY_BYTES_MAX)
            && self.can_resume();
        Poll::Ready(Some(event))
    }

    /// Reports the error of a feed. If a further one may fail in a new request as well, the others go on.
    fn fail(&mut self, index: usize, why: &FeedError) -> Poll<Option<Event>> {
        let source = &self.sources[index];
        // A new request helps only if the client has chosen the start, by its id or by a loaded position.
        let is_resumed = index == 0 || source.sent.is_some() || source.starts_at_id;
        let event = match why {
            FeedError::Interrupted(_) => return self.finish(self.interruption()),
            FeedError::InvalidPosition if is_resumed => return self.reset("invalid"),
            FeedError::Expired if is_resumed => return self.reset("expired"),
            FeedError::Restored if is_resumed => return self.reset("restored"),
            // The next request may reach a node that knows the event's type.
            FeedError::Undecodable { .. } if index == 0 => Event::new("unavailable", Value::Null),
            _ => Event::new("failed", json!({ "feed": source.name })).retry(Retry::Later),
        };
        if index == 0 {
            return self.finish(Some(event));
        }
        self.end.get_or_insert_with(|| Box::pin(sleep(AFTER_FAILURE)));
        Poll::Ready(Some(Event { retry: None, ..event }))
    }

    /// Returns the last event of a response that is cut off, if its client could take a part for the whole.
    fn interruption(&self) -> Option<Event> {
        let is_partial = self.sources[0].has_sent_item && !self.can_resume();
        (self.is_answer() || is_partial).then(|| Event::new("unavailable", Value::Null))
    }

    fn is_answer(&self) -> bool {
        self.signals.is_answer.load(Ordering::Relaxed)
    }

    fn reset(&mut self, reason: &str) -> Poll<Option<Event>> {
        self.finish(Some(reset(reason)))
    }

    fn expire(&mut self) -> Poll<Option<Event>> {
        let name = if self.is_answer() { "unavailable" } else { "start" };
        let last = Event::new(name, Value::Null).at(self.id());
        let sources = take(&mut self.sources);
        tokio::spawn(sleep(RECONNECTION).map(move |()| drop(sources)));
        self.finish(Some(last.retry(Retry::Now)))
    }

    fn finish(&mut self, last: Option<Event>) -> Poll<Option<Event>> {
        self.sources.clear();
        self.signals.has_ended.store(true, Ordering::Relaxed);
        Poll::Ready(last)
    }
}

impl Stream for Feeds {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let count = self.sources.len();
        if count == 0 || is_ready(&mut self.end, context) {
            return self.finish(None);
        }
        if self.is_full || is_ready(&mut self.until, context) {
            let last = self.interruption();
            return self.finish(last);
        }
        if self.has_expired(context) {
            return self.expire();
        }
        if self.signals.is_repetition.get() == Some(&true)
            && !replace(&mut self.has_sent_reset, true)
        {
            return Poll::Ready(Some(reset("repeated")));
        }
        // A feed that is always ready must not keep the thread.
        let budget = ready!(poll_proceed(context));
        for step in 0..count {
            let index = (self.turn + step) % count;
            let polled = self.poll_source(index, context);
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

fn is_ready(end: &mut Option<impl Future + Unpin>, context: &mut Context<'_>) -> bool {
    end.as_mut().is_some_and(|end| end.poll_unpin(context).is_ready())
}

/// Returns the event after which all feeds begin again.
fn reset(reason: &str) -> Event {
    Event::new("reset", json!({ "reason": reason })).at(Some(NO_POSITION.into()))
}
