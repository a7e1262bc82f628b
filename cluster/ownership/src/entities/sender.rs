//! The sending of mail to the workers of one type of entities.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::__private::methods::Asking;
use umbel_actors::wire::{ActorPath, Imported};
use umbel_actors::{ASK_DEADLINE, Address, AskError, RemoteMessage, Reply, TellError};

use super::gates::Wait;
use super::key::{AnyKey, Key};
use super::mail::{Mail, Notice};
use super::message::BoxedMessage;
use super::router::{HeldShard, Request, Router};
use crate::grants::Name;
use crate::holding::shared::Shared;

/// The sender to all entities of one name, whatever type runs them.
pub(super) struct Sender<K: Key, M: RemoteMessage> {
    pub(super) router: Router,
    pub(super) shards: Arc<[Address<Mail<K, M>>]>,
}

/// A shard in the worker that holds it under one epoch.
struct ShardAddress<K: Key, M: RemoteMessage> {
    worker: Address<Mail<K, M>>,
    shard: u16,
    epoch: u64,
}

impl<K: Key, M: RemoteMessage> Sender<K, M> {
    pub(super) fn new(shared: &Arc<Shared>, name: Name, shards: u16, since: u64) -> Self {
        let router = Router::new(shared, name, shards, ShardAddress::<K, M>::connect);
        let mut addresses = Vec::new();
        for shard in 0..shards {
            addresses.push(Address::owned(shared.locator(router.row(shard), since)));
        }
        Self { router, shards: addresses.into() }
    }

    pub(super) async fn tell(&self, key: K, message: M, wait: Wait) -> Result<(), TellError<M>> {
        let hash = match key.stable_hash() {
            Ok(hash) => hash,
            Err(why) => return Err(TellError::Unencodable { message, why }),
        };
        if let Some(passed) = self.router.admit_tell(&key, hash, wait)
            && !passed.await
        {
            return Err(TellError::Full(message));
        }
        let (shard, address) = self.shard(hash);
        address.tell(Mail::new(shard, key, message)).await.map_err(Mail::not_sent)
    }

    pub(super) fn try_tell(&self, key: K, message: M) -> Result<(), TellError<M>> {
        let hash = match key.stable_hash() {
            Ok(hash) => hash,
            Err(why) => return Err(TellError::Unencodable { message, why }),
        };
        if !self.router.try_admit(&key, hash) {
            return Err(TellError::Full(message));
        }
        let (shard, address) = self.shard(hash);
        address.try_tell(Mail::new(shard, key, message)).map_err(Mail::not_sent)
    }

    /// Sends a request and waits for its answer. Without a `deadline`, that of the key's shard applies.
    pub(super) async fn ask<T: Send + 'static>(
        &self,
        deadline: Option<Duration>,
        key: K,
        request: impl FnOnce(Reply<T>) -> M,
    ) -> Result<T, AskError> {
        let hash = key.stable_hash().map_err(|why| AskError::Unencodable(why.to_string()))?;
        let (shard, address) = self.shard(hash);
        let deadline = deadline.unwrap_or_else(|| address.ask_deadline());
        let left = self.router.admit_ask(&key, hash, deadline).await?;
        let asked = address.ask_within(left, move |reply| Mail::new(shard, key, request(reply)));
        asked.await.map_err(|why| self.router.explain(why, hash, deadline))
    }

    /// Returns the deadline of an ask that begins now, if its caller sets none.
    pub(super) fn ask_deadline(&self, key: &K) -> Duration {
        key.stable_hash().map_or(ASK_DEADLINE, |hash| self.shard(hash).1.ask_deadline())
    }

    /// Returns the number and the address of the shard for the hash of a key.
    #[inline]
    pub(super) fn shard(&self, hash: u64) -> (u16, &Address<Mail<K, M>>) {
        let shard = self.router.shard(hash);
        (shard, &self.shards[usize::from(shard)])
    }
}

impl<K: Key, M: RemoteMessage> ShardAddress<K, M> {
    fn connect(
        path: ActorPath,
        actor: Imported,
        shard: u16,
        epoch: u64,
    ) -> Option<Box<dyn HeldShard>> {
        Some(Box::new(Self { worker: Address::imported(path, actor)?, shard, epoch }))
    }

    fn mail(&self, key: &dyn AnyKey, notice: Notice<M>) -> Mail<K, M> {
        Mail::notice(self.shard, self.epoch, key.typed::<K>().clone(), notice)
    }
}

impl<K: Key, M: RemoteMessage> HeldShard for ShardAddress<K, M> {
    fn ask(
        &self,
        key: &dyn AnyKey,
        request: Request,
        asking: Asking,
    ) -> BoxFuture<'_, Result<(), AskError>> {
        let notice = match request {
            Request::Probe(reply) => Notice::Probe(reply),
            Request::Restore(snapshot, reply) => Notice::Arrived(snapshot, reply),
        };
        Box::pin(asking.send(&self.worker, self.mail(key, notice)))
    }

    fn requeue(
        &self,
        key: &dyn AnyKey,
        message: BoxedMessage,
    ) -> BoxFuture<'_, Result<(), TellError<BoxedMessage>>> {
        let sent = self.worker.tell(self.mail(key, Notice::Queued(message.typed())));
        Box::pin(async {
            sent.await.map_err(|why| why.map(|mail| Box::new(mail.into_message()) as _))
        })
    }
}
