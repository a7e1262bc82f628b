//! The handle through which a program reaches entities.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use umbel_actors::__private::task::spawn_on;
use umbel_actors::{ASK_DEADLINE, Address, AskError, Reply, TellError};
use umbel_grants::{Key, Name};

use super::gates::{Entry, Gate, Gates, Room};
use super::mail::{Mail, Notice};
use super::timers::after;
use super::turn::{self, Identity};
use super::{AsyncEntity, hash_of, shard_by};
use crate::ownership::Holder;
use crate::shared::Shared;

/// Time after which a probe is repeated, although the queue is still full.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// Delay of a probe that follows a failed one.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The handle to all entities of one name. Cheap to clone.
///
/// The messages of one sender to one entity arrive in order, each at most once. A planned move loses
/// none of them.
pub struct Entities<E: AsyncEntity> {
    pub(super) shared: Arc<Shared>,
    pub(super) name: Name,
    pub(super) gates: Arc<Gates>,
    pub(super) shards: Arc<[Address<Mail<E>>]>,
}

impl<E: AsyncEntity> Entities<E> {
    pub(crate) fn new(shared: &Arc<Shared>, name: Name, shards: u16, since: u64) -> Self {
        let keys = (0..shards).map(|shard| Key { name: name.clone(), shard: Some(shard) });
        let shards = keys.map(|key| Address::owned(shared.whereabouts(key, since))).collect();
        let new_gates = || Gates::new(shared.node.system().random());
        let gates = shared.state.lock().gates.entry(name.clone()).or_insert_with(new_gates).clone();
        Self { shared: shared.clone(), name, gates, shards }
    }

    /// Sends a message to an entity, which starts if it does not run. Waits while the entity's queue is
    /// full, or while it changes its node.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message. It is `Full` only if the sender is an entity,
    /// and the receiver is that entity itself or has made no room for 10 s.
    pub async fn tell(
        &self,
        key: E::Key,
        message: E::Message,
    ) -> Result<(), TellError<E::Message>> {
        let hash = match hash_of(&key) {
            Ok(hash) => hash,
            Err(why) => return Err(TellError::Unencodable { message, why }),
        };
        match self.enter(&key, hash) {
            Entry::Free => {}
            Entry::Sampled => Box::pin(self.gates.resumed()).await,
            Entry::Gated(gate) if gate.try_pass() => {}
            Entry::Gated(gate) => {
                if !Box::pin(gate.pass(self.identify(hash))).await {
                    return Err(TellError::Full(message));
                }
            }
        }
        let (shard, address) = self.shard(hash);
        address.tell_owned(Mail::new(shard, key, message)).await.map_err(Mail::not_sent)
    }

    /// Sends a message to an entity if that is possible at once.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message: `Full` while the entity's queue is full, and
    /// `Restarting` while it changes its node.
    pub fn try_tell(&self, key: E::Key, message: E::Message) -> Result<(), TellError<E::Message>> {
        let hash = match hash_of(&key) {
            Ok(hash) => hash,
            Err(why) => return Err(TellError::Unencodable { message, why }),
        };
        if self.gates.pause().is_some()
            || matches!(self.enter(&key, hash), Entry::Gated(gate) if !gate.try_pass())
        {
            return Err(TellError::Full(message));
        }
        let (shard, address) = self.shard(hash);
        address.try_tell(Mail::new(shard, key, message)).map_err(Mail::not_sent)
    }

