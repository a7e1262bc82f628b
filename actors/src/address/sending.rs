//! The one loop under every tell and ask: resolve the address, offer the message, and wait.
//!
//! Nothing here is generic. Only a message for which a local mailbox has room does not come here.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::endpoint::{Endpoint, EndpointRef, Refusal};
use super::named::Attempt;
use crate::address::slot::{Cycles, Outgoing, Sent};
use crate::error::{AskError, TellError};
use crate::lifecycle::hooks;
use crate::mailbox::envelope::PendingAsk;
use crate::message::ask::reply::Repeatable;
use crate::runtime::clock::time_out;
use crate::wire::named::{Instance, Named, Purpose};
use crate::wire::owned::{Location, Locator, Placement};

/// The pause before another attempt at the same actor. Its link may return, or another actor may replace it.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The send of one message.
pub(super) struct Sending<'a> {
    to: Destination<'a>,
    pub(super) mode: Mode<'a>,
    /// The last attempt of an ask to a name.
    pub(super) attempt: Option<Attempt>,
}

/// The target of an address, with messages of any type.
#[derive(Clone, Copy)]
pub(super) enum Destination<'a> {
    Fixed(EndpointRef<'a>),
    Owned(&'a Arc<Locator>),
    Named(&'a Arc<Named>),
}

/// The kind of a send, which decides how long it waits.
#[derive(Clone, Copy)]
pub(super) enum Mode<'a> {
    TryTell,
    Tell,
    TellUntil(Instant),
    Ask(&'a Arc<dyn Repeatable>),
    /// The first of the tells that were held back during a move.
    HeldBack,
}

/// An offer that has failed.
pub(super) struct Stall<'a> {
    pub(super) refusal: Refusal,
    pub(super) at: Resolved<'a>,
}

/// The actor to which an address has led.
pub(super) enum Resolved<'a> {
    None,
    Fixed(EndpointRef<'a>),
    /// A move waits until the sender has dropped this.
    Holder(Arc<Placement>),
    Instance(Arc<Instance>),
}

/// The search for an actor that takes a message. It has a time limit even if the wait for room has none.
pub(super) struct Search {
    pub(super) since: Instant,
    pub(super) location: Option<watch::Receiver<Location>>,
}

impl<'a> Sending<'a> {
    #[inline]
    pub(super) fn new(to: Destination<'a>, mode: Mode<'a>) -> Self {
        Self { to, mode, attempt: None }
    }

    /// Resolves the address, and sends the message if that is possible at once.
    #[inline]
    pub(super) fn offer(&mut self, message: &mut dyn Outgoing) -> Result<(), Stall<'a>> {
        if hooks::is_fenced() {
            return Err(TellError::Fenced(()).into());
        }
        match self.to {
            Destination::Fixed(actor) => self
                .offer_to(actor, message)
                .map_err(|refusal| Stall { refusal, at: Resolved::Fixed(actor) }),
            Destination::Owned(owned) => self.offer_to_holder(owned, message),
            Destination::Named(named) => self.offer_to_instance(named, message),
        }
    }

    #[inline]
    pub(super) fn offer_to(
        &self,
        actor: EndpointRef<'_>,
        message: &mut dyn Outgoing,
    ) -> Result<(), Refusal> {
        match actor {
            EndpointRef::Local(slot) => Ok(message.offer(slot, self.mode.pending_ask())?),
            EndpointRef::Remote(remote) => remote.offer(message),
        }
    }

    /// Waits and offers again, until the message is sent or the sender has to give up.
    #[inline(never)]
    pub(super) fn finish<'b>(
        &'b mut self,
        message: &'b mut dyn Outgoing,
        mut stall: Stall<'a>,
    ) -> BoxFuture<'b, Sent> {
        Box::pin(async move {
            let mut search = None;
            loop {
                let Stall { refusal, at } = stall;
                match self.wait_for_room(message, refusal, &at).await {
                    Some(Ok(())) => return Ok(()),
                    Some(Err(why @ TellError::Fenced(()))) => {
                        if !hooks::outlasts_freeze().await {
                            return Err(why);
                        }
                        if matches!(self.mode, Mode::Ask(ask) if ask.deadline() <= Instant::now()) {
                            return Err(TellError::Full(()));
                        }
                    }
                    Some(Err(why)) => {
                        let search = search.get_or_insert_with(Search::begin);
                        match self.to {
                            Destination::Fixed(_) => return Err(why),
                            Destination::Owned(owned) => {
                                let why = at.unless_final(why);
                                self.wait_for_holder(owned, message, why, search).await?;
                            }
                            Destination::Named(named) => {
                                self.wait_for_instance(named, why, at, search).await?
                            }
                        }
                    }
                    None if self.may_redirect(message) => {}
                    None => return Err(TellError::Full(())),
                }
                // The wait for a holder may have held the message back.
                if !message.is_present() {
                    return Ok(());
                }
                let Err(again) = self.offer(message) else { return Ok(()) };
                stall = again;
            }
        })
    }

    /// Waits until the actor that has refused a message takes it. Returns `None` if the name leads to
    /// another actor before that.
    async fn wait_for_room(
        &self,
        message: &mut dyn Outgoing,
        refusal: Refusal,
        at: &Resolved<'_>,
    ) -> Option<Sent> {
        let (Some(actor), TellError::Full(()) | TellError::Restarting(())) =
            (at.endpoint(), &refusal.why)
        else {
            return Some(Err(refusal.why));
        };
        let cycles = match (self.to, self.mode) {
            // A cycle through a limited tell to an owned actor ends at the deadline, and fails no other tell.
            (Destination::Owned(_), Mode::TellUntil(_)) => Cycles::None,
            (_, Mode::Tell) => Cycles::All,
            _ => Cycles::Local,
        };
        let mut is_replaced = false;
        let sent = {
            let gives_up = pin!(async {
                tokio::select! {
                    biased;
                    () = time_out(self.mode.deadline(), self.to.runtime()) => {}
                    () = self.until_replaced(at) => is_replaced = true,
                }
            });
            match actor {
                EndpointRef::Local(slot) => {
                    slot.push(message, self.mode.pending_ask(), cycles, gives_up).await
                }
                EndpointRef::Remote(remote) => {
                    remote.push(message, refusal, cycles, gives_up).await
                }
            }
        };
        (!is_replaced).then_some(sent)
    }

    async fn until_replaced(&self, at: &Resolved<'_>) {
        let (Destination::Named(named), Resolved::Instance(instance)) = (self.to, at) else {
            return pending().await;
        };
        let purpose = if matches!(self.mode, Mode::Ask(_)) { Purpose::Look } else { Purpose::Tell };
        named.other_than(Some(instance), purpose).await;
    }

    /// Prepares a message that has waited for one actor for another. Returns `false` if its replies are spent.
    fn may_redirect(&mut self, message: &dyn Outgoing) -> bool {
        self.attempt = None;
        let Mode::Ask(ask) = self.mode else { return true };
        ask.prepare_repeat(message)
    }

    /// Returns the error of an ask whose request was not sent.
    fn not_asked(&self, why: TellError<()>, ask: &dyn Repeatable) -> AskError {
        let is_own = || self.attempt.as_ref().map_or_else(|| self.to.is_own(), Attempt::is_own);
        match why {
            TellError::Full(()) | TellError::Restarting(()) if is_own() => AskError::AskedItself,
            TellError::Full(()) | TellError::Restarting(()) if Instant::now() >= ask.deadline() => {
                AskError::NoRoom(ask.within())
            }
            TellError::Restarting(()) => AskError::Restarting,
            why => why.into(),
        }
    }
}

