use std::{fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{
    broadcast::{self, error::RecvError},
    oneshot,
};

use crate::ChildExit;

/// An event in a supervision tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time since the start of the root supervisor.
    pub at: Duration,
    /// The path of the supervisor: the names from the root down, joined by `/`.
    pub supervisor: Arc<str>,
    /// The child that the event is about, or `None` if it is about the supervisor itself.
    pub child: Option<Arc<str>>,
    /// The kind of the event.
    pub what: EventKind,
}

/// The kind of an [`Event`], with its details.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A child is running for the first time, or a supervisor has started all its children.
    Started,
    /// A child is running again.
    Restarted {
        /// The number of restarts so far.
        restarts: u64,
    },
    /// A child failed to start.
    StartFailed {
        /// The error.
        reason: String,
    },
    /// A child ended without a request of its supervisor: it stopped, failed, or was killed by
    /// another party.
    Ended {
        /// The way in which it ended.
        exit: ChildExit,
    },
    /// A child did not answer a probe in time, and was killed. `Ended` follows as soon as it has
    /// ended; see [`ChildSpec::probe`](crate::ChildSpec::probe).
    Unresponsive {
        /// The time for which it did not answer.
        within: Duration,
    },
    /// A child will be restarted after a back-off.
    Waiting {
        /// The delay.
        wait: Duration,
    },
    /// The start of a child is delayed, because its last incarnation still drops what it owned, or
    /// has descendants that still run. The child starts when that is finished, however long it
    /// takes. Reported once per start, after 5 s. See
    /// [`ChildSpec::spawned`](crate::ChildSpec::spawned).
    Lingering {
        /// The time for which the start has been delayed so far.
        waited: Duration,
    },
    /// A child was stopped by its supervisor, or a supervisor has stopped all its children.
    Stopped {
        /// True if it was killed, because of its [`Shutdown`](crate::Shutdown) or because it did
        /// not stop in time.
        killed: bool,
    },
    /// A supervisor gives up. It stops its children and fails.
    Escalated {
        /// The text of the [`GaveUp`](crate::GaveUp) error.
        reason: String,
    },
}

/// A stream of the events of a tree. [`Supervisor::events`](crate::Supervisor::events) creates one
/// before the start, and [`SupervisorRef::events`](crate::SupervisorRef::events) after it.
#[derive(Debug)]
pub struct EventStream(Source);

#[derive(Debug)]
enum Source {
    /// The supervisor has not started yet.
    Awaited(oneshot::Receiver<Live>),
    Live(Live),
    /// The supervisor will never start.
    Never,
}

#[derive(Debug)]
struct Live {
    events: broadcast::Receiver<Event>,
    /// The path of a supervisor. Only its events and those below it are yielded.
    below: Arc<str>,
}

/// The event streams that wait for the start of a supervisor. All clones of a declaration share
/// them, and the clone that starts first serves them.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventSubscribers(Arc<Mutex<Vec<oneshot::Sender<Live>>>>);

impl EventSubscribers {
    pub(crate) fn subscribe(&self) -> EventStream {
        let (seat, taken) = oneshot::channel();
        let mut seats = self.0.lock();
        // Remove dropped streams, so that their number stays bounded.
        seats.retain(|seat| !seat.is_closed());
        seats.push(seat);
        EventStream(Source::Awaited(taken))
    }

    /// Connects the waiting streams to the events of the supervisor at `path`, which is about to
    /// start.
    pub(crate) fn attach(&self, events: &broadcast::Sender<Event>, path: &Arc<str>) {
        for seat in std::mem::take(&mut *self.0.lock()) {
            // The stream may have been dropped in the meantime.
            let _ = seat.send(Live { events: events.subscribe(), below: path.clone() });
        }
    }
}

/// An item of an [`EventStream`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observed {
    /// An event.
    Event(Event),
    /// The reader was too slow, and this many of the oldest events of the tree were dropped. Take a
    /// snapshot to catch up.
    Lagged(u64),
}

impl EventStream {
    pub(crate) fn new(events: broadcast::Receiver<Event>, below: Arc<str>) -> Self {
        Self(Source::Live(Live { events, below }))
    }

    /// Returns the next event. Returns `None` when the tree has ended, or when its declaration was
    /// dropped without a start.
    ///
    /// This method is cancel safe: no event is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<Observed> {
        if let Source::Awaited(start) = &mut self.0 {
            self.0 = start.await.map_or(Source::Never, Source::Live);
        }
        match &mut self.0 {
            Source::Live(live) => live.next().await,
            Source::Awaited(_) | Source::Never => None,
        }
    }
}

impl Live {
    async fn next(&mut self) -> Option<Observed> {
        loop {
            match self.events.recv().await {
                Ok(event) if is_below(&event.supervisor, &self.below) => {
                    return Some(Observed::Event(event));
                }
                Ok(_) => {}
                Err(RecvError::Lagged(events)) => return Some(Observed::Lagged(events)),
                Err(RecvError::Closed) => return None,
            }
        }
    }
}

fn is_below(path: &str, root: &str) -> bool {
    path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>9.3}s {}", self.at.as_secs_f64(), self.supervisor)?;
        if let Some(child) = &self.child {
            write!(f, "/{child}")?;
        }
        write!(f, ": {}", self.what)
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => f.write_str("started"),
            Self::Restarted { restarts } => write!(f, "restarted (#{restarts})"),
            Self::StartFailed { reason } => write!(f, "did not start: {reason}"),
            Self::Ended { exit } => exit.fmt(f),
            Self::Unresponsive { within } => write!(f, "has not answered for {within:?}"),
            Self::Lingering { waited } => {
                write!(f, "start delayed for {waited:?}: its last incarnation has not finished")
            }
            Self::Waiting { wait } => write!(f, "restarts after {wait:?}"),
            Self::Stopped { killed: false } => f.write_str("stopped by its supervisor"),
            Self::Stopped { killed: true } => f.write_str("killed by its supervisor"),
            Self::Escalated { reason } => write!(f, "escalated: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_below_itself_and_its_ancestors_only() {
        assert!(is_below("a", "a"));
        assert!(is_below("a/b", "a"));
        assert!(!is_below("ab", "a"));
        assert!(!is_below("a", "a/b"));
    }
}
