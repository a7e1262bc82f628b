//! The context of an actor's hooks: its address, its system and its timers.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ractor::{ActorCell, ActorRef};
use tokio::sync::watch;
use umbel_supervision::__private::contained;

use crate::address::Address;
use crate::message::Message;
use crate::owned::{Grant, LEASE_LOST};
use crate::slot::{Incarnation, Slot};
use crate::system::System;
use crate::timer::Timer;

/// The context of one incarnation's hooks.
pub(crate) struct HookContext {
    pub(crate) system: System,

    /// The actor's `Arc<Slot<M>>`.
    pub(crate) slot: Arc<dyn Any + Send + Sync>,
    /// ractor's actor and the `Arc<Incarnation<M>>`. Set at the start of `pre_start`.
    pub(crate) started: OnceLock<(ActorCell, Arc<dyn Any + Send + Sync>)>,
    pub(crate) timers: OwnTimers,
    pub(crate) grant: Option<Arc<Grant>>,
}

impl HookContext {
    /// Returns whether the actor is owned, and has lost its right to run.
    #[inline]
    pub(crate) fn is_fenced(&self) -> bool {
        self.grant.as_ref().is_some_and(|grant| !grant.is_valid())
    }
}

/// The timers that end with the incarnation that started them.
#[derive(Default)]
pub(crate) struct OwnTimers {
    /// Set when `pre_start` and `post_start` have returned. They run once for each incarnation.
    has_started: AtomicBool,
    /// True if timers to other actors are included.
    include_others: AtomicBool,
    /// True if timers that are started after `post_start` are included.
    in_all_hooks: AtomicBool,
    /// Dropped with the incarnation, which ends its timers.
    incarnation: OnceLock<watch::Sender<()>>,
}

impl OwnTimers {
    /// Records that the start hooks have returned. Timers that are started later outlive a restart.
    pub(crate) fn end_of_start(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }
}

scoped_tls::scoped_thread_local!(static CURRENT: HookContext);

/// Calls or polls a hook in its context. If it panics, passes the text of the panic to `on_panic`
/// and resumes the panic. An owned actor without a valid grant fails in the same way instead.
///
/// This is a function and not a future around another one. ractor moves the future of each message
/// several times before the first poll, and an `async fn` would hold the hook's future twice, as
/// its argument and as its pinned local. That took a fifth of the time of an ask.
#[inline]
pub(crate) fn within<R>(
    context: &HookContext,
    part: impl FnOnce() -> R,
    on_panic: impl FnOnce(String),
) -> R {
    if context.is_fenced() {
        on_panic(LEASE_LOST.to_owned());
        resume_unwind(Box::new(LEASE_LOST));
    }
    match CURRENT.set(context, || catch_unwind(AssertUnwindSafe(part))) {
        Ok(result) => result,
        Err(panic) => {
            // ractor drops a payload that is not text, and that drop may panic in turn.
            let text = contained::panic_text(panic);
            on_panic(format!("panicked: {text}"));
            resume_unwind(Box::new(text))
        }
    }
}

/// Passes the grant of the owned actor whose hook is running on this thread to `read`.
#[inline]
pub(crate) fn with_grant<R>(read: impl FnOnce(&Arc<Grant>) -> R) -> Option<R> {
    if CURRENT.is_set() { CURRENT.with(|current| current.grant.as_ref().map(read)) } else { None }
}

/// Returns whether the running hook belongs to an owned actor that has lost its right to run.
///
/// Not inlined: other crates could reach the thread-local only through a function pointer.
pub(crate) fn is_fenced() -> bool {
    CURRENT.is_set() && CURRENT.with(HookContext::is_fenced)
}

/// Returns the current incarnation of an actor if one of its own hooks is running on this thread.
pub(crate) fn starting<M: Message>(slot: &Slot<M>) -> Option<Arc<Incarnation<M>>> {
    if !CURRENT.is_set() {
        return None;
    }
    CURRENT.with(|current| {
        // Do not compare ids: an actor of another system may have the same one.
        current.slot.downcast_ref::<Slot<M>>().filter(|own| std::ptr::eq(*own, slot))?;
        let (_, incarnation) = current.started.get()?;
        incarnation.clone().downcast().ok()
    })
}

/// Returns the actor whose hook is running on this thread, and its system.
pub(crate) fn running_actor() -> Option<(ActorCell, System)> {
    if !CURRENT.is_set() {
        return None;
    }
    CURRENT.with(|current| {
        let (actor, _) = current.started.get()?;
        Some((actor.clone(), current.system.clone()))
    })
}

/// Returns a receiver that ends with the running incarnation, if a timer to `to` has to end with
/// it. That is the case in a start hook, which runs again after a restart.
pub(crate) fn owner_of_timer<M: Message>(to: &Address<M>) -> Option<watch::Receiver<()>> {
    if !CURRENT.is_set() {
        return None;
    }
    CURRENT.with(|current| {
        let timers = &current.timers;
        if timers.has_started.load(Ordering::Relaxed)
            && !timers.in_all_hooks.load(Ordering::Relaxed)
        {
            return None;
        }
        let own = || current.slot.clone().downcast::<Slot<M>>().ok().map(Address::local);
        let is_owned = timers.include_others.load(Ordering::Relaxed) || own().as_ref() == Some(to);
        is_owned.then(|| timers.incarnation.get_or_init(|| watch::Sender::new(())).subscribe())
    })
}

