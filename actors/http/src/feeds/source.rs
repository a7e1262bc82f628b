//! One of a response's feeds, and the position that the client has in it.

use std::cell::Cell;
use std::mem::replace;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::time::Instant;
use umbel_actors::__private::feeds::false_position;
use umbel_actors::live::{FeedError, Position, Progress};

use crate::event::Event;

/// A feed of a response.
pub(super) struct Source {
    pub(super) name: &'static str,
    /// The feed's entry in the client's last id.
    pub(super) sent: Option<Position>,
    pub(super) progress: Progress,
    /// `None` after the end.
    events: Option<BoxStream<'static, Result<Event, FeedError>>>,
    pub(super) has_sent_item: bool,
    /// True if each item has come from a watch or a presence, so that a new request would get all that counts.
    pub(super) is_state: bool,
    /// True if the feed's start has come from a client's id, even from one without an entry for it.
    pub(super) starts_at_id: bool,
}

/// The next thing that a feed has for its client.
pub(super) enum Step {
    /// An item. It has an id if the feed's position has moved.
    Item(Event),
    /// The first item of a feed without positions.
    FirstItem(Event),
    /// The feed has reported its start, or has lost its position.
    Started,
    /// The position has moved past an event that cannot be sent. Only a feed of events goes on after that.
    Skipped,
    Failed(FeedError),
    Complete,
}

impl Source {
    pub(super) fn new(
        name: &'static str,
        label: Option<u32>,
        events: BoxStream<'static, Result<Event, FeedError>>,
    ) -> Self {
        let mut progress = Progress::default();
        progress.label = label;
        let events = Some(events);
        Self {
            name,
            sent: None,
            progress,
            events,
            has_sent_item: false,
            is_state: false,
            starts_at_id: false,
        }
    }

    /// Returns whether the feed's positions are part of the ids. A further feed can resume only if it has events.
    fn is_in_id(&self) -> bool {
        self.progress.label.is_none() || self.progress.has_feed()
    }

    /// Returns the label and the position of a further feed of events. It has an empty one until it has begun,
    /// so that no id of its response is a plain position.
    pub(super) fn entry(&self) -> Option<(u32, Position)> {
        let is_beginning = self.progress.has_feed() && self.events.is_some();
        let position = self.sent.clone().or_else(|| is_beginning.then(|| "".into()));
        self.progress.label.zip(position)
    }

    pub(super) fn is_open(&self) -> bool {
        self.events.is_some()
    }

    /// Returns whether a client that returns gets `reset` because of this feed.
    pub(super) fn is_lost(&self) -> bool {
        self.sent == Some(false_position())
    }

    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Event, FeedError>>> {
        let Some(events) = &mut self.events else { return Poll::Pending };
        self.progress.has_state = false;
        self.progress.during(|| events.poll_next_unpin(context))
    }

    /// Returns the step for the result of a poll. The caller has to send its position, if it has one.
    pub(super) fn step(&mut self, polled: Poll<Option<Result<Event, FeedError>>>) -> Option<Step> {
        let why = match polled {
            Poll::Pending => return self.start(),
            Poll::Ready(Some(Ok(event))) => return Some(self.item(event)),
            Poll::Ready(Some(Err(why))) => Some(why),
            Poll::Ready(None) => self.progress.error.take(),
        };
        if let Some(why) = &why {
            log(self.name, why);
        }
        if let Some(FeedError::Undecodable { position, is_recent: false, .. }) = &why
            && self.is_in_id()
        {
            if !self.is_lost() {
                self.deliver(position);
            }
            // An adapter that stops at an error has not completed the feed.
            self.progress.error = Some(FeedError::Interrupted("an event was skipped".into()));
            return Some(Step::Skipped);
        }
        self.events = None;
        Some(why.map_or(Step::Complete, Step::Failed))
    }

    fn item(&mut self, event: Event) -> Step {
        self.progress.error = None;
        let is_first = !replace(&mut self.has_sent_item, true);
        self.is_state = self.progress.has_state && (is_first || self.is_state);
        match &event.id {
            Some(position) if self.is_in_id() => self.deliver(position),
            None if is_first => {
                if self.progress.has_feed() {
                    self.progress.lose_position();
                    self.sent.clone_from(&self.progress.position);
                }
                return Step::FirstItem(event);
            }
            _ => return Step::Item(event.at(None)),
        }
        Step::Item(event)
    }

    fn deliver(&mut self, position: &Position) {
        self.progress.deliver(position);
        self.sent.clone_from(&self.progress.position);
    }

    /// Returns a step for a position that no item has brought to the client.
    fn start(&mut self) -> Option<Step> {
        if self.progress.position.is_none() || self.progress.position == self.sent {
            return None;
        }
        self.sent.clone_from(&self.progress.position);
        Some(Step::Started)
    }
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
