//! A kind that follows the reloads and the unload of its module.

use std::future::pending;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::Instant;
use umbel_actors::__private::task;

use super::standby::Standby;
use super::{Kind, Kinds, Running, SAME_NAME, Slot};
use crate::node::home::StartError;
use crate::options::Options;
use crate::requests::inbox::{Inbox, Suspension};
use crate::runtime::host::CANCELLED;
use crate::store::shards;

/// A kind with the options of one instance of a module. All instances share one worker.
///
/// Only the instance whose options are in force can pause or stop it.
#[derive(Clone)]
pub struct OwnedKind {
    kinds: Arc<Kinds>,
    kind: Kind,
    options: Arc<Options>,
    slot: Arc<Slot>,
    inbox: Arc<Inbox>,
}

impl OwnedKind {
    pub(crate) fn new(kinds: Arc<Kinds>, kind: Kind, options: Options) -> Self {
        Self {
            slot: kinds.slot(kind),
            inbox: kinds.shared.inbox(kind.name),
            kinds,
            kind,
            options: options.into(),
        }
    }

    /// Makes the actors callable, without stored work. If they run already, it only checks the options.
    ///
    /// # Errors
    /// Returns a [`StartError`].
    pub async fn start(&self) -> Result<(), StartError> {
        Kinds::check(self.kind, &self.options)?;
        let mut slot = self.slot.lock().await;
        let running = match &mut *slot {
            Some(running) if running.tree.ended().now_or_never().is_none() => {
                self.check_change(running).map_err(|why| self.kind.invalid(why))?;
                running
            }
            _ => {
                if let Some(ended) = &mut *slot {
                    ended.stop_standby().await;
                }
                self.inbox.suspend(Suspension::Owner);
                slot.insert(self.kinds.start_worker(self.kind, self.options.clone(), true).await?)
            }
        };
        if running.standby.is_none() {
            self.kinds.host(self.kind, running.failover).await?;
            let (shared, tree) = (self.kinds.shared.clone(), running.tree.clone());
            running.standby = Some(Standby::new(shared, self.kind.name, running.failover, tree));
        }
        Ok(())
    }

    /// Gives these options to all turns that begin from now on, and starts stored work.
    pub async fn serve(&self) {
        let slot = self.slot.lock().await;
        if let Some(options) =
            slot.as_ref().filter(|it| it.is_owned).and_then(|it| it.options.upgrade())
        {
            *options.lock() = self.options.clone();
            self.inbox.resume(Suspension::Owner);
            if let Some(standby) = slot.as_ref().and_then(|it| it.standby.as_ref()) {
                standby.set_up();
            }
        }
    }

    /// Waits for the turns that began before the last change of the options.
    pub async fn retired(&self) {
        self.inbox.earlier_turns_ended().await;
    }

    /// Starts no further stored work, and waits for the running jobs and their commits.
    ///
    /// If the pause lasts, other nodes take the shards until [`serve`](Self::serve).
    pub async fn pause(&self) {
        let slot = self.slot.lock().await;
        if slot.as_ref().is_some_and(|it| self.controls(it)) {
            self.inbox.suspend(Suspension::Owner);
            if let Some(standby) = slot.as_ref().and_then(|it| it.standby.as_ref()) {
                standby.set_down(self.options.turn_within);
            }
            drop(slot);
            self.inbox.jobs_ended().await;
        }
    }

    /// Hands the shards over, stops the worker and returns the losses. It goes on if the wait is cancelled.
    pub async fn stop(&self, until: Instant) -> Vec<String> {
        let mut slot = self.slot.clone().lock_owned().await;
        if !slot.as_ref().is_some_and(|it| self.controls(it)) {
            return Vec::new();
        }
        self.inbox.suspend(Suspension::Owner);
        // The hooks of other modules may still call the actors. The system then stops them.
        let Some(mut running) = slot.take_if(|_| !self.kinds.shared.system.is_ending()) else {
            return Vec::new();
        };
        let this = self.clone();
        let stopping = task::spawn(Box::pin(async move {
            running.stop_standby().await;
            let losses = this.release(until).await;
            running.tree.stop().await;
            this.kinds.shared.keep_answers.lock().remove(this.kind.name);
            this.inbox.unload();
            drop(slot);
            losses
        }));
        stopping.await.unwrap_or_else(|why| vec![format!("durable/{} ({why})", self.kind.name)])
    }

    /// Returns when the supervisor of the worker has given up.
    pub async fn failed(&self) {
        let tree = self.slot.lock().await.as_ref().map(|it| it.tree.clone());
        if let Some(tree) = tree {
            tree.ended().await;
            let is_current =
                self.slot.lock().await.as_ref().is_some_and(|it| it.tree.cell() == tree.cell());
            if is_current && !self.kinds.shared.system.is_ending() {
                return;
            }
        }
        pending().await
    }

    async fn release(&self, until: Instant) -> Vec<String> {
        let mut losses = match &self.kinds.shared.cluster {
            Some(cluster) => cluster.unhost(self.kind.name, until).await,
            None => Vec::new(),
        };
        if join_all(shards().map(|shard| self.inbox.release(shard, until))).await.contains(&false) {
            losses.push(format!("durable/{} ({CANCELLED})", self.kind.name));
        }
        losses
    }

    fn controls(&self, running: &Running) -> bool {
        running.is_owned && running.options().is_none_or(|it| Arc::ptr_eq(&it, &self.options))
    }

    /// Returns the reason why these options cannot replace those in force.
    fn check_change(&self, running: &Running) -> Result<(), &'static str> {
        let (old, new) = (running.options(), &self.options);
        if running.of != self.kind.of {
            Err(SAME_NAME)
        } else if !running.is_owned {
            Err("`Durables::run` has started them, so no module can own them: remove that call")
        } else if running.failover != self.kind.failover(new) {
            Err("a reload cannot change `failover`: restart the process")
        } else if old.as_ref().is_some_and(|it| it.in_order != new.in_order) {
            Err("a reload cannot change `in_order`: restart the process")
        } else if old.is_some_and(|it| it.catch_up != new.catch_up) {
            Err("a reload cannot change `catch_up`: restart the process")
        } else {
            Ok(())
        }
    }
}
