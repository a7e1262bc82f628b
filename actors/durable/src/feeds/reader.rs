//! One feed of events. It has no task, and holds at most one page.

use std::future;
use std::sync::Arc;
use std::task::ready;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, once, poll_fn, unfold};
use futures_util::{FutureExt, StreamExt};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;
use umbel_actors::__private::feeds::{Reporter, fallback_of, stopped};
use umbel_actors::Clock;
use umbel_actors::live::{Feed, FeedError, Position, Progress, Recorded, Start};

use super::mark::{Entry, Mark};
use super::ring::{Next, Through};
use super::source::{EVENTS_MAX, Page, Query};
use super::tail::Anchor;
use super::{Feeds, Subject, TailGuard};
use crate::data::limits::{self, duration, reason};
use crate::requests::inbox::Inbox;
use crate::store::probe::{FeedProbe, Origin, observed};

/// Age below which an undecodable event may come from an upgrade that is still under way.
const RECENT: Duration = Duration::from_secs(600);

/// A feed whose events are not decoded.
pub(crate) struct Untyped {
    entries: BoxStream<'static, Result<Entry, FeedError>>,
    started: Box<dyn Fn() -> BoxFuture<'static, Option<Position>> + Send + Sync>,
    /// `None` if the feed has only an error.
    clock: Option<Arc<dyn Clock>>,
}

struct Reader {
    guard: TailGuard,
    changes: watch::Receiver<()>,
    /// Taken by the first read.
    start: Option<(Anchor, Begin)>,
    mark: Mark,
    /// The place before the feed's history, until its first event reports it.
    before_history: Option<Mark>,
    /// The number of the last event that is older than the feed.
    history: u64,
    /// A page with unread events, and the index of the next one.
    page: Option<(Arc<Page>, usize)>,
    /// True if the store has had no further event, and the ring has not changed since.
    has_all: bool,
}

#[derive(Clone, Copy)]
enum Begin {
    Oldest,
    Latest(usize),
    After(Mark),
}

impl Feeds {
    /// Returns the events of an actor. Its first read begins at once.
    pub(crate) fn events(
        self: &Arc<Self>,
        kind: &'static str,
        inbox: &Arc<Inbox>,
        key: &str,
        from: Start,
    ) -> Result<Untyped, FeedError> {
        let key = limits::name("key", key).map_err(FeedError::Failed)?;
        // A client's id has several entries, and only the first poll shows which of them is this feed's.
        let begin =
            fallback_of(&from).is_none().then(|| Begin::of(&from, kind, &key)).transpose()?;
        let guard = self.join(kind, inbox, Subject::Events(key));
        let key = guard.tail.subject.key().clone();
        let anchor = guard.tail.anchor(matches!(begin, Some(Begin::Latest(_))));
        let (first, probe) = (anchor.clone(), self.source.store.feed_probe());
        let entries = future::ready(()).map(move |()| Reader::entries(guard, first, from, probe));
        let started = move || {
            let key = key.clone();
            let position = move |end: Option<Mark>| Some(begin?.at_end(end?)?.position(kind, &key));
            anchor.clone().mark().map(position).boxed()
        };
        Ok(Untyped {
            entries: entries.flatten_stream().boxed(),
            started: Box::new(started),
            clock: Some(self.source.system.clock().clone()),
        })
    }
}

impl Untyped {
    pub(crate) fn failed(why: FeedError) -> Self {
        Self {
            entries: once(future::ready(Err(why))).boxed(),
            started: Box::new(|| future::ready(None).boxed()),
            clock: None,
        }
    }

    pub(crate) fn decode<E: DeserializeOwned + 'static>(self) -> Feed<Recorded<E>> {
        let (mut entries, clock, reporter) = (self.entries, self.clock, Reporter::default());
        let decode = move |entry: Result<Entry, FeedError>, reporter: &Reporter| {
            let Entry { row, position, .. } = entry?;
            let position = reporter.issue(&position);
            match serde_json::from_str(&row.json) {
                Ok(event) => Ok(Recorded::new(event, position, UNIX_EPOCH + duration(row.at))),
                Err(why) => Err(FeedError::undecodable(
                    position,
                    reason(&why.to_string()),
                    clock.as_ref().is_some_and(|it| it.now().abs_diff(duration(row.at)) < RECENT),
                )),
            }
        };
        let events = poll_fn(move |context| {
            reporter.begin_poll();
            let entry = ready!(entries.poll_next_unpin(context));
            entry.map(|entry| decode(entry, &reporter)).into()
        });
        Feed::of_results(events).with_start(self.started)
    }
}

impl Begin {
    fn of(start: &Start, kind: &str, key: &str) -> Result<Self, FeedError> {
        match start {
            Start::Oldest => Ok(Self::Oldest),
            Start::Latest(count) => Ok(Self::Latest(*count)),
            Start::After(position) => {
                Mark::parse(position, kind, key).map(Self::After).ok_or(FeedError::InvalidPosition)
            }
            other => Err(FeedError::Failed(format!("events cannot begin at {other:?}"))),
        }
    }

    fn origin(self) -> Origin {
        match self {
            Self::Oldest => Origin::Oldest,
            Self::Latest(count) => Origin::Latest(count),
            Self::After(mark) => mark.last.map_or(Origin::Oldest, |it| Origin::After(it.number)),
        }
    }

