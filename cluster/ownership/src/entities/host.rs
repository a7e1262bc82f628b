//! The surroundings of the entities of one worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::MutexGuard;
use serde::Serialize;
use tokio::sync::Semaphore;
use umbel_actors::__private::methods::name_of;
use umbel_actors::__private::owned::{Guests, LEASE_LOST, Lease};
use umbel_actors::supervision::__private::contained;
use umbel_actors::wire::Unanswered;
use umbel_actors::{DeadLetter, DeadLetterReason, Message, System};

use super::census::{Ledger, Totals};
use super::{AsyncEntity, Entities, EntityOptions};
use crate::probe::Safeguard;

/// Number of characters to which a key is shortened in logs and reports.
const KEY_CHARS_MAX: usize = 200;

/// The surroundings of the entities of one worker. Their turns and queues keep it alive.
pub(super) struct Host<E: AsyncEntity> {
    pub(super) entities: Entities<E>,
    pub(super) options: Arc<EntityOptions<E>>,
    pub(super) ledger: Arc<Ledger>,
    pub(super) lease: Arc<Lease>,
    pub(super) guests: Guests,
    /// Number of queues, and of the messages in them.
    pub(super) backlog: AtomicUsize,
    /// The permits for hooks `stopped` that the worker causes.
    pub(super) partings: Semaphore,
}

impl<E: AsyncEntity> Host<E> {
    pub(super) fn system(&self) -> &System {
        self.entities.shared.node.system()
    }

    pub(super) fn name(&self) -> &str {
        self.entities.name.as_str()
    }

    pub(super) fn omits(&self, safeguard: Safeguard) -> bool {
        self.entities.shared.omits(safeguard)
    }

    pub(super) fn backlog(&self) -> usize {
        self.backlog.load(Ordering::Relaxed)
    }

    pub(super) fn totals(&self) -> MutexGuard<'_, Totals> {
        self.ledger.totals.lock()
    }

    /// Fails the worker if the lease has ended. One message of the worker can run many turns.
    pub(super) fn check_lease(&self) {
        if !self.lease.is_valid() {
            std::panic::resume_unwind(Box::new(LEASE_LOST));
        }
    }

    /// Drops messages that no entity has seen. Their callers may ask again.
    #[cold]
    pub(super) fn refuse(
        &self,
        key: &E::Key,
        messages: impl IntoIterator<Item = E::Message>,
        why: DeadLetterReason,
    ) {
        let mut counts = BTreeMap::<_, usize>::new();
        for message in messages {
            *counts.entry(name_of(&message)).or_default() += 1;
            self.guests.refuse(message, &Unanswered::Restarting);
        }
        counts.into_iter().for_each(|named| self.report_named(key, named, why.clone()));
    }

    /// Drops the message for an entity that may not start, because there are too many.
    #[cold]
    pub(super) fn refuse_start(&self, key: &E::Key, message: E::Message) {
        self.guests.refuse(message, &Unanswered::NoSuchActor);
        self.report(key, 1, DeadLetterReason::NotStored);
    }

    /// Publishes the dead letter for messages of an entity.
    pub(super) fn report(&self, key: &E::Key, count: usize, why: DeadLetterReason) {
        self.report_named(key, (E::Message::NAME, count), why);
    }

    fn report_named(&self, key: &E::Key, (name, count): (&str, usize), why: DeadLetterReason) {
        if count > 0 {
            self.totals().refused += count as u64;
            let to = format!("{}/{}", self.name(), describe(key));
            self.system().dead_letter(DeadLetter::new(to, name, count as u64, why));
        }
    }

    /// Logs that an entity has failed.
    #[cold]
    pub(super) fn failed(&self, key: &E::Key, why: &str) {
        self.totals().failed += 1;
        let (entities, key) = (self.name(), describe(key));
        tracing::error!(target: "umbel", entities, %key, why, "an entity has failed");
    }
}

/// Returns a key as JSON, shortened.
pub(super) fn describe(key: &impl Serialize) -> String {
    let json = contained::text(|| serde_json::to_string(key).unwrap_or_else(|why| why.to_string()));
    json.chars().take(KEY_CHARS_MAX).collect()
}
