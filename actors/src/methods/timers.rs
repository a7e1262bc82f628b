//! Calls that are told later or periodically.

use std::future::pending;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval_at, sleep_until};

use super::responder::Caller;
use super::returns::name;
use super::{Call, Error, Interface, Invocation, Method, Responder, Target};
use crate::error::AskError;
use crate::error::dead_letter::{DeadLetter, DeadLetterReason};
use crate::lifecycle::hooks;
use crate::lifecycle::timer::{PERIOD_MIN, Schedule, Timer};
use crate::runtime::clock::after;
use crate::system::System;

/// An interface whose calls have [`Call::after`] and [`Call::every`]. An entity that takes its context is
/// none, because only the timers of that context move with it. A durable actor has reminders instead.
#[diagnostic::on_unimplemented(
    message = "the entity `{Self}` sets its timers by its context, so that they move with it",
    note = "write `context.send_after(\"flush\", delay, context.me().flush().message())`",
    note = "if this is a durable actor, set a reminder by `turn.remind`"
)]
pub trait Timed: Interface {}

impl<A: Interface, M: Method<A>> Call<'_, A, M> {
    /// Tells the call after `delay`. A local actor gets it even if its mailbox is full. If it cannot be
    /// sent, it becomes a [dead letter](DeadLetter).
    ///
    /// A timer that an actor sets ends with that incarnation of the actor. Any other runs on this node
    /// until it is cancelled.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn after(self, delay: Duration) -> Timer
    where
        A: Timed,
    {
        let (target, due) = (self.target.clone(), after(delay));
        if let Some(schedule) = target.address().and_then(Schedule::of_hook) {
            return schedule.once(delay, self.message());
        }
        let system = system_of(&target);
        Timer::of_hook(async move {
            sleep_until(due).await;
            fire(&target, system.as_ref(), self.arguments).await;
        })
    }

    /// Tells the call in each period, for the first time after one period. Calls do not pile up behind a
    /// busy local actor. In all other respects see [`Call::after`].
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn every(self, period: Duration) -> Timer
    where
        A: Timed,
        M: Clone,
    {
        let (target, arguments) = (self.target.clone(), self.arguments);
        if let Some(schedule) = target.address().and_then(Schedule::of_hook) {
            let tick = move || Invocation(arguments.clone().call(Responder(Caller::Told)));
            return schedule.every(period, tick);
        }
        let (system, period) = (system_of(&target), period.max(PERIOD_MIN));
        let mut ticks = interval_at(after(period), period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let owner = system.clone();
        let run = async move {
            ticks.tick().await;
            while fire(&target, system.as_ref(), arguments.clone()).await {
                ticks.tick().await;
            }
        };
        Timer::of_hook(async move {
            let stopped = async {
                let Some(system) = owner else { return pending().await };
                system.stopped().await;
            };
            tokio::select! {
                biased;
                () = stopped => {}
                () = run => {}
            }
        })
    }
}

/// Returns the system that gets the dead letters of a timer. A remote address knows none.
fn system_of<A: Interface>(target: &Target<A>) -> Option<System> {
    match target.0.address() {
        Ok(_) => hooks::with(|hook| hook.system.clone()),
        Err(route) => Some(route.system().clone()),
    }
}

/// Tells a call, or reports its loss. Returns `false` if the receiver has ended for good.
async fn fire<A: Interface, M: Method<A>>(
    target: &Target<A>,
    system: Option<&System>,
    arguments: M,
) -> bool {
    let call = Call { target, arguments, within: None };
    let Err(why) = call.tell().await else { return true };
    let method = name::<A, M>();
    tracing::warn!(target: "umbel", method, to = %target, %why, "the call of a timer has failed");
    if let Some(system) = system {
        let why = DeadLetterReason::Timer("it could not be sent");
        system.dead_letter(DeadLetter::new(target.to_string(), method, 1, why));
    }
    why != Error::Ask(AskError::Closed)
}
