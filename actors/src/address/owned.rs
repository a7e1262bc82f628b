//! Sending to an actor that the cluster owns.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, timeout_at};

use super::endpoint::Endpoint;
use super::sending::{Destination, Mode, RETRY_INTERVAL, Resolved, Search, Sending, Stall};
use super::{ASK_DEADLINE, Address, Target};
use crate::address::slot::{Outgoing, Sent};
use crate::error::TellError;
use crate::error::dead_letter::{DeadLetter, DeadLetterReason};
use crate::message::{Addressee, Message, RemoteMessage};
use crate::runtime::clock::time_out;
use crate::runtime::task;
use crate::wire::Unanswered;
use crate::wire::owned::{Grant, Location, Locator};

impl<M: RemoteMessage> Address<M> {
    /// Creates an address that follows an owned actor.
    #[doc(hidden)]
    #[must_use]
    pub fn owned(locator: Arc<Locator>) -> Self {
        Self { target: Target::Owned(locator) }
    }

    /// Lets a declared actor run only while `grant` is valid. Call it once, before the first start.
    #[doc(hidden)]
    pub fn bind(&self, grant: Arc<Grant>) {
        if let Target::Local(slot) = &self.target {
            slot.head.grant.get_or_init(|| grant);
        }
    }
}

impl<M: Message> Address<M> {
    /// Returns the deadline of an ask that begins now, if its caller sets none.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn ask_deadline(&self) -> Duration {
        match &self.target {
            Target::Owned(locator) => locator.ask_deadline(),
            _ => ASK_DEADLINE,
        }
    }

    /// Returns whether a local actor has children in ractor's tree. Those do not share its grant.
    #[doc(hidden)]
    #[must_use]
    pub fn has_linked_children(&self) -> bool {
        let cell = self.slot().and_then(|slot| slot.incarnation()?.lifecycle.cell.clone());
        cell.is_some_and(|cell| !cell.get_children().is_empty())
    }

    /// Returns the epoch of a local actor that is owned.
    pub(crate) fn epoch(&self) -> Option<u64> {
        let Target::Local(slot) = &self.target else { return None };
        slot.head.grant.get()?.epoch()
    }
}

impl<'a> Sending<'a> {
    /// Offers a message to the current holder, unless earlier ones are held back.
    pub(super) fn offer_to_holder(
        &self,
        owned: &Arc<Locator>,
        message: &mut dyn Outgoing,
    ) -> Result<(), Stall<'a>> {
        let is_behind = owned.holds_back() && !matches!(self.mode, Mode::HeldBack);
        let is_limited = matches!(self.mode, Mode::TryTell | Mode::TellUntil(_));
        let placement = match owned.get() {
            Location::At(_) | Location::Pending | Location::Moving if owned.is_frozen() => {
                return Err(TellError::NoOwner(()).into());
            }
            Location::Moving if is_limited && owned.hold_back(message) => return Ok(()),
            Location::At(placement) if !is_behind => placement,
            Location::NoOwner if !is_behind => return Err(TellError::NoOwner(()).into()),
            Location::Gone if !is_behind => return Err(TellError::Closed(()).into()),
            _ => return Err(TellError::Restarting(()).into()),
        };
        let Some(actor) = &placement.actor else { return Err(TellError::Restarting(()).into()) };
        message.set_epoch(placement.epoch());
        let Err(refusal) = self.offer_to(actor.borrowed(), message) else { return Ok(()) };
        Err(match actor {
            Endpoint::Local(slot) if !slot.is_of(message.slot_type()) => {
                TellError::Closed(()).into()
            }
            // The next holder starts only after this hook.
            _ if actor.borrowed().is_own() && !matches!(self.mode, Mode::TryTell) => {
                TellError::Full(()).into()
            }
            _ => Stall { refusal, at: Resolved::Holder(placement) },
        })
    }

    /// Waits until another offer may succeed, or holds a tell back if a move takes long. Returns an error
    /// if the sender has to give up.
    pub(super) async fn wait_for_holder(
        &self,
        owned: &Arc<Locator>,
        message: &mut dyn Outgoing,
        why: TellError<()>,
        search: &mut Search,
    ) -> Sent {
        let now = Instant::now();
        let waited = now - search.since;
        let is_late = match (&why, self.mode) {
            // At any other location, the reason was a freeze of this node.
            (TellError::NoOwner(()), _) if matches!(owned.get(), Location::NoOwner) => {
                return Err(why);
            }
            (TellError::Restarting(()) | TellError::NoOwner(()), Mode::TellUntil(until)) => {
                now >= until
            }
            (_, Mode::TellUntil(_)) => return Err(why),
            (TellError::NoOwner(()), Mode::HeldBack) => false,
            (
                TellError::Restarting(()) | TellError::Unreachable { .. },
                Mode::HeldBack | Mode::Ask(_),
            ) => now >= owned.after_move(search.since) + owned.patience,
            (
                TellError::Restarting(()) | TellError::NoOwner(()) | TellError::Unreachable { .. },
                _,
            ) => waited >= owned.patience,
            _ => return Err(why),
        };
        let Some(location) = &mut search.location else {
            // The location may have changed since the offer.
            search.location = Some(owned.location.subscribe());
            return Ok(());
        };
        if is_late {
            return Err(why);
        }
        if matches!(self.mode, Mode::Tell)
            && (owned.holds_back() || waited >= RETRY_INTERVAL)
            && owned.hold_back(message)
        {
            return Ok(());
        }
        let retry_at = now + RETRY_INTERVAL;
        let deadline = self.mode.deadline().filter(|until| *until < retry_at);
        tokio::select! {
            biased;
            _ = location.changed() => Ok(()),
            () = time_out(deadline.or(Some(retry_at)), Some(&owned.runtime)) => match self.mode {
                Mode::Ask(_) if deadline.is_some() && owned.is_frozen() => Err(TellError::NoOwner(())),
                // A request that is sent at its deadline could only time out.
                Mode::Ask(_) if deadline.is_some() => Err(TellError::Full(())),
                _ => Ok(()),
            },
        }
    }
}

