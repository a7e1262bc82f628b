//! The bound on the evaluations that one system has in flight for one actor.
//!
//! A watch waits in a queue of its method, and then in that of its actor. All queues keep their order. So the
//! watches of one method have only a few places in the actor's queue, however many they are.

use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// The permits of each of a method's two queues.
const PER_QUEUE: usize = 2;

/// The permits of an actor. One method cannot take them all.
const PER_ACTOR: usize = 3 * PER_QUEUE;

/// The permits of one method of one actor.
pub(super) struct Permits {
    actor: Arc<Semaphore>,
    any_value: Semaphore,
    first_value: Semaphore,
}

/// The right to one evaluation. Dropping it lets the next one begin.
pub(super) struct Permit<'a> {
    _actor: SemaphorePermit<'a>,
    _method: SemaphorePermit<'a>,
}

impl Permits {
    /// Creates the permits of a method. `sibling` has those of another method of the same actor.
    pub(super) fn new(sibling: Option<&Self>) -> Self {
        let actor = sibling.map(|it| it.actor.clone());
        Self {
            actor: actor.unwrap_or_else(|| Arc::new(Semaphore::new(PER_ACTOR))),
            any_value: Semaphore::new(PER_QUEUE),
            first_value: Semaphore::new(PER_QUEUE),
        }
    }

    /// Waits for a permit. Once `new_reader` has completed, it waits in the queue for first values, too.
    pub(super) async fn take(&self, new_reader: impl Future<Output = ()>) -> Permit<'_> {
        let first_value = async {
            new_reader.await;
            acquire(&self.first_value).await
        };
        let method = tokio::select! {
            biased;
            permit = first_value => permit,
            permit = acquire(&self.any_value) => permit,
        };
        Permit { _actor: acquire(&self.actor).await, _method: method }
    }
}

async fn acquire(queue: &Semaphore) -> SemaphorePermit<'_> {
    queue.acquire().await.expect("the queues of watches are never closed")
}
