//! Sending to an actor that the cluster owns.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use super::{ASK_DEADLINE, Address, Target};
use crate::clock::time_out;
use crate::dead_letter::{DeadLetter, DeadLetterReason};
use crate::error::TellError;
use crate::hooks;
use crate::mailbox::coop_budget::tell_takes_budget;
use crate::mailbox::envelope::PendingAsk;
use crate::message::{Addressee, Message, RemoteMessage, name_of};
use crate::owned::{Grant, Location, Whereabouts};
use crate::task;
use crate::watch::{Exit, Watch};
use crate::wire::Unanswered;

/// Interval between two attempts to reach a holder that has not changed. Its link may return.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The position of a message in relation to those that are held back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    /// Behind them. It joins them if a move takes long.
    Tell,
    /// Behind them. It joins them at once if it finds the actor moving, and waits until this time at most.
    /// It does not wait for a holder that is unreachable.
    TellUntil(Instant),
    /// Behind them.
    Ask,
    /// The first of them.
    HeldBack,
}

impl<M: RemoteMessage> Address<M> {
    /// Creates an address that follows an owned actor.
    #[doc(hidden)]
    #[must_use]
    pub fn owned(whereabouts: Arc<Whereabouts>) -> Self {
        Self { target: Target::Owned(whereabouts) }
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
            Target::Owned(whereabouts) => whereabouts.ask_deadline(),
            _ => ASK_DEADLINE,
        }
    }

    /// Returns the epoch of a local actor that is owned.
    pub(crate) fn epoch(&self) -> Option<u64> {
        let Target::Local(slot) = &self.target else { return None };
        slot.head.grant.get()?.epoch()
    }

    /// Sends a message as [`Address::tell`] does. The future is larger, and saves an allocation if
    /// the actor is owned.
    #[doc(hidden)]
    pub async fn tell_owned(&self, message: M) -> Result<(), TellError<M>> {
        let Target::Owned(whereabouts) = &self.target else { return self.tell(message).await };
        if tell_takes_budget() {
            tokio::task::coop::consume_budget().await;
        }
        if hooks::is_fenced() {
            return Err(TellError::Fenced(message));
        }
        whereabouts.send(message, None, Turn::Tell).await
    }
}

impl Whereabouts {
    /// Sends a message to the current holder, or waits for the next one.
    pub(super) async fn send<M: Message>(
        self: &Arc<Self>,
        mut message: M,
        ask: Option<&Arc<dyn PendingAsk>>,
        turn: Turn,
    ) -> Result<(), TellError<M>> {
        // Set up after the first failure, because most messages need neither.
        let mut waiting = None;
        let until = if let Turn::TellUntil(until) = turn { Some(until) } else { None };
        loop {
            if until.is_some() {
                let Err(refused) = self.hold_back(message) else { return Ok(()) };
                message = refused;
            }
            let is_next = turn == Turn::HeldBack || self.held_back.is_empty();
            let sent = if is_next {
                self.attempt(message, ask, until).await
            } else {
                Err(TellError::Restarting(message))
            };
            let why = match sent {
                Err(why @ TellError::Restarting(_)) => why,
                Err(why @ TellError::Unreachable { .. }) if until.is_none() => why,
                sent => return sent,
            };
            let Some((location, since)) = &mut waiting else {
                (waiting, message) =
                    (Some((self.location.subscribe(), Instant::now())), why.into_message());
                continue;
            };
            let (now, waited) = (Instant::now(), Instant::elapsed(since));
            if until.map_or(waited >= self.patience, |until| now >= until) {
                return Err(why);
            }
            message = why.into_message();
            if turn == Turn::Tell && (!is_next || waited >= RETRY_INTERVAL) {
                let Err(refused) = self.hold_back(message) else { return Ok(()) };
                message = refused;
            }
            let retry_at = now + RETRY_INTERVAL;
            let retry_at = until.map_or(retry_at, |until| until.min(retry_at));
            tokio::select! {
                biased;
                _ = watch::Receiver::changed(location) => {}
                () = Box::pin(time_out(Some(retry_at), Some(&self.runtime))) => {}
            }
        }
    }