/// Makes all timers that the running start hook starts from now on end with its incarnation,
/// including those to other actors.
///
/// For actors that run the start hook of something larger, such as a module. Has no effect outside
/// `pre_start` and `post_start`.
#[doc(hidden)]
pub fn own_all_timers() {
    if CURRENT.is_set() {
        CURRENT.with(|current| current.timers.include_others.store(true, Ordering::Relaxed));
    }
}

/// Makes the timers that the running actor starts to itself end with its incarnation, whichever of its hooks
/// starts them.
pub(crate) fn own_timers_of_all_hooks() {
    if CURRENT.is_set() {
        CURRENT.with(|current| current.timers.in_all_hooks.store(true, Ordering::Relaxed));
    }
}

/// Access to an actor's own address and system, through the `ActorRef` that ractor passes to its
/// hooks.
///
/// `pre_start` and `post_start` run again after each restart. Some of what they start ends with the
/// incarnation: a [timer](crate::Timer) to the actor itself, and a
/// [`Subscription`](crate::Subscription) or a [`Forwarding`](crate::Forwarding) that is kept in the
/// actor's state. A task that they spawn continues. End it when [`Address::watch`] of the actor
/// itself resolves, or keep its `AbortHandle` in the state and abort it on drop.
///
/// ```
/// use umbel::actors::Myself;
/// use umbel::ractor::{Actor, ActorProcessingErr, ActorRef};
/// use umbel::{Address, Message};
///
/// #[derive(Message)]
/// struct Tick;
/// struct Clockwork;
///
/// impl Actor for Clockwork {
///     type Msg = Tick;
///     type State = Address<Tick>;
///     type Arguments = ();
///     async fn pre_start(
///         &self,
///         myself: ActorRef<Tick>,
///         _: (),
///     ) -> Result<Address<Tick>, ActorProcessingErr> {
///         println!("started in system {}", myself.system().name());
///         myself.tell_after(std::time::Duration::from_secs(1), Tick);
///         Ok(myself.address())
///     }
/// }
/// ```
pub trait Myself<M: Message> {
    /// Returns the actor's own address.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks. Pass the address to a task that a hook spawns.
    fn address(&self) -> Address<M>;

    /// Returns the actor's system.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks. Pass the system to a task that a hook spawns.
    fn system(&self) -> System;

    /// Returns the actor's own address, or `None` outside its own hooks.
    fn try_address(&self) -> Option<Address<M>>;

    /// Returns the actor's system, or `None` outside its own hooks.
    fn try_system(&self) -> Option<System>;

    /// Returns the epoch of an actor that the cluster owns: see
    /// [`Context::epoch`](crate::simple::Context::epoch). Returns `None` outside its own hooks.
    fn epoch(&self) -> Option<u64> {
        self.try_address()?.epoch()
    }

    /// Sends `message` to the actor itself after `delay`, as [`System::send_after`] does.
    ///
    /// ractor's own `send_after` ignores the capacity of the mailbox.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks.
    fn tell_after(&self, delay: Duration, message: M) -> Timer {
        self.system().send_after(delay, &self.address(), message)
    }

    /// Sends a message to the actor itself every `period`, as [`System::send_interval`] does.
    ///
    /// ractor's own `send_interval` ignores the capacity of the mailbox.
    ///
    /// # Panics
    /// Panics outside the actor's own hooks.
    fn tell_interval(&self, period: Duration, message: impl FnMut() -> M + Send + 'static) -> Timer
    where
        Self: Sized,
    {
        self.system().send_interval(period, &self.address(), message)
    }
}

const OUTSIDE: &str = "an actor's own address and system are known in its own hooks only: \
     get them there and hand them to the task that needs them";

impl<M: Message> Myself<M> for ActorRef<M> {
    fn address(&self) -> Address<M> {
        self.try_address().expect(OUTSIDE)
    }

    fn system(&self) -> System {
        self.try_system().expect(OUTSIDE)
    }

    fn try_address(&self) -> Option<Address<M>> {
        within_own(self, |own| own.slot.clone().downcast::<Slot<M>>().ok())
            .flatten()
            .map(Address::local)
    }

    fn try_system(&self) -> Option<System> {
        within_own(self, |own| own.system.clone())
    }
}

fn within_own<M: Message, R>(
    myself: &ActorRef<M>,
    work: impl FnOnce(&HookContext) -> R,
) -> Option<R> {
    if !CURRENT.is_set() {
        return None;
    }
    CURRENT.with(|current| {
        let (actor, _) = current.started.get()?;
        (actor.get_id() == myself.get_id()).then(|| work(current))
    })
}
