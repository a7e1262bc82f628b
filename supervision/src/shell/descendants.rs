use std::{
    collections::BTreeMap,
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
};

use ractor::{ActorCell, ActorId};
use tokio::sync::watch;

use crate::{engine::ChildId, unfinished_tasks::UnfinishedTasks};

/// The running actors below a supervisor, shared with the supervisor above it.
///
/// A killed supervisor can no longer wait for its children. ractor kills them too, but each of them
/// ends only at its next `await`. The supervisor above therefore waits for them before it starts a
/// successor.
#[derive(Clone, Default)]
pub(crate) struct Descendants(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// The actors, each with the tasks that drop what it owns.
    running: BTreeMap<ActorId, (ActorCell, UnfinishedTasks)>,
    /// The actors below those children that are supervisors.
    below: BTreeMap<ChildId, Descendants>,
    /// A channel of which each pending start holds a receiver.
    starting: watch::Sender<()>,
}

impl Descendants {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("no code panics while it holds this lock")
    }

    pub(super) fn add(&self, actor: ActorCell, tasks: UnfinishedTasks) {
        self.inner().running.insert(actor.get_id(), (actor, tasks));
    }

    pub(super) fn remove(&self, actor: ActorId) {
        self.inner().running.remove(&actor);
    }

    pub(super) fn add_nested(&self, child: ChildId, descendants: Self) {
        self.inner().below.insert(child, descendants);
    }

    pub(super) fn remove_nested(&self, child: ChildId) {
        self.inner().below.remove(&child);
    }

    /// Registers a pending start, which lasts until the returned guard is dropped.
    pub(super) fn starting(&self) -> watch::Receiver<()> {
        self.inner().starting.subscribe()
    }

    /// Returns when all actors have ended. This method is cancel safe: no actor is removed before
    /// it has ended.
    pub(super) fn all_ended(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            let starting = self.inner().starting.clone();
            starting.closed().await;
            loop {
                let next = self.inner().running.values().next().cloned();
                let Some((actor, tasks)) = next else { break };
                let _ = actor.wait(None).await;
                tasks.all_finished().await;
                self.remove(actor.get_id());
            }
            loop {
                let next = self.inner().below.first_key_value().map(|(id, b)| (*id, b.clone()));
                let Some((child, descendants)) = next else { return };
                descendants.all_ended().await;
                self.remove_nested(child);
            }
        })
    }
}
