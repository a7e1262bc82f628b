//! The sharing of a worker among entities that compute.
//!
//! After a long turn, an entity *gives way*: it stays busy until an event has passed through the worker's
//! mailbox. Its messages in that mailbox go into its queue, and all others are handled before its next turn.

use super::{Busy, Kind, Shard, Work};
use crate::entities::executor::{Event, Executor};
use crate::entities::instance::{Instance, Outcome};
use crate::entities::key::AnyKey;
use crate::entities::message::{BoxedMessage, Envelope};
use crate::entities::queue::Queue;
use crate::entities::turn::Polled;

impl Shard {
    /// Carries out the outcome of a long turn, and puts the entity behind the worker's mailbox.
    #[cold]
    pub(in crate::entities) fn give_way(
        &mut self,
        executor: &mut Executor,
        mut queue: Queue,
        outcome: Outcome,
    ) {
        let entity = self.settle(executor, &mut queue, outcome, Kind::Other);
        queue.report_progress();
        drop(executor.events.send(Event::Finished { shard: self.number, key: queue.key.clone() }));
        self.busy.insert(queue.key.clone(), Busy { work: Work::GivesWay(entity), queue });
    }

    /// Queues the message of a timer, or returns it if the entity is not busy.
    ///
    /// Unless its queue moves, an entity that never awaits does not get the message of a timer that it has cancelled or replaced.
    pub(in crate::entities) fn queue_tick(
        &mut self,
        key: &dyn AnyKey,
        name: String,
        message: BoxedMessage,
        envelope: Envelope,
    ) -> Option<BoxedMessage> {
        let Some(Busy { work, queue }) = self.busy.get_mut(key) else { return Some(message) };
        match work {
            Work::GivesWay(_) => queue.push_tick(name, message, envelope),
            _ => queue.insert(queue.len(), message, envelope),
        }
        None
    }

    /// Returns whether no entity has work left. Timers keep no entity busy that only gives way.
    pub(in crate::entities) fn is_drained(&self) -> bool {
        self.busy
            .values()
            .all(|it| matches!(it.work, Work::GivesWay(_)) && it.queue.has_only_ticks())
    }

    /// Turns the queues that have only ticks into timers again. A tick among other messages keeps its place.
    pub(super) fn recall_ticks(&mut self, executor: &mut Executor) {
        for (key, Busy { queue, .. }) in
            self.busy.iter_mut().filter(|it| it.1.queue.has_only_ticks())
        {
            for (name, message) in queue.take_ticks() {
                executor.timers.restore(self.number, &**key, name, message);
            }
        }
    }

    /// Continues with the queue of an entity that has given way.
    pub(super) fn go_on(
        &mut self,
        executor: &mut Executor,
        queue: Queue,
        entity: Option<Box<dyn Instance>>,
    ) {
        executor.stopwatch.alert();
        if let Some(entity) = entity {
            let polled = Polled::Ended(Outcome::Runs(entity, Vec::new()));
            self.proceed(executor, queue, polled, Kind::Other);
        } else if queue.len() > 0 {
            self.record(&*queue.key, true);
            self.restart(executor, queue);
        }
    }
}