    /// Keeps a message until the move has ended. Returns it if there is no move, or no room.
    fn hold_back<M: Message>(self: &Arc<Self>, message: M) -> Result<(), M> {
        // The lock lasts until the message is counted, so a node that leaves cannot overlook it.
        let location = self.location.borrow();
        if !matches!(*location, Location::Moving) {
            return Err(message);
        }
        let (this, until) = (self.clone(), Instant::now() + 2 * self.patience);
        let send = |message: M| async move {
            let (to, name) = (this.receiver(message.addressee()), name_of(&message));
            let send = async { this.send(message, None, Turn::HeldBack).await.is_ok() };
            // The user's `Serialize` or `Drop` must not end the task that sends the others.
            if !matches!(
                AssertUnwindSafe(timeout_at(until, send)).catch_unwind().await,
                Ok(Ok(true))
            ) {
                let why = DeadLetterReason::Refused(Unanswered::NoSuchActor);
                this.system.dead_letter(DeadLetter::new(to, name, 1, why));
            }
        };
        let is_first = self.held_back.push(message, |message| send(message).boxed())?;
        drop(location);
        if is_first {
            let this = self.clone();
            let flush = async move {
                this.held_back.flush().await;
                this.location.send_modify(|_| {});
            };
            task::spawn_on(&self.runtime, Box::pin(flush));
        }
        Ok(())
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

    async fn attempt<M: Message>(
        &self,
        mut message: M,
        ask: Option<&Arc<dyn PendingAsk>>,
        until: Option<Instant>,
    ) -> Result<(), TellError<M>> {
        let location = self.get();
        let Location::At(residence) = &location else { return Err(absent(&location, message)) };
        message.set_epoch(residence.epoch());
        let address = residence.address::<M>();
        match address.as_ref().map(|address| &address.target) {
            Some(Target::Remote(remote)) => remote.tell(message, until).finish().await,
            Some(Target::Local(slot)) => match slot.offer(message, ask.cloned()) {
                Ok(()) => Ok(()),
                Err(why) if hooks::is_own(&slot.head) => Err(TellError::Full(why.into_message())),
                Err(why) => {
                    slot.push(why.into_message(), ask.cloned(), until).await.map_err(unless_final)
                }
            },
            Some(Target::Owned(_) | Target::Named(_)) | None => Err(TellError::Closed(message)),
        }
    }

    pub(super) fn try_tell<M: Message>(
        self: &Arc<Self>,
        mut message: M,
    ) -> Result<(), TellError<M>> {
        let location = self.get();
        if matches!(location, Location::Moving) || self.holds_back() {
            return self.hold_back(message).map_err(TellError::Restarting);
        }
        let Location::At(residence) = &location else { return Err(absent(&location, message)) };
        let Some(address) = residence.address() else { return Err(TellError::Closed(message)) };
        message.set_epoch(residence.epoch());
        address.try_tell(message).map_err(unless_final)
    }

    /// Returns whether a hook of the actor's holder is running on this thread.
    pub(super) fn is_own<M: Message>(&self) -> bool {
        let Location::At(residence) = self.get() else { return false };
        residence.address::<M>().is_some_and(|address| address.is_own())
    }

    /// Watches the actor, or the next one if it is starting or moving.
    pub(super) fn watch<M: Message>(&self) -> Watch {
        let mut location = self.location.subscribe();
        if let Some(watch) = watch_at::<M>(&self.get()) {
            return watch;
        }
        let (mut ended, exit) = oneshot::channel();
        let wait = async move {
            let next = async {
                loop {
                    location.changed().await.ok()?;
                    let watch = watch_at::<M>(&location.borrow());
                    if let Some(watch) = watch {
                        return Some(watch.await);
                    }
                }
            };
            tokio::select! {
                biased;
                () = ended.closed() => {}
                exit = next => drop(ended.send(exit.unwrap_or(Exit::NoSuchActor))),
            }
        };
        task::spawn_on(&self.runtime, Box::pin(wait));
        Watch::new(exit, Exit::NoSuchActor)
    }
}

/// Returns a watch, unless the actor is starting or moving.
fn watch_at<M: Message>(location: &Location) -> Option<Watch> {
    let address = match location {
        Location::Pending | Location::Moving => return None,
        Location::At(residence) => residence.address::<M>(),
        Location::NoOwner | Location::Gone => None,
    };
    Some(address.map_or_else(|| Watch::ended(Exit::NoSuchActor), |address| address.watch()))
}

/// Turns the end of a holder into a restart: only the table knows whether the actor starts again.
fn unless_final<M>(why: TellError<M>) -> TellError<M> {
    match why {
        TellError::Closed(message) => TellError::Restarting(message),
        why => why,
    }
}

fn absent<M>(location: &Location, message: M) -> TellError<M> {
    match location {
        Location::At(_) | Location::Pending | Location::Moving => TellError::Restarting(message),
        Location::NoOwner => TellError::NoOwner(message),
        Location::Gone => TellError::Closed(message),
    }
}
