//! The context of the hook that runs on this thread.

use std::future::poll_fn;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use ractor::ActorCell;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use umbel_supervision::__private::contained;

use crate::address::slot::{AnySlot, SlotHead};
use crate::error::exit::Exit;
use crate::lifecycle::current::{Current, may_have_grant};
use crate::lifecycle::{AnyIncarnation, Event, Lifecycle};
use crate::mailbox::envelope::Taker;
use crate::runtime::task;
use crate::system::System;
use crate::wire::owned::{FencingScope, Grant, LEASE_LOST};

/// The context of one incarnation's hooks.
#[derive(Clone)]
pub(crate) struct HookContext {
    pub(crate) system: System,
    pub(crate) slot: Arc<dyn AnySlot>,
    pub(crate) incarnation: Arc<dyn AnyIncarnation>,
    /// A copy of the slot's position, which each poll reads. It never changes after the first start.
    pub(crate) position: u32,
    /// The grant of an owned actor, and the sign that its lease is in use.
    grant: Option<(Arc<Grant>, watch::Receiver<()>)>,
    /// The entity in whose turn the incarnation has begun.
    started_by: Option<u64>,
}

/// A [`HookContext`] that the actor's loop can enter.
pub(crate) struct HookScope(Current);

impl HookScope {
    pub(crate) fn new(
        system: System,
        slot: Arc<dyn AnySlot>,
        incarnation: Arc<dyn AnyIncarnation>,
    ) -> Self {
        Self(Current::Hook(HookContext {
            position: slot.head().position.load(Ordering::Relaxed),
            grant: slot.head().grant.get().map(|it| (it.clone(), it.lease.add_user())),
            system,
            slot,
            incarnation,
            started_by: FencingScope::running(),
        }))
    }

    /// Calls or polls a hook in this context. If it panics, records the failure, closes the mailbox,
    /// and returns the text of the panic. An owned actor that has lost its grant fails in the same way,
    /// and its hook is not called.
    #[inline]
    pub(crate) fn run<R>(&self, part: impl FnOnce() -> R) -> Result<R, String> {
        if self.is_fenced() {
            self.fail(LEASE_LOST.to_owned());
            return Err(LEASE_LOST.to_owned());
        }
        self.0.enter(|| catch_unwind(AssertUnwindSafe(part))).map_err(|panic| {
            let text = contained::panic_text(panic);
            self.fail(format!("panicked: {text}"));
            text
        })
    }
}

impl Deref for HookScope {
    type Target = HookContext;

    #[inline]
    fn deref(&self) -> &HookContext {
        let Current::Hook(context) = &self.0 else { unreachable!("the scope is made for hooks") };
        context
    }
}

impl HookContext {
    /// Returns the entity that waits for the actor's start, and whose turn polls it.
    pub(crate) fn waiting_entity(&self) -> Option<u64> {
        self.started_by.filter(|_| !self.incarnation.lifecycle().state().has(Event::Started))
    }

    #[inline]
    pub(crate) fn is_owned(&self) -> bool {
        self.grant.is_some()
    }

    /// Returns whether the actor is owned, and has lost its right to run.
    #[inline]
    pub(crate) fn is_fenced(&self) -> bool {
        self.grant.as_ref().is_some_and(|(grant, _)| grant.is_lost())
    }

    /// Returns whether the actor is owned, and must wait for its node's lease.
    #[inline]
    pub(crate) fn is_frozen(&self) -> bool {
        self.grant.as_ref().is_some_and(|(grant, _)| grant.lease.is_frozen())
    }

    /// Is pending while the actor is frozen. A loop must pass this before it calls or polls a hook.
    #[inline]
    pub(crate) fn poll_thaw(&self, cx: &Context<'_>) -> Poll<()> {
        self.grant.as_ref().map_or(Poll::Ready(()), |(grant, _)| grant.lease.poll_thaw(cx))
    }

    /// Waits while the actor is frozen.
    #[inline]
    pub(crate) fn thawed(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| self.poll_thaw(cx))
    }

    /// Returns the actor's cell in ractor. An actor without one has that of its nearest ancestor, or
    /// of the system's root.
    pub(crate) fn cell(&self) -> &ActorCell {
        self.incarnation.lifecycle().cell.as_ref().unwrap_or(self.system.root())
    }

    /// Lets the timers that hooks start from now on outlive a restart.
    pub(crate) fn disown_later_timers(&self) {
        self.incarnation.lifecycle().owns_timers.store(false, Ordering::Relaxed);
    }

    /// Records that a hook has failed, and closes the mailbox.
    #[cold]
    pub(crate) fn fail(&self, why: String) {
        self.incarnation.lifecycle().set_exit(Exit::Failed(why));
        self.incarnation.close();
    }
}

