//! The exchange between a response and the feeds of events that it polls.
//!
//! A user's adapters stand between the two, and may drop, delay or mix events. An event that a filter has dropped looks like
//! one that was collected for a later item. So a feed reports only its start. Then only items and skipped events
//! move the position.

use std::cell::RefCell;
use std::mem::take;
use std::sync::{Arc, Weak};

use super::error::FeedError;
use super::position::{Position, Provenance, Start, entry_of, fallback_of, false_position};

tokio::task_local! {
    /// The progress of the stream that is being polled. It is no argument, because it has to pass through the
    /// user's adapters, such as `map` and `filter`.
    static PROGRESS: RefCell<Progress>;
}

/// The progress of one of a response's streams.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Progress {
    /// The stream's label in an event id. The main stream has none.
    pub label: Option<u32>,
    /// The position from which a new request would miss none of the stream's items.
    pub position: Option<Position>,
    /// The number of yielded events that were already stored when their feed began.
    pub history: usize,
    /// The id of the client from which a feed has resumed.
    pub client_id: Option<Position>,
    /// The error that has ended a feed since the stream's last item. An adapter may have dropped it.
    pub error: Option<FeedError>,
    /// True if a watch or a presence has yielded an item. Such a feed begins with its current state.
    pub has_state: bool,
    /// True if the stream has polled a member of a room.
    pub has_member: bool,
    /// The feed of events that was polled last.
    polled: Option<Weak<Provenance>>,
    owner: Owner,
}

/// The feed whose positions count. A stream can poll others too, such as one that only ends it.
#[derive(Debug, Default)]
enum Owner {
    #[default]
    None,
    /// The only feed so far.
    Only(Weak<Provenance>),
    /// The feed of the last item, or the one that has resumed.
    Known(Weak<Provenance>),
    /// No position says what the client has received.
    Unknown,
}

/// The reporting side of one feed of events.
#[derive(Debug)]
pub struct Reporter {
    /// Each position that the feed yields has a clone.
    feed: Arc<Provenance>,
}

impl Progress {
    /// Runs a poll, and takes the reports during it.
    pub fn during<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        PROGRESS.sync_scope(RefCell::new(take(self)), || {
            let polled = poll();
            *self = PROGRESS.with(RefCell::take);
            polled
        })
    }

    /// Returns whether the stream has polled a feed of events.
    #[must_use]
    pub fn has_feed(&self) -> bool {
        self.polled.is_some()
    }

    /// Notes the position of an item that the client gets.
    pub fn deliver(&mut self, position: &Position) {
        self.position = Some(position.with(None));
        if let Some(feed) = &position.provenance {
            self.owner = Owner::Known(Arc::downgrade(feed));
        }
    }

    /// Notes that the client cannot resume, until it gets an item with a position. It will get `reset` instead.
    pub fn lose_position(&mut self) {
        (self.owner, self.position) = (Owner::Unknown, Some(false_position()));
    }

    /// Reports a position after which the polled feed could begin again without a loss.
    pub fn report_start(position: Position) {
        report(|progress| {
            if progress.is_owner_polled() {
                progress.position = Some(position);
            }
        });
    }

    /// Reports that the feed now yields an event of its history.
    pub fn report_history() {
        report(|progress| progress.history += 1);
    }

    /// Reports that a watch or a presence now yields an item.
    pub(crate) fn report_state() {
        report(|progress| progress.has_state = true);
    }

    /// Reports that a member of a room is polled.
    pub(super) fn report_member() {
        report(|progress| progress.has_member = true);
    }

    /// Returns the polled feed's own part of a start that may have come from a client's id.
    ///
    /// A plain position, such as that of a loaded state, counts for each feed of its actor. `is_own` recognizes those.
    #[must_use]
    pub fn resume(start: Start, is_own: impl FnOnce(&Position) -> bool) -> Start {
        let (Start::After(id), Some(otherwise)) = (&start, fallback_of(&start)) else {
            return start;
        };
        let own = entry_of(id, report(|progress| progress.label).flatten());
        let own = own.or_else(|| id.as_plain().filter(is_own));
        report(|progress| {
            progress.client_id = Some(id.clone());
            if let (Some(own), Some(feed)) = (&own, &progress.polled) {
                progress.owner = Owner::Known(feed.clone());
                progress.position = Some(own.clone());
            }
        });
        own.map_or_else(|| otherwise.clone(), Start::After)
    }

    /// Reports an error of a feed of events. Returns true if a response skips its event, so that the feed goes on.
    pub(super) fn report_error(why: &FeedError) -> bool {
        if matches!(why, FeedError::Undecodable { is_recent: false, .. }) {
            return report(|_| ()).is_some();
        }
        report(|progress| progress.error = Some(why.clone()));
        false
    }

    fn note_poll(&mut self, feed: Weak<Provenance>) {
        match &self.owner {
            Owner::Only(owner) | Owner::Known(owner) if owner.strong_count() == 0 => {
                self.owner = Owner::Only(feed.clone());
            }
            Owner::None => self.owner = Owner::Only(feed.clone()),
            Owner::Only(owner) if !owner.ptr_eq(&feed) => self.lose_position(),
            _ => {}
        }
        self.polled = Some(feed);
    }

    fn is_owner_polled(&self) -> bool {
        match (&self.owner, &self.polled) {
            (Owner::Only(owner) | Owner::Known(owner), Some(polled)) => owner.ptr_eq(polled),
            (owner, _) => matches!(owner, Owner::None),
        }
    }
}

/// Changes the progress of the current poll. Returns `None` if no response polls.
fn report<T>(change: impl FnOnce(&mut Progress) -> T) -> Option<T> {
    PROGRESS.try_with(|progress| change(&mut progress.borrow_mut())).ok()
}

impl Default for Reporter {
    fn default() -> Self {
        Self { feed: Arc::new(Provenance::Feed) }
    }
}

impl Reporter {
    /// Reports that the feed is polled. Call it before all other reports of a poll.
    pub fn begin_poll(&self) {
        report(|progress| progress.note_poll(Arc::downgrade(&self.feed)));
    }

    /// Returns the position that an event of this feed has to carry.
    #[must_use]
    pub fn issue(&self, position: &Position) -> Position {
        position.with(Some(self.feed.clone()))
    }
}
