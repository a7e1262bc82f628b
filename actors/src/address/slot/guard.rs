//! The beginning and the end of an incarnation.

use std::collections::BTreeMap;
use std::sync::Arc;

use ractor::ActorCell;
use umbel_supervision::__private::contained;

use super::{Incarnation, Place, SlotHead, SlotOwner};
use crate::error::dead_letter::DeadLetterReason;
use crate::error::exit::Exit;
use crate::lifecycle::hooks::HookScope;
use crate::lifecycle::{AnyIncarnation, Event, Lifecycle};
use crate::mailbox::MailboxOptions;
use crate::mailbox::ractor_mailbox::RactorMailbox;
use crate::message::{Addressee, Message};
use crate::system::System;
use crate::testing::audit::Step;
use crate::wire::owned::LEASE_LOST;

/// The loop that reads the mailbox of an incarnation.
pub(crate) enum Reader<M> {
    /// Umbel's own, with the cell of the actor or of its nearest ancestor that has one.
    Own(Option<ActorCell>),
    /// The loop of this actor of ractor's trait.
    Ractor(Box<RactorMailbox<M>>),
}

/// The handle by which a loop holds its incarnation. Dropping it ends the incarnation, so it is
/// dropped after the actor's state.
pub(crate) struct IncarnationGuard<M: Message> {
    pub(crate) hooks: HookScope,
    /// `None` only while the guard is dropped.
    end: Option<End<M>>,
}

/// The last step of an incarnation, which runs when this is dropped.
struct End<M: Message> {
    incarnation: Arc<Incarnation<M>>,
    /// `None` only while this is dropped.
    owner: Option<SlotOwner<M>>,
}

impl<M: Message> IncarnationGuard<M> {
    /// Begins an incarnation. From now on its mailbox takes messages, and it can be watched.
    pub(crate) fn new(
        system: System,
        owner: SlotOwner<M>,
        options: MailboxOptions,
        reader: Reader<M>,
    ) -> Self {
        let incarnation = Incarnation::new(&system, &owner, options, reader);
        owner.head.audit_begun(&incarnation.lifecycle);
        owner
            .restart_buffer
            .flush_to(|it| incarnation.send_beyond(it), || owner.current.fill(incarnation.clone()));
        owner.head.changed.notify_waiters();
        if !matches!(owner.head.place, Place::Test) {
            system.running().insert(Arc::clone(&owner) as _);
        }
        // The context copies the position, so the actor is listed before.
        let hooks = HookScope::new(system, Arc::clone(&owner) as _, incarnation.clone());
        Self { hooks, end: Some(End { incarnation, owner: Some(owner) }) }
    }

    #[inline]
    pub(crate) fn incarnation(&self) -> &Arc<Incarnation<M>> {
        &self.end.as_ref().expect("the guard is not being dropped").incarnation
    }

    /// Records that the start hook has returned.
    pub(crate) fn started(&self) {
        self.incarnation().lifecycle.record(Event::Started);
        self.hooks.slot.head().call_listeners();
    }

    /// Returns whether a shutdown has begun that may have missed this actor.
    pub(crate) fn is_too_late(&self) -> bool {
        matches!(self.hooks.slot.head().place, Place::TopLevel) && self.hooks.system.is_stopping()
    }
}

impl<M: Message> Drop for IncarnationGuard<M> {
    fn drop(&mut self) {
        let Some(end) = self.end.take() else { return };
        let Incarnation { lifecycle, ractor, runtime, .. } = &*end.incarnation;
        let is_fenced = self.hooks.is_fenced();
        lifecycle.set_exit(if is_fenced { Exit::Failed(LEASE_LOST.into()) } else { Exit::Killed });
        end.incarnation.close();
        // Umbel's own loop has waited for them, unless its future was dropped.
        if lifecycle.end_dependents() && ractor.is_none() {
            let runtime = runtime.clone();
            let finish = async move {
                end.incarnation.lifecycle.until(Lifecycle::has_no_dependents).await;
                drop(end);
            };
            crate::runtime::task::spawn_on(&runtime, Box::pin(finish));
        }
    }
}

impl<M: Message> Drop for End<M> {
    fn drop(&mut self) {
        let (Some(owner), incarnation) = (self.owner.take(), &self.incarnation) else { return };
        let (head, lifecycle) = (&owner.head, &incarnation.lifecycle);
        let exit = lifecycle.set_exit(Exit::Killed);
        let unread = incarnation.dispose_of_unread(&owner, &exit);
        report_exit(head, lifecycle, &exit, incarnation.ractor.is_some());
        report_unread(head, &exit, unread);
        let watchers = head.take_watchers();
        // The supervisor may have started the next incarnation.
        if owner.current.clear(incarnation) {
            head.changed.notify_waiters();
        }
        drop(owner);
        for watcher in watchers {
            let _ = watcher.send(exit.clone());
        }
    }
}

fn report_unread(head: &SlotHead, exit: &Exit, unread: BTreeMap<(Addressee, &str), u64>) {
    // Dead letters go to subscribers, whose code may panic.
    for ((to, name), count) in unread {
        let _ =
            contained::run(|| head.lose(to, name, count, DeadLetterReason::Unread(exit.clone())));
    }
}

/// Records the end of an incarnation. Counts and logs it if it is abnormal.
fn report_exit(head: &SlotHead, lifecycle: &Lifecycle, exit: &Exit, is_of_ractor: bool) {
    lifecycle.set_task(None);
    let has_started = lifecycle.record(Event::Ended).has(Event::Started);
    head.audit(|| Step::Ended { has_dependents: !is_of_ractor && lifecycle.has_dependents() });
    if !exit.is_normal() {
        metrics::counter!("umbel_actors_failed_total", "actor" => head.kind).increment(1);
    }
    if let (Exit::Failed(why), true) = (exit, has_started) {
        // A supervisor logs the failures of its children, and the root those of ractor's actors.
        if !is_of_ractor && !matches!(head.place, Place::Supervised) {
            tracing::warn!(target: "umbel", actor = %head.label(), %why, "an actor failed");
        }
        head.record_loss(|losses| losses.add_failed(head, why));
    }
}
