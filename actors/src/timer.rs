//! Messages that are sent later or periodically.

use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::MissedTickBehavior;

use crate::address::Address;
use crate::dead_letter::{DeadLetter, DeadLetterReason};
use crate::error::TellError;
use crate::hooks;
use crate::message::Message;
use crate::system::System;

/// A handle to a message that is sent later or periodically.
///
/// [`Timer::cancel`] stops the timer. Dropping the handle leaves it running. The timer ends by
/// itself after its last message, when the actor has ended for good, or when the system shuts down.
///
/// A timer that an actor starts through its [`Context`](crate::simple::Context) ends with that incarnation. With
/// ractor's trait, this is so for timers to itself that it starts in `pre_start` or `post_start`, because
/// these hooks run again after a restart. All other timers continue when the sender or the receiver restarts. If a start hook starts a timer to another actor, keep the
/// handle in the state, and cancel the timer when the state is dropped.
#[derive(Clone, Debug)]
pub struct Timer {
    task: AbortHandle,
}

impl Timer {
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
    /// The timer does not wait for room: if the mailbox is full or the actor is not running, the
    /// message becomes a [dead letter](DeadLetter).
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn send_after<M: Message>(&self, delay: Duration, to: &Address<M>, message: M) -> Timer {
        let (system, target) = (self.clone(), to.clone());
        self.run_for(to, async move {
            tokio::time::sleep(delay).await;
            system.fire(&target, message);
        })
    }

    /// Sends the result of `message` every `period`, for the first time after one period.
    /// Equivalent to OTP's `send_interval`.
    ///
    /// A period below one millisecond, the resolution of tokio's timers, counts as one millisecond.
    ///
    /// If the mailbox is full or the actor is not running, the message becomes a [dead
    /// letter](DeadLetter). Ticks that the process missed because it was busy are skipped.
    ///
    /// An actor that needs ticks while it runs starts this timer in `pre_start`: the timer ends
    /// with the incarnation, and the next incarnation starts its own. See [`Timer`].
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn send_interval<M: Message>(
        &self,
        period: Duration,
        to: &Address<M>,
        mut message: impl FnMut() -> M + Send + 'static,
    ) -> Timer {
        let (system, target) = (self.clone(), to.clone());
        let period = period.max(Duration::from_millis(1));
        self.run_for(to, async move {
            let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + period, period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                system.fire(&target, message());
            }
        })
    }

    /// Runs `work` until the actor `to` is gone or the system stops, or until the incarnation ends that
    /// [owns](hooks::owner_of_timer) the timer.
    pub(crate) fn run_for<M: Message>(
        &self,
        to: &Address<M>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Timer {
        let owner = hooks::owner_of_timer(to);
        let (system, to) = (self.clone(), to.clone());
        let task = tokio::spawn(async move {
            let incarnation_ended = async {
                match owner {
                    // Nothing is ever sent: `changed` returns when the incarnation drops the sender.
                    Some(mut owner) => drop(owner.changed().await),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = system.stopped() => {}
                () = to.until_gone() => {}
                () = incarnation_ended => {}
                () = work => {}
            }
        });
        Timer { task: task.abort_handle() }
    }

    fn fire<M: Message>(&self, to: &Address<M>, message: M) {
        let why = match to.try_tell(message) {
            Ok(()) => return,
            Err(TellError::Full(_)) => "its mailbox was full",
            Err(TellError::Restarting(_)) => "it was being restarted",
            Err(TellError::Closed(_)) => "it had stopped",
            Err(TellError::NoOwner(_)) => "it had no owner",
            Err(TellError::Fenced(_)) => "the sender had lost its lease",
            Err(TellError::Unreachable { .. }) => "its node was unreachable",
            Err(TellError::Unencodable { .. } | TellError::TooManyAsks { .. }) => {
                "the message could not be encoded"
            }
        };
        let why = DeadLetterReason::Timer(why);
        self.dead_letter(DeadLetter::new(to.to_string(), M::NAME, 1, why));
    }
}
