//! Messages that are sent later or periodically.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval_at, sleep_until};

use crate::address::Address;
use crate::error::TellError;
use crate::error::dead_letter::{DeadLetter, DeadLetterReason};
use crate::lifecycle::hooks;
use crate::lifecycle::{AnyIncarnation, Event, TaskGuard, Work};
use crate::mailbox::envelope::{Charge, Credit};
use crate::message::{Message, name_of};
use crate::runtime::clock::after;
use crate::system::System;

/// The shortest period of a timer, which is the resolution of tokio's.
pub(crate) const PERIOD_MIN: Duration = Duration::from_millis(1);

/// A handle to a message that is sent later or periodically.
///
/// [`Timer::cancel`] stops the timer. Dropping the handle leaves it running. The timer ends by
/// itself after its last message, when the actor has ended for good, or when the system shuts down.
///
/// A timer that an actor starts to itself ends with that incarnation. With ractor's trait, this is so
/// only in `pre_start` and `post_start`, because these hooks run again after a restart. All other
/// timers continue when the sender or the receiver restarts. If a start hook starts a timer to
/// another actor, keep the handle in the state, and cancel the timer when the state is dropped.
#[derive(Clone, Debug)]
pub struct Timer {
    task: AbortHandle,
}

impl Timer {
    /// Runs a timer that ends with the incarnation whose hook is running on this thread, if there is one.
    pub(crate) fn of_hook(run: impl Future<Output = ()> + Send + 'static) -> Self {
        let task = match hooks::incarnation() {
            Some(owner) => TaskGuard::new(owner, None).spawn(run),
            None => hooks::spawn_under_lease(Box::pin(run)).abort_handle(),
        };
        Self { task }
    }

    /// Cancels the timer. Messages that it has already sent are still delivered.
    pub fn cancel(&self) {
        self.task.abort();
    }

    /// Returns whether the timer has sent its last message or was cancelled.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

impl System {
    /// Sends `message` after `delay`, measured by tokio's clock. Equivalent to OTP's `send_after`.
    ///
    /// A full mailbox does not lose the message: each timer has one place beyond the capacity. If
    /// the actor is not running, the message becomes a [dead letter](DeadLetter).
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn send_after<M: Message>(&self, delay: Duration, to: &Address<M>, message: M) -> Timer {
        Schedule::new(self, to).once(delay, message)
    }

    /// Sends the result of `message` every `period`, for the first time after one period.
    /// Equivalent to OTP's `send_interval`.
    ///
    /// A period below one millisecond, the resolution of tokio's timers, counts as one millisecond.
    ///
    /// The timer has one place beyond the capacity of a local mailbox. It sends its next message only
    /// when the actor has taken the last one, so ticks do not pile up behind a busy actor. If the
    /// actor is not running, the message becomes a [dead letter](DeadLetter). A remote or owned address
    /// gets every tick for which it has room, so let such an actor start its own timer.
    ///
    /// An actor that needs ticks while it runs starts this timer in its start hook: the timer ends
    /// with the incarnation, and the next incarnation starts its own. See [`Timer`].
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn send_interval<M: Message>(
        &self,
        period: Duration,
        to: &Address<M>,
        message: impl FnMut() -> M + Send + 'static,
    ) -> Timer {
        Schedule::new(self, to).every(period, message)
    }
}

/// The receiver of a timer, and the incarnation with which the timer ends.
pub(crate) struct Schedule<M: Message> {
    system: System,
    to: Address<M>,
    owner: Option<Arc<dyn AnyIncarnation>>,
    /// True if the receiver is the owner.
    is_own: bool,
}

/// The signal that the actor has taken a timer's message, or has lost it.
#[derive(Default)]
struct Taken(Notify);

impl Credit for Taken {
    fn release(&self, _: u32) {
        self.0.notify_one();
    }
}

impl<M: Message> Schedule<M> {
    fn new(system: &System, to: &Address<M>) -> Self {
        let head = to.slot().map(|slot| &slot.head);
        let (owner, is_own) = (hooks::owner_of_timer(head), head.is_some_and(hooks::is_own));
        Self { system: system.clone(), to: to.uncounted(), owner, is_own }
    }

