//! The reports of an actor to the audit of its system.

use std::sync::Arc;

use super::{Incarnation, SlotHead};
use crate::error::AskError;
use crate::lifecycle::hooks;
use crate::lifecycle::{AnyIncarnation, Lifecycle};
use crate::mailbox::envelope::{Meta, RareMeta};
use crate::message::Message;
use crate::testing::audit::{Auditor, Step};

/// A step that is reported later, or never.
pub(crate) struct Receipt {
    auditor: Arc<Auditor>,
    actor: u64,
    step: Step,
}

/// A wait of a hook, which ends when this is dropped.
pub(super) struct Wait(Receipt);

/// The position that a message gets in the mailbox.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    Last,
    Any,
}

impl Receipt {
    pub(crate) fn report(&self) {
        self.auditor.audit.record(self.actor, self.step);
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.0.report();
    }
}

impl SlotHead {
    /// Reports a step, if the system has an audit.
    #[inline]
    pub(super) fn audit(&self, step: impl FnOnce() -> Step) {
        self.prepare(|_| step()).iter().for_each(Receipt::report);
    }

    pub(super) fn audit_begun(&self, lifecycle: &Lifecycle) {
        self.audit(|| Step::Begun { incarnation: hooks::taker_of(lifecycle).0, kind: self.kind });
    }

    /// Reports the error of an ask whose request was accepted.
    pub(crate) fn audit_error(&self, ask: usize, why: &AskError) {
        if why.was_not_handled() {
            self.audit(|| Step::Refused(ask));
        }
    }

    /// Reports that a hook of this actor waits to send a message.
    pub(super) fn audit_wait(&self) -> Option<Wait> {
        let ended = self.prepare(|auditor| {
            let wait = auditor.next_number();
            auditor.audit.record(self.id, Step::Waits(wait));
            Step::Waited(wait)
        });
        ended.map(Wait)
    }

    /// Gives a message a number, and returns the report that it was accepted.
    pub(super) fn receipt(&self, meta: &mut Meta, position: Position) -> Option<Receipt> {
        self.prepare(|auditor| {
            let sender = hooks::with(|hook| {
                let is_here = hook.system.auditor().is_some_and(|it| std::ptr::eq(&**it, auditor));
                let incarnation = hooks::taker_of(hook.incarnation.lifecycle()).0;
                is_here.then(|| (hook.slot.head().id, incarnation))
            });
            Step::Accepted {
                message: *meta.rare().number.get_or_insert_with(|| auditor.next_number()),
                is_queued: position == Position::Last,
                ask: meta.ask.as_ref().map(|ask| Arc::as_ptr(ask).addr()),
                from: sender.flatten(),
            }
        })
    }

    #[inline]
    fn prepare(&self, step: impl FnOnce(&Auditor) -> Step) -> Option<Receipt> {
        let auditor = self.is_audited.then(|| self.system.upgrade())??.auditor()?.clone();
        Some(Receipt { step: step(&auditor), auditor, actor: self.id })
    }
}

impl<M: Message> Incarnation<M> {
    /// Gives a message a number, and returns the report that it was accepted.
    #[inline]
    pub(crate) fn receipt(&self, meta: &mut Meta, position: Position) -> Option<Receipt> {
        if self.is_audited { self.slot.upgrade()?.head.receipt(meta, position) } else { None }
    }
}

impl dyn AnyIncarnation {
    /// Reports that a message was taken out of the mailbox.
    pub(super) fn audit_taken(&self, rare: Option<&RareMeta>, is_skipped: bool) {
        if let Some(message) = rare.and_then(|rare| rare.number)
            && let Some(slot) = self.slot()
        {
            let by = hooks::taker_of(self.lifecycle()).0;
            slot.head().audit(|| Step::Taken { message, by, is_skipped });
        }
    }
}