    /// Returns the end of the events, if a feed without a position begins there.
    fn at_end(self, end: Mark) -> Option<Mark> {
        match self {
            Self::After(_) => None,
            Self::Latest(0) => Some(end),
            Self::Oldest | Self::Latest(_) => end.last.is_none().then_some(end),
        }
    }
}

impl Reader {
    fn entries(
        guard: TailGuard,
        anchor: Anchor,
        start: Start,
        probe: Option<Arc<dyn FeedProbe>>,
    ) -> BoxStream<'static, Result<Entry, FeedError>> {
        let (kind, key) = (guard.tail.kind, guard.tail.subject.key().clone());
        let start = Progress::resume(start, |it| Mark::parse(it, kind, &key).is_some());
        let begin = match Begin::of(&start, kind, &key) {
            Ok(begin) => begin,
            Err(why) => return Untyped::failed(why).entries,
        };
        let reader = Box::new(Self {
            changes: guard.tail.changed.subscribe(),
            guard,
            start: Some((anchor, begin)),
            mark: Mark::OLDEST,
            before_history: None,
            history: 0,
            page: None,
            has_all: false,
        });
        let entries =
            unfold(reader, |mut reader| async move { Some((reader.next().await, reader)) });
        observed(probe, kind, &key, begin.origin(), entries.boxed())
    }

    async fn next(&mut self) -> Result<Entry, FeedError> {
        consume_budget().await;
        let entry = self.find().await?;
        if let Some(before) = self.before_history.take() {
            // A filter may drop the whole history, and its client still needs a position.
            let before = Mark { through: entry.id.number.saturating_sub(1), ..before };
            let tail = &self.guard.tail;
            Progress::report_start(before.position(tail.kind, tail.subject.key()));
        }
        self.mark = Mark::after(entry.id);
        if entry.id.number <= self.history {
            Progress::report_history();
        }
        Ok(entry)
    }

    /// Waits for the next event. The rare steps are boxed, so that an idle reader is small.
    async fn find(&mut self) -> Result<Entry, FeedError> {
        if self.start.is_some()
            && let Some(first) = Box::pin(self.begin()).await?
        {
            return Ok(first);
        }
        loop {
            if let Some((page, index)) = self.page.take()
                && let Some(entry) = page.entries.get(index).cloned()
            {
                self.page = Some((page, index + 1));
                return Ok(entry);
            }
            self.has_all &= !self.changes.borrow_and_update().has_changed();
            match self.guard.tail.ring(|ring| ring.next(self.mark))? {
                Next::Event(entry) => return Ok(entry),
                Next::Wait(through) => self.wait(Some(through)).await,
                Next::Unknown if self.has_all => self.wait(None).await,
                Next::Unknown => Box::pin(self.read()).await?,
            }
        }
    }

    async fn wait(&mut self, through: Option<Through>) {
        // The guard keeps the sender.
        let _ = self.changes.changed().await;
        self.has_all = false;
        if let Some(through) = through.as_deref().and_then(|it| it.get()) {
            self.mark.through = *through;
        }
    }

    async fn read(&mut self) -> Result<(), FeedError> {
        let page = self.guard.tail.page(Query::Next(self.mark)).await?;
        self.has_all = !page.has_more;
        if page.entries.is_empty() {
            self.mark = Mark { through: page.head, ..page.mark };
        }
        self.page = Some((page, 0));
        Ok(())
    }

    /// Finds the start. Returns the first event, if that is the way to it.
    async fn begin(&mut self) -> Result<Option<Entry>, FeedError> {
        let Some((anchor, begin)) = self.start.take() else { return Ok(None) };
        // A response has to learn of all its feeds before it sends the id of an event.
        yield_now().await;
        let tail = &self.guard.tail;
        let end = anchor.mark().await.ok_or_else(|| tail.failure().unwrap_or_else(stopped))?;
        (self.mark, self.history) = (end, end.number());
        match begin {
            _ if begin.at_end(end).is_some() => {
                Progress::report_start(end.position(tail.kind, tail.subject.key()));
            }
            Begin::Oldest => {
                self.mark = Mark::OLDEST;
                self.before_history = Some(Mark::OLDEST);
            }
            Begin::After(mark) => self.mark = mark,
            Begin::Latest(count) => match tail.ring(|ring| ring.back(end, count))? {
                Some((before, first)) => {
                    self.before_history = Some(before);
                    return Ok(Some(first));
                }
                None => self.before_history = Some(self.go_back(count).await?),
            },
        }
        Ok(None)
    }

    /// Goes back by `count` events, and returns the place before them. It reads one more event to name that place.
    async fn go_back(&mut self, count: usize) -> Result<Mark, FeedError> {
        let mut left = count.saturating_add(1);
        let mut last = self.mark.number();
        while last > 0 {
            let page =
                self.guard.tail.page(Query::Back { last, limit: left.min(EVENTS_MAX) }).await?;
            let Some(first) = page.entries.first().map(|it| it.id) else { break };
            left = left.saturating_sub(page.entries.len());
            if left == 0 {
                self.mark = Mark::after(first);
                self.page = Some((page, 1));
                return Ok(self.mark);
            }
            last = if page.has_more { first.number.saturating_sub(1) } else { 0 };
            self.page = Some((page, 0));
        }
        Ok(Mark::OLDEST)
    }
}