    /// Creates a timer to a local actor, which ends as that of [`Timer::of_hook`] does.
    pub(crate) fn of_hook(to: &Address<M>) -> Option<Self> {
        let system = to.slot()?.head.system.upgrade()?;
        Some(Self { owner: hooks::incarnation(), ..Self::new(&system, to) })
    }

    /// Creates a timer of an incarnation to itself.
    pub(crate) fn to_owner(
        system: &System,
        to: &Address<M>,
        owner: Arc<dyn AnyIncarnation>,
    ) -> Self {
        Self { system: system.clone(), to: to.uncounted(), owner: Some(owner), is_own: true }
    }

    pub(crate) fn once(self, delay: Duration, message: M) -> Timer {
        let own = self.to.slot().filter(|_| self.is_own).and_then(|slot| slot.incarnation());
        // A timer that `started` sets usually begins periodic work, as an interval does.
        let own = own.filter(|it| it.lifecycle.state().has(Event::Started));
        let work = own.map_or(Work::Job, |it| it.work());
        let due = after(delay);
        self.spawn(|timer| async move {
            sleep_until(due).await;
            timer.fire(message, None, work).await;
        })
    }

    pub(crate) fn every(
        self,
        period: Duration,
        mut message: impl FnMut() -> M + Send + 'static,
    ) -> Timer {
        let period = period.max(PERIOD_MIN);
        let first = after(period);
        self.spawn(|timer| async move {
            let (mut ticks, taken) = (interval_at(first, period), Arc::<Taken>::default());
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                if timer.is_own
                    && timer.owner.as_ref().is_some_and(|it| it.lifecycle().winds_down())
                {
                    return pending().await;
                }
                timer.fire(message(), Some(Charge::new(taken.clone(), 0)), Work::Job).await;
                taken.0.notified().await;
            }
        })
    }

    /// Runs a timer until its owner ends, its receiver is gone, or the system has stopped.
    fn spawn<F: Future<Output = ()> + Send + 'static>(self, run: impl FnOnce(Self) -> F) -> Timer {
        let (system, to, owner) = (self.system.clone(), self.to.uncounted(), self.owner.clone());
        let (is_own, run) = (self.is_own, run(self));
        let bounded = |run| async move {
            let gone =
                async { if to.node().is_some() { pending().await } else { to.until_gone().await } };
            tokio::select! {
                biased;
                () = system.stopped() => {}
                _ = gone => {}
                () = run => {}
            }
        };
        let task = match owner {
            Some(owner) if is_own => TaskGuard::new(owner, None).spawn(run),
            Some(owner) => TaskGuard::new(owner, None).spawn(bounded(run)),
            None => hooks::spawn_under_lease(Box::pin(bounded(run))).abort_handle(),
        };
        Timer { task }
    }

    async fn fire(&self, message: M, charge: Option<Charge>, work: Work) {
        // A timer ends with its owner, and the next incarnation must not get its message.
        if self.owner.as_ref().is_some_and(|owner| owner.lifecycle().gate.is_closed()) {
            return pending().await;
        }
        let name = name_of(&message);
        let sent = match self.to.slot() {
            Some(slot) => slot.offer_beyond(message, charge, work),
            None => match self.to.try_tell(message) {
                Err(TellError::Full(message)) => self.to.tell(message).await,
                sent => sent,
            },
        };
        let why = match sent {
            Ok(()) => return,
            Err(TellError::Full(_)) => "its mailbox was full",
            Err(TellError::Restarting(_)) => "it was being restarted",
            Err(TellError::Closed(_)) => "it had stopped",
            Err(TellError::NoOwner(_)) => "it had no owner",
            Err(TellError::Fenced(_)) => "the sender had lost its lease",
            Err(TellError::Unreachable { .. }) => "its node was unreachable",
            Err(TellError::NoInstance { .. }) => "no healthy actor had its name",
            Err(TellError::Unencodable { .. } | TellError::TooManyAsks { .. }) => {
                "the message could not be encoded"
            }
        };
        let why = DeadLetterReason::Timer(why);
        self.system.dead_letter(DeadLetter::new(self.to.to_string(), name, 1, why));
    }
}