/// Passes the context of the hook that runs on this thread to `read`.
#[inline]
pub(crate) fn with<R>(read: impl FnOnce(&HookContext) -> R) -> Option<R> {
    Current::with(|current| match current {
        Current::Hook(hook) => Some(read(hook)),
        _ => None,
    })
}

/// Passes the context of the running hook, or that of the running entity's worker, to `read`.
#[inline]
pub(crate) fn with_any<R>(read: impl FnOnce(&HookContext) -> R) -> Option<R> {
    Current::with(|current| match current {
        Current::Hook(hook) => Some(read(hook)),
        Current::Entity { worker, .. } => Some(read(worker)),
        _ => None,
    })
}

/// Passes the grant of the owned actor whose hook is running on this thread to `read`.
#[inline]
pub(crate) fn with_grant<R>(read: impl FnOnce(&Arc<Grant>) -> R) -> Option<R> {
    with_any(|current| current.grant.as_ref().map(|(grant, _)| read(grant)))?
}

/// Returns whether the running hook belongs to an owned actor that may not send: it is frozen, or must end.
pub(crate) fn is_fenced() -> bool {
    may_have_grant() && with_grant(|grant| grant.is_valid()) == Some(false)
}

/// Waits while the actor of the running hook is frozen. Returns whether it goes on.
pub(crate) async fn outlasts_freeze() -> bool {
    let Some(grant) = with_grant(Arc::clone) else { return false };
    poll_fn(|cx| grant.lease.poll_thaw(cx)).await;
    !grant.is_lost()
}

/// Runs `work` as [`task::spawn`] does. If an owned actor calls this, the task is frozen whenever that actor is.
///
/// After the loss of the lease it waits for the end of the actors, which may cancel it.
#[inline(never)]
pub(crate) fn spawn_under_lease(mut work: BoxFuture<'static, ()>) -> JoinHandle<()> {
    let Some(lease) = with_grant(|grant| grant.lease.clone()) else { return task::spawn(work) };
    task::spawn(Box::pin(async move {
        if poll_fn(|cx| lease.poll_under(work.as_mut(), cx)).await.is_none() {
            lease.unused().await;
            work.await;
        }
    }))
}

/// Returns whether one of an actor's own hooks is running on this thread. Its mailbox gets no room
/// before that hook returns.
pub(crate) fn is_own(actor: &SlotHead) -> bool {
    // Do not compare ids: an actor of another system may have the same one.
    with(|current| std::ptr::eq(current.slot.head(), actor)) == Some(true)
}

/// Returns the incarnation whose hook is running on this thread.
pub(crate) fn incarnation() -> Option<Arc<dyn AnyIncarnation>> {
    with(|current| current.incarnation.clone())
}

/// Returns that incarnation for an actor that its hook starts.
pub(crate) fn starter() -> Option<Weak<dyn AnyIncarnation>> {
    with(|current| Arc::downgrade(&current.incarnation))
}

/// Returns the name and the id of the actor whose hook is running on this thread.
pub(crate) fn describe() -> Option<String> {
    with(|current| current.slot.head().to_string())
}

/// Returns the identity of the incarnation whose hook is running on this thread.
pub(crate) fn taker() -> Option<Taker> {
    with_any(|current| taker_of(current.incarnation.lifecycle()))
}

/// Returns the identity under which an incarnation takes requests.
#[inline]
pub(crate) fn taker_of(lifecycle: &Lifecycle) -> Taker {
    Taker(std::ptr::from_ref(lifecycle).addr())
}

/// Returns the running incarnation, if a timer that it starts now has to end with it. `to` is the
/// timer's receiver, if that is local.
pub(crate) fn owner_of_timer(to: Option<&SlotHead>) -> Option<Arc<dyn AnyIncarnation>> {
    with(|current| {
        let Lifecycle { owns_timers, owns_all_timers, .. } = current.incarnation.lifecycle();
        let is_included = to.is_some_and(is_own) || owns_all_timers.load(Ordering::Relaxed);
        let is_owned = is_included && owns_timers.load(Ordering::Relaxed);
        is_owned.then(|| current.incarnation.clone())
    })?
}

/// Makes all timers that the running start hook starts from now on end with its incarnation,
/// including those to other actors.
///
/// For actors that run the start hook of something larger, such as a module. Has no effect outside
/// `pre_start` and `post_start`.
#[doc(hidden)]
pub fn own_all_timers() {
    with(|current| current.incarnation.lifecycle().owns_all_timers.store(true, Ordering::Relaxed));
}
