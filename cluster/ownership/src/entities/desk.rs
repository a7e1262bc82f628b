//! The tools with which a worker runs the turns of all its shards.

use std::future::pending;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::task::Poll;

use tokio::sync::mpsc;
use tokio_util::sync::ReusableBoxFuture;
use umbel_actors::__private::owned::Lease;

use super::AsyncEntity;
use super::host::Host;
use super::timers::Timers;
use super::turn::{self, Outcome, Output, Parked};

/// The tools with which a worker runs the turns of all its shards.
pub(super) struct Desk<E: AsyncEntity> {
    pub(super) host: Arc<Host<E>>,
    /// The number of messages so far. It orders the uses of entities, and is cheaper than the time.
    pub(super) clock: NonZeroU64,
    pub(super) timers: Timers<E>,
    pub(super) events: mpsc::UnboundedSender<Event<E::Key>>,
    /// The reference to the host that the last turn has handed back.
    spare: Option<Arc<Host<E>>>,
    /// The memory of the last turn of each [`Sort`]. A turn that never waits needs no allocation.
    turns: [ReusableBoxFuture<'static, Output<E>>; 2],
    /// The sort of the last turn that had to wait.
    last: Sort,
}

/// The sort of a turn. The futures of the two differ in size, so they cannot reuse each other's memory.
#[derive(Clone, Copy)]
pub(super) enum Sort {
    Message,
    Hook,
}

/// A reason for a worker to act. There is at most one for each busy entity, and one alarm.
pub(super) enum Event<K> {
    Finished { shard: u16, key: K },
    Alarm,
}

impl<E: AsyncEntity> Desk<E> {
    pub(super) fn new(
        host: Arc<Host<E>>,
        timers: Timers<E>,
        events: mpsc::UnboundedSender<Event<E::Key>>,
    ) -> Self {
        let (clock, turns) = (NonZeroU64::MIN, [(); 2].map(|()| ReusableBoxFuture::new(pending())));
        Self { host, clock, timers, events, spare: None, turns, last: Sort::Message }
    }

    /// Begins a turn of [this entity](super::map::sender_of). Returns `None` if it waits: the caller must then [park](Self::park) it.
    #[inline]
    pub(super) fn begin<F>(
        &mut self,
        sort: Sort,
        sender: u64,
        turn: impl FnOnce(Arc<Host<E>>) -> F,
    ) -> Option<Outcome<E>>
    where
        F: Future<Output = Output<E>> + Send + 'static,
    {
        let memory = &mut self.turns[sort as usize];
        memory.set(turn(self.spare.take().unwrap_or_else(|| self.host.clone())));
        let Poll::Ready((outcome, host)) = turn::begin(&self.host, sender, memory) else {
            self.last = sort;
            return None;
        };
        self.spare = Some(host);
        Some(outcome)
    }

    /// Gives the turn that has just begun a task of its own.
    pub(super) fn park(&mut self, shard: u16, permit: &Arc<Lease>, key: &E::Key) -> Parked<E> {
        let memory = &mut self.turns[self.last as usize];
        let turn = std::mem::replace(memory, ReusableBoxFuture::new(pending()));
        let (events, finished) = (self.events.clone(), Event::Finished { shard, key: key.clone() });
        // The send fails only if the worker has ended.
        Parked::new((&self.host, permit), key, turn, move || drop(events.send(finished)))
    }
}
