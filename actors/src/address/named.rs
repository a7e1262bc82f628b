//! Sending to an actor that has a name in the cluster's registry.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::endpoint::Endpoint;
use super::sending::{Mode, RETRY_INTERVAL, Resolved, Search, Sending, Stall};
use super::{ASK_DEADLINE, Address, Target};
use crate::address::slot::{Outgoing, Sent};
use crate::error::exit::Exit;
use crate::error::{AskError, TellError};
use crate::lifecycle::watch::Watch;
use crate::message::RemoteMessage;
use crate::message::ask::reply::Repeatable;
use crate::runtime::clock::{after, time_out};
use crate::wire::named::{Instance, Named, Purpose};

/// The attempt to ask one instance.
pub(super) struct Attempt {
    pub(super) instance: Arc<Instance>,
    begun: Instant,
    /// The number of the instance's answers before the attempt.
    answers: u64,
}

impl<M: RemoteMessage> Address<M> {
    /// Creates an address that follows a name.
    #[doc(hidden)]
    #[must_use]
    pub fn named(named: Arc<Named>) -> Self {
        Self { target: Target::Named(named) }
    }
}

impl<'a> Sending<'a> {
    /// Offers a message to the instance that this node has chosen. Returns `Restarting` if there is none.
    pub(super) fn offer_to_instance(
        &mut self,
        named: &Named,
        message: &mut dyn Outgoing,
    ) -> Result<(), Stall<'a>> {
        let purpose = if matches!(self.mode, Mode::Ask(_)) { Purpose::Ask } else { Purpose::Tell };
        named.with_instance(purpose, |instance| {
            let instance = instance.ok_or(TellError::Restarting(()))?;
            if purpose == Purpose::Ask {
                let answers = instance.answers();
                self.attempt =
                    Some(Attempt { instance: instance.clone(), begun: Instant::now(), answers });
            }
            self.offer_to(instance.actor.borrowed(), message)
                .map_err(|refusal| Stall { refusal, at: Resolved::Instance(instance.clone()) })
        })
    }

    /// Waits until another offer may succeed. Returns an error if the sender has to give up.
    pub(super) async fn wait_for_instance(
        &self,
        named: &Named,
        why: TellError<()>,
        at: Resolved<'_>,
        search: &Search,
    ) -> Sent {
        let until = self.mode.deadline().unwrap_or(search.since + ASK_DEADLINE);
        match (at, &why, self.mode) {
            (Resolved::None, TellError::Restarting(()), mode) => {
                if named.has_instance_before(until).await {
                    return Ok(());
                }
                let waited = until.saturating_duration_since(search.since);
                Err(named.absent(if let Mode::Ask(ask) = mode { ask.within() } else { waited }))
            }
            // `Attempt::prepare_next` decides, as it does for a request that is refused later.
            (_, _, Mode::Ask(_)) => Err(why),
            (Resolved::Instance(instance), ..)
                if is_refusal(&why) && named.may_retry(&instance, until).await =>
            {
                Ok(())
            }
            _ => Err(named.unless_final(why)),
        }
    }
}

impl Attempt {
    pub(super) fn is_own(&self) -> bool {
        self.instance.actor.borrowed().is_own()
    }

    pub(super) fn is_local(&self) -> bool {
        matches!(self.instance.actor, Endpoint::Local(_))
    }

    /// Returns whether a request that was sent may be sent again after a refusal.
    pub(super) fn may_be_repeated(&self) -> bool {
        !self.is_local()
    }

    /// Records that the attempt has failed, and prepares the next one. Returns an error if there is none.
    #[cold]
    pub(super) fn prepare_next<'a>(
        self,
        named: &'a Named,
        request: &'a mut dyn Outgoing,
        ask: &'a (dyn Repeatable + 'static),
        why: AskError,
    ) -> BoxFuture<'a, Result<(), AskError>> {
        Box::pin(async move {
            let instance = &self.instance;
            match why {
                AskError::TimedOut(_) if self.is_own() => return Err(AskError::AskedItself),
                AskError::TimedOut(_) | AskError::NoRoom(_)
                    if instance.answers() == self.answers =>
                {
                    named.timed_out(instance, self.begun.elapsed());
                }
                AskError::Dropped | AskError::AnswerUnencodable(_) => named.answered(instance),
                AskError::Closed
                | AskError::NoSuchActor
                | AskError::Restarting
                | AskError::Unreachable(_) => {
                    let may_retry = named.may_retry(instance, ask.deadline()).await;
                    if may_retry && request.is_present() && ask.prepare_repeat(request) {
                        return Ok(());
                    }
                }
                _ => {}
            }
            Err(why)
        })
    }
}

impl Named {
    /// Records the failure of an offer that must not wait. Returns an error, unless another instance
    /// may take the message.
    pub(super) fn try_another(&self, why: TellError<()>, at: &Resolved<'_>) -> Sent {
        match (at, &why) {
            (Resolved::None, TellError::Restarting(())) => Err(self.absent(Duration::ZERO)),
            (Resolved::Instance(instance), _) if is_refusal(&why) && !self.refused(instance) => {
                Ok(())
            }
            _ => Err(self.unless_final(why)),
        }
    }

    /// Waits until an actor has the name. Returns `false` at `until`, or when the system stops.
    async fn has_instance_before(&self, until: Instant) -> bool {
        if self.system.is_stopping() {
            return false;
        }
        tokio::select! {
            biased;
            _ = self.other_than(None, Purpose::Look) => Instant::now() < until,
            () = self.system.stopped() => false,
            () = time_out(Some(until), self.runtime.as_ref()) => false,
        }
    }

    /// Records a refusal. Returns whether there is time for another attempt before `until`.
    async fn may_retry(&self, instance: &Instance, until: Instant) -> bool {
        // The registry is about to remove an instance that was avoided already.
        if self.refused(instance) {
            time_out(Some(until.min(after(RETRY_INTERVAL))), self.runtime.as_ref()).await;
        }
        Instant::now() < until
    }

    /// Returns the error for a message that has found no instance.
    fn absent(&self, waited: Duration) -> TellError<()> {
        if self.system.is_stopping() {
            return TellError::Closed(());
        }
        TellError::NoInstance { message: (), why: self.directory.why_none(waited) }
    }

    /// Replaces the error that an actor has ended for good, because another one can take its name.
    fn unless_final(&self, why: TellError<()>) -> TellError<()> {
        let TellError::Closed(()) = why else { return why };
        let why = format!("the actor that was registered as \"{}\" has ended", self.directory);
        TellError::NoInstance { message: (), why }
    }

    /// Watches the instance that gets the asks, or the next one if there is none.
    pub(super) fn watch(self: &Arc<Self>) -> Watch {
        if let Some(instance) = self.instance(Purpose::Look) {
            return instance.actor.borrowed().watch();
        }
        let Some(runtime) = &self.runtime else { return Watch::ended(Exit::NoSuchActor) };
        let (this, mut begun) = (self.clone(), self.watch_next());
        Watch::deferred(runtime, async move {
            tokio::select! {
                biased;
                watch = &mut begun => watch.ok(),
                _ = this.other_than(None, Purpose::Look) => begun.await.ok(),
                () = this.system.stopped() => None,
            }
        })
    }
}

/// Returns whether an instance will not take the message, while another one may.
fn is_refusal(why: &TellError<()>) -> bool {
    matches!(why, TellError::Closed(()) | TellError::Unreachable { .. })
}