impl<'a> Destination<'a> {
    /// Sends a message if that is possible at once.
    pub(super) fn try_tell(self, message: &mut dyn Outgoing) -> Sent {
        loop {
            let Err(Stall { refusal, at }) = Sending::new(self, Mode::TryTell).offer(message)
            else {
                return Ok(());
            };
            let Self::Named(named) = self else { return Err(at.unless_final(refusal.why)) };
            named.try_another(refusal.why, &at)?;
        }
    }

    /// Sends a request, and waits until its ask has an outcome. An answer stays for the caller.
    pub(super) async fn ask(
        self,
        request: &mut dyn Outgoing,
        ask: &Arc<dyn Repeatable>,
    ) -> Result<(), AskError> {
        let mut sending = Sending::new(self, Mode::Ask(ask));
        loop {
            let sent = match sending.offer(request) {
                Ok(()) => Ok(()),
                Err(stall) => sending.finish(request, stall).await,
            };
            let outcome = match sent {
                Ok(()) => {
                    let attempt = sending.attempt.as_ref();
                    if !attempt.is_some_and(Attempt::may_be_repeated) {
                        request.discard();
                    }
                    // A local actor has one timer for all its asks.
                    let until = (!attempt.is_some_and(Attempt::is_local)).then(|| ask.deadline());
                    let outcome = ask.outcome(until, self.runtime()).await;
                    outcome.inspect_err(|why| self.audit_error(Arc::as_ptr(ask).addr(), why))
                }
                Err(why) => Err(sending.not_asked(why, &**ask)),
            };
            let (Self::Named(named), Some(attempt)) = (self, sending.attempt.take()) else {
                return outcome;
            };
            let Err(why) = outcome else {
                named.answered(&attempt.instance);
                return Ok(());
            };
            attempt.prepare_next(named, request, &**ask, why).await?;
        }
    }

