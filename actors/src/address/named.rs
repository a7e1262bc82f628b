//! Sending to an actor that has a name in the cluster's registry.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::ask::not_asked;
use super::remote::not_sent;
use super::{ASK_DEADLINE, Address, Sending, Target};
use crate::ask::reply::Repeatable;
use crate::clock::{after, time_out};
use crate::error::{AskError, TellError};
use crate::mailbox::envelope::PendingAsk;
use crate::message::{Message, RemoteMessage};
use crate::named::{Instance, Named, Purpose};
use crate::slot::Interruption;
use crate::watch::{Exit, Watch};
use crate::wire::{RouteError, Waits};

/// The pause after a refusal by an instance that was avoided already. The registry is about to
/// remove that instance.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A message that an instance did not take at once.
struct Stalled<M> {
    why: TellError<M>,
    /// The encoding of a large message, which waits for credit.
    waits: Option<Waits>,
}

/// A message that an instance did not take in the end.
enum Missed<M> {
    /// The name leads to another instance by now.
    Replaced(M),
    Failed(TellError<M>),
}

/// A tell that could not be sent at once.
enum Untold<M> {
    NoInstance(M),
    At(Arc<Instance>, Stalled<M>),
}

impl<M: RemoteMessage> Address<M> {
    /// Creates an address that follows a name.
    #[doc(hidden)]
    #[must_use]
    pub fn named(named: Arc<Named>) -> Self {
        Self { target: Target::Named(named) }
    }
}

