//! The steps of sending to an entity that do not depend on its type: its shard and its gate.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_actors::__private::after;
use umbel_actors::__private::methods::Asking;
use umbel_actors::__private::task;
use umbel_actors::wire::{ActorPath, Imported};
use umbel_actors::{AskError, Reply, TellError};

use super::gates::{Entry, Gate, Gates, Room, Wait};
use super::key::{AnyKey, SharedKey, shard_by};
use super::message::BoxedMessage;
use super::snapshot::Snapshot;
use crate::grants::{Key, Name};
use crate::holding::Holder;
use crate::holding::shared::Shared;

/// Time after which a probe is repeated, although the queue is still full.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// Delay of a probe that follows a failed one.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The shards and the gates of the entities of one name.
#[derive(Clone)]
pub(super) struct Router {
    pub(super) shared: Arc<Shared>,
    pub(super) name: Name,
    pub(super) gates: Arc<Gates>,
    pub(super) shards: u16,
    pub(super) connect: Connect,
}

/// A function that returns the way to a shard in a worker, by its number and its epoch. It returns `None`
/// if the actor is no worker of these entities.
type Connect = fn(ActorPath, Imported, u16, u64) -> Option<Box<dyn HeldShard>>;

/// A shard in the worker that holds it, on any node.
pub(super) trait HeldShard: Send + Sync {
    /// Sends a request about an entity, and waits for its outcome.
    fn ask(
        &self,
        key: &dyn AnyKey,
        request: Request,
        asking: Asking,
    ) -> BoxFuture<'_, Result<(), AskError>>;

    /// Sends a message from the queue of a late entity.
    fn requeue(
        &self,
        key: &dyn AnyKey,
        message: BoxedMessage,
    ) -> BoxFuture<'_, Result<(), TellError<BoxedMessage>>>;
}

/// A request about an entity.
pub(super) enum Request {
    /// Asks for an answer when the entity's queue has room.
    Probe(Reply<Room>),
    /// Hands over a late entity, after its queue.
    Restore(Snapshot, Reply<()>),
}

impl Router {
    pub(super) fn new(shared: &Arc<Shared>, name: Name, shards: u16, connect: Connect) -> Self {
        let new_gates = || Gates::new(name.as_str(), shared.node.system().random()) as _;
        let gates = shared.state.lock().gates.entry(name.clone()).or_insert_with(new_gates).clone();
        let gates = gates.downcast().expect("the state has only gates in this place");
        Self { shared: shared.clone(), name, gates, shards, connect }
    }

    /// Returns the shard for the hash of a key.
    #[inline]
    pub(super) fn shard(&self, hash: u64) -> u16 {
        shard_by(hash, self.shards.into())
    }

    /// Returns the key of a shard in the table.
    pub(super) fn row(&self, shard: u16) -> Key {
        Key { name: self.name.clone(), shard: Some(shard) }
    }

    pub(super) fn holders(&self) -> Vec<Option<Holder>> {
        let state = self.shared.state.lock();
        (0..self.shards).map(|shard| Holder::of(&state.table, &self.row(shard))).collect()
    }