impl Locator {
    /// Takes a message, and keeps it until the move has ended. Returns `false` if there is no move, or no room.
    fn hold_back(self: &Arc<Self>, message: &mut dyn Outgoing) -> bool {
        // The lock lasts until the message is counted, so a node that leaves cannot overlook it.
        let location = self.location.borrow();
        if !matches!(*location, Location::Moving) || self.is_frozen() {
            return false;
        }
        let since = Instant::now();
        let send = || self.clone().send_held_back(message.detach(), since).boxed();
        let Some(is_first) = self.held_back.push(send) else { return false };
        drop(location);
        if is_first {
            let this = self.clone();
            let flush = async move {
                this.held_back.flush().await;
                this.location.send_modify(|_| {});
            };
            task::spawn_on(&self.runtime, Box::pin(flush));
        }
        true
    }

    async fn send_held_back(self: Arc<Self>, mut message: Box<dyn Outgoing>, since: Instant) {
        let (addressee, name) = message.describe();
        let mut sending = Sending::new(Destination::Owned(&self), Mode::HeldBack);
        let send = async move {
            let Err(stall) = sending.offer(&mut *message) else { return Ok(()) };
            sending.finish(&mut *message, stall).await
        };
        let until = || self.after_move(since) + 2 * self.patience;
        let limited = async {
            let mut send = pin!(send);
            loop {
                let sent = timeout_at(until(), &mut send).await;
                if sent.is_ok() || until() <= Instant::now() {
                    return sent;
                }
            }
        };
        // The user's `Serialize` or `Drop` must not end the task that sends the others.
        let sent = AssertUnwindSafe(limited).catch_unwind().await;
        if !matches!(sent, Ok(Ok(Ok(())))) {
            let why = DeadLetterReason::Refused(Unanswered::NoSuchActor);
            self.system.dead_letter(DeadLetter::new(self.receiver(addressee), name, 1, why));
        }
    }

    /// Returns the name of a receiver in dead letters.
    fn receiver(&self, addressee: Addressee) -> Arc<str> {
        // A shard is named `=ENTITIES/NUMBER`.
        let shard = self.name.strip_prefix('=').and_then(|name| name.rsplit_once('/'));
        match (addressee, shard) {
            (Addressee::Entity(key), Some((entities, _))) => format!("{entities}/{key}").into(),
            _ => self.name.clone(),
        }
    }
}
