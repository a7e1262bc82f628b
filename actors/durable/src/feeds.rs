//! The readers of single actors on a node.
//!
//! The readers of an actor share one `tail`, which keeps its newest events in a `ring`. The holder's `announcer` sends
//! a hint after each commit. The `monitor` of a kind makes up for the hints that a link or a holder has not delivered.
//!
//! **Invariant:** a reader takes an event only as the successor of its last one. So a lost hint can only delay it.
//!
//! The folder also has the `hints` by which a holder notifies these readers.

mod announcer;
mod end;
pub(crate) mod hints;
mod mark;
mod monitor;
mod reader;
mod ring;
mod source;
mod tail;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, unfold};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::rendezvous::place;

pub(crate) use self::announcer::Announcer;
pub(crate) use self::end::End;
use self::hints::Hint;
pub(crate) use self::reader::Untyped;
pub(crate) use self::source::Source;
use self::tail::Tail;
use crate::requests::inbox::Inbox;
use crate::store::shard_of;

/// Maximum time for which a call waits for the start of a feed.
const START_WAIT_MAX: Duration = Duration::from_secs(5);

/// The tails of a node.
pub(crate) struct Feeds {
    source: Arc<Source>,
    kinds: Mutex<BTreeMap<&'static str, Kind>>,
    /// The number of readers. Without any, calls and commits take no lock here.
    readers: AtomicUsize,
}

/// A kind that has readers.
struct Kind {
    tails: BTreeMap<Subject, Running>,
    _monitor: AbortOnDropHandle<()>,
}

struct Running {
    tail: Arc<Tail>,
    readers: usize,
    _task: AbortOnDropHandle<()>,
}

/// The part of an actor that a tail follows.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Events(Arc<str>),
    State(Arc<str>),
}

/// A reader's share of a tail. The last one stops it.
struct TailGuard {
    feeds: Arc<Feeds>,
    tail: Arc<Tail>,
}

impl Feeds {
    pub(crate) fn new(source: Source) -> Self {
        Self { source: source.into(), kinds: Mutex::default(), readers: 0.into() }
    }

    /// Yields at once, and then whenever the committed state of an actor may have changed.
    pub(crate) fn changes(
        self: &Arc<Self>,
        kind: &'static str,
        inbox: &Arc<Inbox>,
        key: &str,
    ) -> BoxStream<'static, ()> {
        let guard = self.join(kind, inbox, Subject::State(key.into()));
        let mut changes = guard.tail.changed.subscribe();
        changes.mark_changed();
        let next = unfold((guard, changes), |(guard, mut changes)| async move {
            changes.changed().await.ok()?;
            guard.tail.failure().is_none().then_some(((), (guard, changes)))
        });
        next.fuse().boxed()
    }

    /// Returns the wait that keeps a call with this deadline from overtaking the start of an earlier feed.
    pub(crate) fn starts(
        &self,
        kind: &str,
        key: &Arc<str>,
        within: Duration,
    ) -> Option<BoxFuture<'static, ()>> {
        if self.readers.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let anchor = self.tail(kind, &Subject::Events(key.clone()))?.awaited_anchor()?;
        Some(Box::pin(async move {
            let _ = timeout(START_WAIT_MAX.min(within / 2), anchor.mark()).await;
        }))
    }

    fn join(
        self: &Arc<Self>,
        kind: &'static str,
        inbox: &Arc<Inbox>,
        subject: Subject,
    ) -> TailGuard {
        self.readers.fetch_add(1, Ordering::SeqCst);
        metrics::gauge!("umbel_durable_feed_readers", "kind" => kind).increment(1);
        let spawn =
            |task: BoxFuture<'static, ()>| AbortOnDropHandle::new(self.source.runtime.spawn(task));
        let mut kinds = self.kinds.lock();
        let followed = kinds.entry(kind).or_insert_with(|| Kind {
            tails: BTreeMap::new(),
            _monitor: spawn(Box::pin(monitor::run(self.clone(), kind, inbox.clone()))),
        });
        // A stalled reader can keep a tail that has failed.
        if followed.tails.get(&subject).is_some_and(|it| it.tail.failure().is_some()) {
            followed.tails.remove(&subject);
        }
        let running = followed.tails.entry(subject).or_insert_with_key(|subject| {
            metrics::gauge!("umbel_durable_feed_tails", "kind" => kind).increment(1);
            let tail = Arc::new(Tail::new(self.source.clone(), kind, subject.clone()));
            Running { _task: spawn(Box::pin(tail.clone().run())), tail, readers: 0 }
        });
        running.readers += 1;
        TailGuard { feeds: self.clone(), tail: running.tail.clone() }
    }

    fn has_readers(&self, kind: &str) -> bool {
        self.readers.load(Ordering::SeqCst) > 0 && self.kinds.lock().contains_key(kind)
    }

    fn tail(&self, kind: &str, subject: &Subject) -> Option<Arc<Tail>> {
        Some(self.kinds.lock().get(kind)?.tails.get(subject)?.tail.clone())
    }

    /// Returns the tails in the shards of these bits.
    fn tails(&self, kind: &str, shards: u64) -> Vec<Arc<Tail>> {
        let kinds = self.kinds.lock();
        let all = kinds.get(kind).into_iter().flat_map(|it| it.tails.values());
        all.filter(|it| shards & (1 << it.tail.shard) != 0).map(|it| it.tail.clone()).collect()
    }

    /// Passes a hint about shards to their tails.
    fn spread(&self, kind: &str, hint: &Hint) {
        for tail in self.tails(kind, u64::MAX) {
            tail.take(hint);
        }
    }
}

impl Subject {
    fn key(&self) -> &Arc<str> {
        let (Self::Events(key) | Self::State(key)) = self;
        key
    }

    fn shard(&self) -> u8 {
        shard_of(self.key())
    }

    /// Returns the name of the topic. It has a hash, because a key may be long or private.
    fn topic(&self, kind: &str) -> String {
        let part = if matches!(self, Self::Events(_)) { "events" } else { "state" };
        format!("{}/{part}/{:x}", kind_topic(kind), place(self.key().as_bytes()))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        metrics::gauge!("umbel_durable_feed_tails", "kind" => self.tail.kind).decrement(1);
    }
}

impl Drop for TailGuard {
    fn drop(&mut self) {
        let (kind, subject) = (self.tail.kind, &self.tail.subject);
        self.feeds.readers.fetch_sub(1, Ordering::SeqCst);
        metrics::gauge!("umbel_durable_feed_readers", "kind" => kind).decrement(1);
        let mut kinds = self.feeds.kinds.lock();
        let Some(Kind { tails, .. }) = kinds.get_mut(kind) else { return };
        let Some(running) = tails.get_mut(subject).filter(|it| Arc::ptr_eq(&it.tail, &self.tail))
        else {
            return;
        };
        running.readers -= 1;
        if running.readers == 0 {
            tails.remove(subject);
            if tails.is_empty() {
                kinds.remove(kind);
            }
        }
    }
}

/// Returns the name of the topic to which each node with readers of a kind subscribes.
fn kind_topic(kind: &str) -> String {
    format!("$umbel/feeds/1/{:x}", place(kind.as_bytes()))
}