    /// Returns the wait of a tell, if it needs one. The wait gives `false` if the tell must fail.
    pub(super) fn admit_tell(
        &self,
        key: &dyn AnyKey,
        hash: u64,
        wait: Wait,
    ) -> Option<BoxFuture<'_, bool>> {
        match self.enter(key, hash) {
            Entry::Free => None,
            Entry::Sampled => Some(Box::pin(self.gates.resumed().map(|()| true))),
            Entry::Gated(gate) if gate.try_pass() => None,
            Entry::Gated(gate) => Some(Box::pin(async move {
                gate.pass(self.gates.identity(hash), &self.name, wait).await
            })),
        }
    }

    /// Returns whether a tell may be sent at once.
    pub(super) fn try_admit(&self, key: &dyn AnyKey, hash: u64) -> bool {
        self.gates.pause().is_none()
            && !matches!(self.enter(key, hash), Entry::Gated(gate) if !gate.try_pass())
    }

    /// Waits until a request may be sent. Returns the rest of its time.
    pub(super) async fn admit_ask(
        &self,
        key: &dyn AnyKey,
        hash: u64,
        within: Duration,
    ) -> Result<Duration, AskError> {
        match self.enter(key, hash) {
            Entry::Gated(gate) if !gate.try_pass() => self.wait(gate, hash, within).await,
            _ => Ok(within),
        }
    }

    /// Returns the error of an ask as its caller sees it. `within` is the caller's whole time.
    pub(super) fn explain(&self, why: AskError, hash: u64, within: Duration) -> AskError {
        match why {
            AskError::TimedOut(_) | AskError::NoRoom(_) | AskError::Overloaded
                if self.gates.identity(hash).is_running() =>
            {
                AskError::AskedItself
            }
            AskError::TimedOut(_) => AskError::TimedOut(within),
            AskError::NoRoom(_) => AskError::NoRoom(within),
            why => why,
        }
    }

    /// Waits at a gate for a request. Returns the rest of its time.
    fn wait(
        &self,
        gate: Arc<Gate>,
        hash: u64,
        within: Duration,
    ) -> BoxFuture<'_, Result<Duration, AskError>> {
        Box::pin(async move {
            let since = Instant::now();
            let left = match timeout(
                within,
                gate.pass(self.gates.identity(hash), &self.name, Wait::UntilDeadline),
            )
            .await
            {
                Ok(true) => within.checked_sub(since.elapsed()).ok_or(AskError::NoRoom(within)),
                Ok(false) => Err(AskError::Overloaded),
                Err(_) => Err(AskError::NoRoom(within)),
            };
            left.map_err(|why| self.explain(why, hash, within))
        })
    }

    /// Returns the step that a message takes before it is sent, and opens the gate of a sampled one.
    #[inline]
    fn enter(&self, key: &dyn AnyKey, hash: u64) -> Entry {
        let entry = self.gates.enter(hash);
        if matches!(entry, Entry::Sampled) {
            self.open_gate(key.to_shared(), hash);
        }
        entry
    }

    fn open_gate(&self, key: SharedKey, hash: u64) {
        let this = self.clone();
        let probe = move |gate| this.clone().probe(key.clone(), hash, gate).boxed();
        task::spawn_on(
            &self.shared.runtime,
            Box::pin(self.gates.clone().watch(hash, Box::new(probe))),
        );
    }

    /// Waits until an entity's queue has room. Returns `None` if no holder answers.
    async fn probe(self, key: SharedKey, hash: u64, gate: Arc<Gate>) -> Option<Room> {
        let shared = &self.shared;
        let shard = self.shard(hash);
        let row = self.row(shard);
        let mut until = after(shared.request_timeout());
        while Instant::now() < until {
            let holder = shared.until(|state| match state.table.holder(&row) {
                _ if state.lease().is_none() => Some(None),
                // The worker may end before a probe arrives, which would be a dead letter.
                Some((_, grant)) if grant.moving.is_some() => None,
                Some((node, grant)) => {
                    let actor = state.holdings.as_ref()?.actor(&row, grant)?;
                    Some(Some((node.clone(), actor, grant.epoch)))
                }
                None if state.table.is_offered(state.table.rows().get(&row)?) => None,
                None => Some(None),
            });
            let (node, actor, epoch) = timeout_at(until, holder).await.ok()??;
            let (path, actor) = shared.node.import(&node, actor);
            if shared.links.reaches(node.name.as_str())
                && let Some(held) = (self.connect)(path, actor, shard, epoch)
            {
                let since = Instant::now();
                let probe = |reply, asking| held.ask(&*key, Request::Probe(reply), asking);
                let answer = tokio::select! {
                    biased;
                    answer = Asking::ask(PROBE_TIMEOUT, probe) => answer,
                    // A node that leaves waits for its running asks.
                    () = shared.until(|it| it.lease().is_none().then_some(())) => return None,
                };
                match answer {
                    Ok(room) => return Some(room),
                    Err(AskError::Dropped) => gate.record_progress(),
                    Err(_) => {}
                }
                // A holder that has kept the probe was reachable meanwhile.
                until += since.elapsed();
            }
            sleep(RETRY_INTERVAL).await;
        }
        None
    }
}