impl Named {
    /// Sends a message, or begins to wait for an instance or for room.
    pub(super) fn tell<M: Message>(&self, message: M, until: Option<Instant>) -> Sending<'_, M> {
        match self.offer(message) {
            Ok(()) => Sending::Done(Ok(())),
            Err(untold) => Sending::Waits(Box::pin(self.keep_telling(untold, until))),
        }
    }

    pub(super) fn try_tell<M: Message>(&self, mut message: M) -> Result<(), TellError<M>> {
        loop {
            let (instance, why) = match self.offer(message) {
                Ok(()) => return Ok(()),
                Err(Untold::NoInstance(message)) => {
                    return Err(self.absent(message, Duration::ZERO));
                }
                Err(Untold::At(instance, stalled)) => (instance, stalled.why),
            };
            if !is_refusal(&why) || self.refused(&instance) {
                return Err(self.unless_final(why));
            }
            message = why.into_message();
        }
    }

    #[inline]
    fn offer<M: Message>(&self, message: M) -> Result<(), Untold<M>> {
        self.with_instance(Purpose::Tell, |instance| {
            let Some(instance) = instance else { return Err(Untold::NoInstance(message)) };
            offer(instance, message, None).map(drop).map_err(|it| Untold::At(instance.clone(), it))
        })
    }

    async fn keep_telling<M: Message>(
        &self,
        mut untold: Untold<M>,
        until: Option<Instant>,
    ) -> Result<(), TellError<M>> {
        // The wait for room has no limit without `until`, but the search for an instance has one.
        let mut search = None;
        let mut search = || {
            *search.get_or_insert_with(|| (Instant::now(), until.unwrap_or(after(ASK_DEADLINE))))
        };
        loop {
            let message = match untold {
                Untold::NoInstance(message) => {
                    let (since, end) = search();
                    if !self.wait_for_instance(end).await {
                        return Err(self.absent(message, end.saturating_duration_since(since)));
                    }
                    message
                }
                Untold::At(instance, stalled) => {
                    match self.wait_for_room(&instance, stalled, None, until).await {
                        Ok(_) => return Ok(()),
                        Err(Missed::Replaced(message)) => message,
                        Err(Missed::Failed(why)) => {
                            if !is_refusal(&why) || !self.may_retry(&instance, search().1).await {
                                return Err(self.unless_final(why));
                            }
                            why.into_message()
                        }
                    }
                }
            };
            let Err(again) = self.offer(message) else { return Ok(()) };
            untold = again;
        }
    }

    /// Sends a request until an instance takes it, and waits until its answer is in the cell of
    /// `ask`. `within` is the timeout of the ask.
    pub(super) async fn ask<M: Message>(
        &self,
        mut message: M,
        ask: Arc<dyn Repeatable>,
        within: Duration,
    ) -> Result<(), AskError> {
        let until = ask.deadline();
        loop {
            let Some(instance) = self.instance(Purpose::Ask) else {
                if !Box::pin(self.wait_for_instance(until)).await {
                    return Err(self.absent((), within).into());
                }
                continue;
            };
            let (begun, answers) = (Instant::now(), instance.answers());
            // Only a local mailbox needs the ask.
            let pending = instance.remote().is_none().then(|| ask.clone() as Arc<dyn PendingAsk>);
            let sent = match offer(&instance, message, pending) {
                Ok(kept) => Ok(kept),
                Err(stalled) => {
                    let pending = Some(ask.clone() as Arc<dyn PendingAsk>);
                    Box::pin(self.wait_for_room(&instance, stalled, pending, Some(until))).await
                }
            };
            let (why, mut kept) = match sent {
                Ok(kept) => {
                    let Some(why) = self.wait_for_error(&instance, &*ask, within).await else {
                        self.answered(&instance);
                        return Ok(());
                    };
                    (why, kept.filter(|_| instance.refusals_are_exact))
                }
                Err(Missed::Replaced(unsent)) => {
                    if !ask.prepare_repeat(&unsent) {
                        return Err(AskError::Overloaded);
                    }
                    message = unsent;
                    continue;
                }
                Err(Missed::Failed(why)) => {
                    let mut unsent = None;
                    let why = why.map(|message| unsent = Some(message));
                    (not_asked(why, instance.is_own::<M>(), until, within), unsent)
                }
            };
            match why {
                AskError::TimedOut(_) if instance.is_own::<M>() => {
                    return Err(AskError::AskedItself);
                }
                AskError::TimedOut(_) | AskError::NoRoom(_) if instance.answers() == answers => {
                    self.timed_out(&instance, begun.elapsed());
                }
                AskError::Dropped | AskError::AnswerUnencodable(_) => self.answered(&instance),
                AskError::Closed
                | AskError::NoSuchActor
                | AskError::Restarting
                | AskError::Unreachable(_) => {
                    let may_retry = Box::pin(self.may_retry(&instance, until)).await;
                    if let Some(again) = kept.take_if(|it| may_retry && ask.prepare_repeat(it)) {
                        message = again;
                        continue;
                    }
                }
                _ => {}
            }
            return Err(why);
        }
    }

    /// Waits for the outcome of a request that was sent, and returns its error.
    async fn wait_for_error(
        &self,
        instance: &Instance,
        ask: &dyn Repeatable,
        within: Duration,
    ) -> Option<AskError> {
        // A local actor has one timer for all its asks.
        let until = instance.remote().map(|_| ask.deadline());
        tokio::select! {
            biased;
            why = poll_fn(|cx| ask.poll_error(cx)) => why,
            () = time_out(until, self.runtime.as_ref()) => Some(AskError::TimedOut(within)),
        }
    }

    /// Waits until an actor has the name. Returns `false` at `until`, or when the system stops.
    async fn wait_for_instance(&self, until: Instant) -> bool {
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

    /// Waits until the instance takes a message, and returns as [`offer`] does. Gives up at `until`,
    /// or when the name leads to another instance.
    async fn wait_for_room<M: Message>(
        &self,
        instance: &Arc<Instance>,
        Stalled { why, waits }: Stalled<M>,
        ask: Option<Arc<dyn PendingAsk>>,
        until: Option<Instant>,
    ) -> Result<Option<M>, Missed<M>> {
        let message = match why {
            TellError::Full(message) | TellError::Restarting(message) => message,
            why => return Err(Missed::Failed(why)),
        };
        let purpose = if ask.is_some() { Purpose::Look } else { Purpose::Tell };
        let mut is_replaced = false;
        let replaced: Interruption<'_> = Box::pin(async {
            self.other_than(Some(instance), purpose).await;
            is_replaced = true;
        });
        let sent = if let Some(slot) = instance.slot() {
            slot.push_unless(message, ask, until, replaced).await.map(|()| None)
        } else {
            let remote = instance.remote().expect("an actor that has no room is local or remote");
            let why = waits.map_or(RouteError::Full, RouteError::Waits);
            remote.tell_with_credit(message, why, until, replaced).await.map(Some)
        };
        match sent {
            Err(why) if is_replaced => Err(Missed::Replaced(why.into_message())),
            sent => sent.map_err(Missed::Failed),
        }
    }

    /// Records a refusal. Returns whether there is time for another attempt before `until`.
    async fn may_retry(&self, instance: &Instance, until: Instant) -> bool {
        if self.refused(instance) {
            time_out(Some(until.min(after(RETRY_INTERVAL))), self.runtime.as_ref()).await;
        }
        Instant::now() < until
    }

    /// Returns the error for a message that has found no instance.
    fn absent<M>(&self, message: M, waited: Duration) -> TellError<M> {
        if self.system.is_stopping() {
            return TellError::Closed(message);
        }
        TellError::NoInstance { message, why: self.directory.why_none(waited) }
    }

    /// Replaces the error that an actor has ended for good, because another one can take its name.
    fn unless_final<M>(&self, why: TellError<M>) -> TellError<M> {
        let TellError::Closed(message) = why else { return why };
        let why = format!("the actor that was registered as \"{}\" has ended", self.directory);
        TellError::NoInstance { message, why }
    }

    /// Watches the instance that gets the asks, or the next one if there is none.
    pub(super) fn watch(self: &Arc<Self>) -> Watch {
        if let Some(instance) = self.instance(Purpose::Look) {
            return instance.watch();
        }
        let Some(runtime) = &self.runtime else { return Watch::ended(Exit::NoSuchActor) };
        let ((mut ended, exit), this) = (oneshot::channel(), self.clone());
        runtime.spawn(async move {
            let next = async {
                let watch = tokio::select! {
                    biased;
                    instance = this.other_than(None, Purpose::Look) => instance.watch(),
                    () = this.system.stopped() => return Exit::NoSuchActor,
                };
                watch.await
            };
            tokio::select! {
                biased;
                () = ended.closed() => {}
                exit = next => drop(ended.send(exit)),
            }
        });
        Watch::new(exit, Exit::NoSuchActor)
    }
}

/// Sends a message without waiting. Returns the message itself if only its encoding was sent.
#[inline]
fn offer<M: Message>(
    instance: &Instance,
    message: M,
    ask: Option<Arc<dyn PendingAsk>>,
) -> Result<Option<M>, Stalled<M>> {
    let why = match (instance.slot(), instance.remote()) {
        (Some(slot), _) => match slot.offer(message, ask) {
            Ok(()) => return Ok(None),
            Err(why) => why,
        },
        (None, Some(remote)) => match remote.try_send(&message) {
            Ok(()) => return Ok(Some(message)),
            Err(RouteError::Waits(waits)) => {
                return Err(Stalled { why: TellError::Full(message), waits: Some(waits) });
            }
            Err(why) => not_sent(message, why),
        },
        // The local actor takes another type that has the same name and definition.
        (None, None) => TellError::Closed(message),
    };
    Err(Stalled { why, waits: None })
}

/// Returns whether an instance will not take the message, while another one may.
fn is_refusal<M>(why: &TellError<M>) -> bool {
    matches!(why, TellError::Closed(_) | TellError::Unreachable { .. })
}
