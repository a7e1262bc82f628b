//! The wait until a local actor can take a message.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::select;

use super::send::Ask;
use super::{AnySlot, Outgoing, Sent, SlotHead};
use crate::error::TellError;
use crate::lifecycle::AnyIncarnation;
use crate::lifecycle::cycles::{self, Awaited, Unblock};
use crate::lifecycle::hooks;
use crate::wire::deadlock::{self, Receiver};

/// The cycles of waiting hooks in which a wait counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cycles {
    /// The wait has no deadline.
    All,
    /// Only cycles of local actors. Any other cycle ends at the deadline.
    Local,
    /// Each cycle ends at the deadline.
    None,
}

impl dyn AnySlot {
    /// Sends a message, and waits for room or for the next incarnation. Returns `Full` or
    /// `Restarting` when `gives_up` completes, and if the wait would never end.
    pub(crate) async fn push(
        &self,
        message: &mut dyn Outgoing,
        ask: Ask,
        cycles: Cycles,
        mut gives_up: impl Future<Output = ()> + Unpin,
    ) -> Sent {
        let head = self.head();
        loop {
            let changed = pin!(head.changed.notified());
            let why = match message.offer(self, ask.clone()) {
                Err(why @ (TellError::Full(()) | TellError::Restarting(()))) => why,
                sent => return sent,
            };
            if hooks::is_own(head) {
                return Err(why);
            }
            let is_full = matches!(why, TellError::Full(()));
            let sender = hooks::incarnation();
            let receiver = self.any_incarnation();
            let keeper = sender.clone().filter(|_| !is_full && ask.is_none());
            if keeper.as_ref().is_some_and(|it| cycles::delays_a_start(it.lifecycle())) {
                return message.keep(self);
            }
            let ready = async {
                match (&receiver, &keeper) {
                    (Some(it), _) if is_full => return it.lifecycle().gate.enter().await,
                    (None, _) if is_full => {}
                    (_, Some(keeper)) => {
                        let delays = pin!(keeper.lifecycle().until(cycles::delays_a_start));
                        select(changed, delays).await;
                    }
                    _ => changed.await,
                }
                false
            };
            let event = if is_full { Unblock::Room } else { Unblock::Restart };
            let awaited = receiver.clone().filter(|_| cycles != Cycles::None);
            let awaited = awaited.map(|receiver| Awaited {
                receiver,
                event,
                has_deadline: cycles != Cycles::All,
            });
            let has_permit = tokio::select! {
                biased;
                has_permit = ready => has_permit,
                () = until_deadlock(sender, awaited, head, event) => return Err(why),
                () = &mut gives_up => return Err(why),
            };
            if has_permit && receiver.is_some_and(|it| message.send_with_permit(&*it, ask.clone()))
            {
                return Ok(());
            }
        }
    }
}

/// Returns when a hook of `sender`, or else the running entity, must not wait any longer for the actor `to`,
/// because that actor may be waiting for it. Never returns for any other sender.
async fn until_deadlock(
    sender: Option<Arc<dyn AnyIncarnation>>,
    awaited: Option<Awaited>,
    to: &SlotHead,
    event: Unblock,
) {
    let Some(sender) = sender else {
        let Some(awaited) = awaited.filter(|it| !it.has_deadline) else { return pending().await };
        return deadlock::at(Receiver::Local(awaited), to).await;
    };
    let _audited = hooks::with(|hook| hook.slot.head().audit_wait());
    let cycle = async {
        let Some(awaited) = awaited else { return pending().await };
        if cycles::until_deadlock(sender.clone(), awaited).await {
            deadlock::log(&hooks::describe().unwrap_or_default(), to);
        }
    };
    let stops = sender.lifecycle().until(|it| !it.state().waits_for_restarts());
    tokio::select! {
        biased;
        () = stops, if event == Unblock::Restart => {}
        () = cycle => {}
    }
}
