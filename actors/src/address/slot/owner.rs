//! The right to start an actor.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use umbel_supervision::__private::contained::Contained;

use super::Slot;
use crate::error::dead_letter::DeadLetterReason;
use crate::error::exit::Exit;
use crate::message::ask::reply;
use crate::message::{Message, name_of};
use crate::wire::Unanswered;

/// A handle that each incarnation holds, and everything that can start the actor again. When the
/// last owner is dropped, the actor has ended for good.
pub(crate) struct SlotOwner<M: Message>(Arc<Slot<M>>);

impl<M: Message> SlotOwner<M> {
    pub(crate) fn new(slot: Arc<Slot<M>>) -> Self {
        slot.head.owners.fetch_add(1, Ordering::Relaxed);
        Self(slot)
    }

    /// Reports the messages that were kept for an incarnation that will never start.
    fn lose_kept(&self) {
        let buffered = self.restart_buffer.close();
        if buffered.is_empty() && self.retained.is_none() {
            return;
        }
        let mut lost = BTreeMap::<_, u64>::new();
        for (envelope, bytes) in buffered {
            let message = &envelope.message;
            *lost.entry((bytes > 0, message.addressee(), name_of(message))).or_default() += 1;
            reply::drop_with_reason(&Unanswered::NoSuchActor, Contained::new(envelope));
        }
        for ((is_remote, to, name), count) in lost {
            self.head.lose(
                to,
                name,
                count,
                match is_remote {
                    false => DeadLetterReason::Unread(Exit::NoSuchActor),
                    true => DeadLetterReason::Undeliverable(Unanswered::NoSuchActor),
                },
            );
        }
        if let Some(retained) = &self.retained {
            let (unread, exit) = retained.close();
            let mut lost = BTreeMap::<_, u64>::new();
            for envelope in unread {
                let message = &envelope.message;
                *lost.entry((message.addressee(), name_of(message))).or_default() += 1;
                envelope.discard();
            }
            for ((to, name), count) in lost {
                self.head.lose(to, name, count, DeadLetterReason::Unread(exit.clone()));
            }
        }
    }
}

impl<M: Message> Clone for SlotOwner<M> {
    fn clone(&self) -> Self {
        Self::new(self.0.clone())
    }
}

impl<M: Message> Deref for SlotOwner<M> {
    type Target = Arc<Slot<M>>;

    fn deref(&self) -> &Arc<Slot<M>> {
        &self.0
    }
}

impl<M: Message> Drop for SlotOwner<M> {
    fn drop(&mut self) {
        if self.head.owners.fetch_sub(1, Ordering::AcqRel) > 1 {
            return;
        }
        // The name is released first: an observer may start another actor with it at once.
        if let Some(system) = self.head.system.upgrade() {
            system.forget(&self.head);
        }
        self.head.end_for_good(&|| self.lose_kept());
    }
}