    /// Sends a request to an entity and waits for its answer, until the [default deadline](ASK_DEADLINE).
    ///
    /// # Errors
    /// Returns an [`AskError`].
    pub async fn ask<T: Send + 'static>(
        &self,
        key: E::Key,
        request: impl FnOnce(Reply<T>) -> E::Message,
    ) -> Result<T, AskError> {
        self.ask_within(self.ask_deadline(&key), key, request).await
    }

    /// Returns the deadline of an ask that begins now, if its caller sets none.
    pub(super) fn ask_deadline(&self, key: &E::Key) -> Duration {
        hash_of(key).map_or(ASK_DEADLINE, |hash| self.shard(hash).1.ask_deadline())
    }

    /// Sends a request to an entity and waits for its answer, for at most `deadline`.
    ///
    /// # Errors
    /// Returns an [`AskError`].
    pub fn ask_within<T: Send + 'static>(
        &self,
        deadline: Duration,
        key: E::Key,
        request: impl FnOnce(Reply<T>) -> E::Message,
    ) -> impl Future<Output = Result<T, AskError>> {
        self.ask_by(deadline, key, |(to, shard), key, left| {
            to.ask_within(left, move |reply| Mail::new(shard, key, request(reply)))
        })
    }

    /// Waits for room in an entity's queue, and then lets `ask` ask its shard in the time that is left.
    pub(super) async fn ask_by<'a, T, F: Future<Output = Result<T, AskError>>>(
        &'a self,
        deadline: Duration,
        key: E::Key,
        ask: impl FnOnce((&'a Address<Mail<E>>, u16), E::Key, Duration) -> F,
    ) -> Result<T, AskError> {
        let hash = hash_of(&key).map_err(|why| AskError::Unencodable(why.to_string()))?;
        let left = match self.enter(&key, hash) {
            Entry::Gated(gate) if !gate.try_pass() => {
                Box::pin(self.wait(gate, hash, deadline)).await
            }
            _ => Ok(deadline),
        };
        let (shard, address) = self.shard(hash);
        let answer = match left {
            Ok(left) => ask((address, shard), key, left).await,
            Err(why) => Err(why),
        };
        answer.map_err(|why| match why {
            AskError::TimedOut(_) | AskError::NoRoom(_) | AskError::Overloaded
                if turn::running() == Some(self.identify(hash)) =>
            {
                AskError::AskedItself
            }
            AskError::TimedOut(_) => AskError::TimedOut(deadline),
            AskError::NoRoom(_) => AskError::NoRoom(deadline),
            why => why,
        })
    }

    /// Returns the holder of each shard, as far as this node knows.
    #[must_use]
    pub fn holders(&self) -> Vec<Option<Holder>> {
        let state = self.shared.state.lock();
        let key = |shard| Key { name: self.name.clone(), shard: Some(shard as u16) };
        (0..self.shards.len()).map(|shard| Holder::of(&state.table, &key(shard))).collect()
    }

    /// Waits at a gate for a request. Returns the time that is left of its deadline.
    async fn wait(
        &self,
        gate: Arc<Gate>,
        hash: u64,
        within: Duration,
    ) -> Result<Duration, AskError> {
        let since = Instant::now();
        match timeout(within, gate.pass(self.identify(hash))).await {
            Ok(true) => within.checked_sub(since.elapsed()).ok_or(AskError::NoRoom(within)),
            Ok(false) => Err(AskError::Overloaded),
            Err(_) => Err(AskError::NoRoom(within)),
        }
    }

    /// Returns the step that a message takes before it is sent, and opens the gate of a sampled one.
    #[inline]
    fn enter(&self, key: &E::Key, hash: u64) -> Entry {
        let entry = self.gates.enter(hash);
        if matches!(entry, Entry::Sampled) {
            let (this, key) = (self.clone(), key.clone());
            let probe = move || Box::pin(this.clone().probe(key.clone(), hash)) as _;
            spawn_on(&self.shared.runtime, self.gates.clone().watch(hash, Box::new(probe)));
        }
        entry
    }

    /// Waits until an entity's queue has room. Returns `None` if no holder of this release answers.
    async fn probe(self, key: E::Key, hash: u64) -> Option<Room> {
        let (shared, shard) = (&self.shared, self.shard(hash).0);
        let row = Key { name: self.name.clone(), shard: Some(shard) };
        let mut until = after(shared.patience());
        while Instant::now() < until {
            let holder = shared.until(|state| match state.table.holder(&row) {
                _ if state.session().is_none() => Some(None),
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
            if shared.links.status(&node.name).is_some() && !shared.links.is_current(&node.name) {
                return None;
            }
            if shared.links.is_current(&node.name)
                && let Some(worker) = Address::<Mail<E>>::imported(path, actor)
            {
                let since = Instant::now();
                let probe = |reply| Mail::notice(shard, epoch, key.clone(), Notice::Probe(reply));
                let answer = tokio::select! {
                    biased;
                    answer = worker.ask_within(PROBE_TIMEOUT, probe) => answer,
                    // A node that leaves waits for its running asks.
                    () = shared.until(|it| it.session().is_none().then_some(())) => return None,
                };
                match answer {
                    Ok(room) => return Some(room),
                    // A holder that has kept the probe was reachable meanwhile.
                    Err(_) => until += since.elapsed(),
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
        None
    }

    #[inline]
    fn shard(&self, hash: u64) -> (u16, &Address<Mail<E>>) {
        let shard = shard_by(hash, self.shards.len());
        (shard, &self.shards[usize::from(shard)])
    }

    pub(super) fn identity(&self, key: &E::Key) -> Identity {
        self.identify(hash_of(key).unwrap_or_default())
    }

    fn identify(&self, hash: u64) -> Identity {
        (Arc::as_ptr(&self.gates).addr(), hash)
    }
}

impl<E: AsyncEntity> Clone for Entities<E> {
    fn clone(&self) -> Self {
        let Self { shared, name, gates, shards } = self;
        Self {
            shared: shared.clone(),
            name: name.clone(),
            gates: gates.clone(),
            shards: shards.clone(),
        }
    }
}

impl<E: AsyncEntity> fmt::Debug for Entities<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Entities").field(&self.name).finish()
    }
}