    /// Returns the runtime whose timer a thread without one uses.
    pub(super) fn runtime(self) -> Option<&'a Handle> {
        match self {
            Self::Fixed(EndpointRef::Local(slot)) => slot.runtime(),
            Self::Fixed(EndpointRef::Remote(remote)) => remote.runtime.as_ref(),
            Self::Owned(owned) => Some(&owned.runtime),
            Self::Named(named) => named.runtime.as_ref(),
        }
    }

    /// Returns whether one of the actor's own hooks is running on this thread.
    pub(super) fn is_own(self) -> bool {
        let at = match self {
            Self::Fixed(actor) => Resolved::Fixed(actor),
            Self::Owned(owned) => match owned.get() {
                Location::At(placement) => Resolved::Holder(placement),
                _ => Resolved::None,
            },
            Self::Named(named) => {
                named.instance(Purpose::Look).map_or(Resolved::None, Resolved::Instance)
            }
        };
        at.endpoint().is_some_and(EndpointRef::is_own)
    }

    pub(super) fn audit_error(self, ask: usize, why: &AskError) {
        if let Self::Fixed(EndpointRef::Local(slot)) = self {
            slot.head().audit_error(ask, why);
        }
    }
}

impl Mode<'_> {
    pub(super) fn deadline(self) -> Option<Instant> {
        match self {
            Self::TellUntil(until) => Some(until),
            Self::Ask(ask) => Some(ask.deadline()),
            Self::TryTell | Self::Tell | Self::HeldBack => None,
        }
    }

    fn pending_ask(self) -> Option<Arc<dyn PendingAsk>> {
        let Self::Ask(ask) = self else { return None };
        Some(ask.clone())
    }
}

impl Resolved<'_> {
    fn endpoint(&self) -> Option<EndpointRef<'_>> {
        match self {
            Self::None => None,
            Self::Fixed(actor) => Some(*actor),
            Self::Holder(placement) => placement.actor.as_ref().map(Endpoint::borrowed),
            Self::Instance(instance) => Some(instance.actor.borrowed()),
        }
    }

    /// Turns the end of a holder into a restart: only the table knows whether the actor starts again.
    fn unless_final(self, why: TellError<()>) -> TellError<()> {
        match (self, why) {
            (Self::Holder(_), TellError::Closed(())) => TellError::Restarting(()),
            (_, why) => why,
        }
    }
}

impl Search {
    fn begin() -> Self {
        Self { since: Instant::now(), location: None }
    }
}

impl From<TellError<()>> for Stall<'_> {
    fn from(why: TellError<()>) -> Self {
        Self { refusal: why.into(), at: Resolved::None }
    }
}
