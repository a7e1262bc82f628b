//! Sending to an actor that the cluster owns.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::ask::time_out;
use super::{Address, Target};
use crate::error::TellError;
use crate::hooks;
use crate::message::{Message, RemoteMessage};
use crate::outgoing::{Outgoing, Sender, Tell};
use crate::owned::{Grant, Location, Whereabouts};
use crate::slot::Offer;
use crate::watch::{Exit, Watch};

/// Interval between two attempts to reach a holder that has not changed. Its link may return.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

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
            slot.grant.get_or_init(|| grant);
        }
    }
}

impl<M: Message> Address<M> {
    /// Returns the epoch of a local actor that is owned.
    pub(crate) fn epoch(&self) -> Option<u64> {
        let Target::Local(slot) = &self.target else { return None };
        slot.grant.get()?.epoch()
    }

    /// Sends a message as [`Address::tell`] does. The future is larger, and saves an allocation if
    /// the actor is owned.
    #[doc(hidden)]
    pub async fn tell_owned(&self, message: M) -> Result<(), TellError<M>> {
        let Target::Owned(whereabouts) = &self.target else { return self.tell(message).await };
        if !self.takes_no_budget() {
            tokio::task::coop::consume_budget().await;
        }
        if hooks::is_fenced() {
            return Err(TellError::Fenced(message));
        }
        whereabouts.send(message, &Tell).await
    }
}

impl Whereabouts {
    /// Sends a message to the current holder, or waits for the next one.
    pub(super) async fn send<M: Message>(
        &self,
        mut message: M,
        sender: &(impl Sender + Sync),
    ) -> Result<(), TellError<M>> {
        // Set up after the first failure, because most messages need neither.
        let mut waiting = None;
        loop {
            let why = match self.attempt(message, sender).await {
                Err(why @ (TellError::Restarting(_) | TellError::Unreachable { .. })) => why,
                sent => return sent,
            };
            let now = Instant::now();
            match &mut waiting {
                None => waiting = Some((self.location.subscribe(), now + self.patience)),
                Some((_, until)) if now >= *until => return Err(why),
                Some((location, _)) => tokio::select! {
                    biased;
                    _ = location.changed() => {}
                    () = Box::pin(time_out(now + RETRY_INTERVAL, Some(&self.runtime))) => {}
                },
            }
            message = why.into_message();
        }
    }

    async fn attempt<M: Message>(
        &self,
        mut message: M,
        sender: &(impl Sender + Sync),
    ) -> Result<(), TellError<M>> {
        let location = self.get();
        let Location::At(residence) = &location else { return Err(absent(&location, message)) };
        message.set_epoch(residence.epoch());
        let address = residence.address::<M>();
        match address.as_ref().map(|address| &address.target) {
            Some(Target::Remote(remote)) => remote.tell(message).await,
            Some(Target::Local(slot)) => {
                let mut message = Outgoing::new(message);
                match slot.offer(&mut message, sender) {
                    Offer::Accepted => Ok(()),
                    _ if slot.is_in_own_hook() => Err(TellError::Full(message.back())),
                    _ => {
                        let pushed = slot.push(&mut message, sender).await;
                        pushed.map_err(|_| TellError::Restarting(message.back()))
                    }
                }
            }
            Some(Target::Owned(_)) | None => Err(TellError::Closed(message)),
        }
    }

    pub(super) fn try_tell<M: Message>(&self, mut message: M) -> Result<(), TellError<M>> {
        let location = self.get();
        let Location::At(residence) = &location else { return Err(absent(&location, message)) };
        let Some(address) = residence.address() else { return Err(TellError::Closed(message)) };
        message.set_epoch(residence.epoch());
        address.try_tell(message).map_err(|why| match why {
            // Only the table knows whether the actor starts again.
            TellError::Closed(message) => TellError::Restarting(message),
            why => why,
        })
    }

    pub(super) fn watch<M: Message>(&self) -> Watch {
        if let Location::At(residence) = self.get()
            && let Some(address) = residence.address::<M>()
        {
            return address.watch();
        }
        Watch::ended(Exit::NoSuchActor)
    }
}

fn absent<M>(location: &Location, message: M) -> TellError<M> {
    match location {
        Location::At(_) | Location::Pending => TellError::Restarting(message),
        Location::NoOwner => TellError::NoOwner(message),
        Location::Gone => TellError::Closed(message),
    }
}
