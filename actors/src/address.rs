//! The handle to an actor.

mod ask;
mod owned;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::runtime::Handle;

use self::ask::Ask;
use self::owned::Turn;
use crate::ask::reply::Reply;
use crate::error::{AskError, TellError};
use crate::hooks;
use crate::mailbox::coop_budget::tell_takes_budget;
use crate::mailbox::envelope::Refused;
use crate::mailbox::outgoing::{Outgoing, Tell};
use crate::message::{Message, RemoteMessage};
use crate::owned::{Location, Whereabouts};
use crate::slot::{Offer, Slot};
use crate::watch::Watch;
use crate::wire::{self, ActorPath, Deliver, Imported, Route, RouteError};

/// The default deadline of an ask: 5 s, OTP's default for `gen_server:call`.
pub const ASK_DEADLINE: Duration = Duration::from_secs(5);

/// The handle to an actor. It is cheap to clone and stays valid when the actor restarts. It works
/// in the same way for actors of this node and of other nodes, and can be sent in a message.
///
/// The messages of one sender to one receiver arrive in order, each at most once, as long as
/// neither the actor restarts nor the link is lost.
pub struct Address<M: Message> {
    target: Target<M>,
}

enum Target<M: Message> {
    Local(Arc<Slot<M>>),
    Remote(Arc<RemoteActor>),
    Owned(Arc<Whereabouts>),
}

struct RemoteActor {
    path: ActorPath,
    route: Arc<dyn Route>,
    /// The runtime on which the address was created. An ask from a thread without a runtime uses
    /// its timer.
    runtime: Option<Handle>,
}

impl<M: Message> Address<M> {
    pub(crate) fn local(slot: Arc<Slot<M>>) -> Self {
        Self { target: Target::Local(slot) }
    }

    fn routed(path: ActorPath, route: Arc<dyn Route>) -> Self {
        let runtime = Handle::try_current().ok();
        Self { target: Target::Remote(Arc::new(RemoteActor { path, route, runtime })) }
    }

    /// Creates an address as [`Address::imported`] does. `M` must be a remote message.
    pub(crate) fn of(path: ActorPath, imported: Imported) -> Option<Self> {
        match imported {
            Imported::Here(actor) => {
                let slot = actor.as_any().downcast::<Slot<M>>().ok()?;
                Some(Self::local(slot))
            }
            Imported::Gone => Some(Self::local(Slot::gone())),
            Imported::There(route) => Some(Self::routed(path, route)),
        }
    }

    /// Sends a message. Waits while the mailbox is full, the receiving node grants no credit, or
    /// the actor is between two incarnations. If the wait is cancelled, the message is dropped and
    /// not sent.
    ///
    /// An actor that sends to itself in one of its own hooks (`pre_start`, `handle` and so on)
    /// never waits, because its mailbox gets no room before that hook returns. If the mailbox is
    /// full, it gets [`TellError::Full`] at once. This applies to the hook itself and not to a task
    /// that it spawns: do not wait in a hook for a task that sends to the same actor.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message.
    pub async fn tell(&self, message: M) -> Result<(), TellError<M>> {
        // Take part in tokio's cooperative scheduling, as `mpsc::Sender::send` does. A task that
        // sends in a loop would otherwise starve a receiver on the same worker thread.
        if tell_takes_budget() {
            tokio::task::coop::consume_budget().await;
        }
        if hooks::is_fenced() {
            return Err(TellError::Fenced(message));
        }
        match &self.target {
            Target::Local(slot) => {
                let mut message = Outgoing::new(message);
                match slot.offer(&mut message, &Tell) {
                    Offer::Accepted => Ok(()),
                    Offer::Gone => Err(TellError::Closed(message.back())),
                    Offer::Full if slot.is_in_own_hook() => Err(TellError::Full(message.back())),
                    Offer::Restarting if slot.is_in_own_hook() => {
                        Err(TellError::Restarting(message.back()))
                    }
                    Offer::Full | Offer::Restarting => match slot.push(&mut message, &Tell).await {
                        Ok(()) => Ok(()),
                        Err(Refused) => Err(TellError::Closed(message.back())),
                    },
                }
            }
            Target::Remote(remote) => remote.tell(message).await,
            // Boxed, so that the futures of other tells stay small.
            Target::Owned(owned) => Box::pin(owned.send(message, &Tell, Turn::Tell)).await,
        }
    }

    /// Sends a message if there is room for it. Never waits.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message.
    pub fn try_tell(&self, message: M) -> Result<(), TellError<M>> {
        if hooks::is_fenced() {
            return Err(TellError::Fenced(message));
        }
        match &self.target {
            Target::Local(slot) => {
                let mut message = Outgoing::new(message);
                match slot.offer(&mut message, &Tell) {
                    Offer::Accepted => Ok(()),
                    Offer::Gone => Err(TellError::Closed(message.back())),
                    Offer::Full => Err(TellError::Full(message.back())),
                    Offer::Restarting => Err(TellError::Restarting(message.back())),
                }
            }
            Target::Remote(remote) => remote.try_tell(message),
            Target::Owned(owned) => owned.try_tell(message),
        }
    }

    /// Sends a request and waits for its answer, for at most [`ASK_DEADLINE`].
    ///
    /// # Errors
    /// Returns an [`AskError`] as soon as the request has failed, not only at the deadline.
    ///
    /// # Panics
    /// Panics in the same cases as [`Address::ask_within`].
    ///
    /// ```
    /// # use umbel::{Address, AskError, Message, Reply};
    /// # #[derive(Message)]
    /// # enum Counter { Total(Reply<u64>) }
    /// # async fn total(counter: Address<Counter>) -> Result<u64, AskError> {
    /// let total = counter.ask(Counter::Total).await?;
    /// # Ok(total)
    /// # }
    /// ```
    pub fn ask<T: Send + 'static>(
        &self,
        request: impl FnOnce(Reply<T>) -> M,
    ) -> impl Future<Output = Result<T, AskError>> {
        Ask::new(self, ASK_DEADLINE, request)
    }

    /// Sends a request and waits for its answer, for at most `deadline`. This includes the time
    /// that it waits for room.
    ///
    /// If the caller stops waiting before the actor takes the request, because the deadline has
    /// passed or the call was cancelled, the request is not handled. The actor, on this or another
    /// node, drops it and counts it in `umbel_questions_skipped_total`. gRPC servers do the same,
    /// OTP's `gen_server` does not. An actor that is already handling the request can check
    /// [`Reply::is_cancelled`] and [`Reply::deadline`].
    ///
    /// A message can carry several replies:
    /// - A message from another node is dropped when none of its callers waits any more. This
    ///   includes replies that were passed on.
    /// - In a message from the same node, only the reply that this ask created counts. If it is no
    ///   longer needed, the message is dropped, and the callers of the other replies get
    ///   [`AskError::TimedOut`].
    /// - A message that was sent with [`tell`](Self::tell) on the same node is never dropped in
    ///   this way.
    ///
    /// An actor that asks itself in one of its own hooks gets [`AskError::AskedItself`], because it
    /// could take the request only after that hook.
    ///
    /// # Errors
    /// Returns an [`AskError`] as soon as the request has failed, not only at the deadline.
    ///
    /// # Panics
    /// Panics on a thread without a tokio runtime in two cases: if the actor was never started, or
    /// if it is on another node and the address was created on such a thread, too. In all other
    /// cases, the timer of the actor's runtime is used, or that of the runtime on which the address
    /// was created.
    pub fn ask_within<T: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl FnOnce(Reply<T>) -> M,
    ) -> impl Future<Output = Result<T, AskError>> {
        Ask::new(self, deadline, request)
    }

    /// Watches the current incarnation of the actor. The returned future resolves with the reason
    /// when it has ended.
    pub fn watch(&self) -> Watch {
        match &self.target {
            Target::Local(slot) => slot.watch(),
            Target::Remote(remote) => remote.route.watch(&remote.path),
            Target::Owned(owned) => owned.watch::<M>(),
        }
    }

    /// Stops the current incarnation of the actor after the current message. A supervisor restarts
    /// it if it is a permanent child.
    ///
    /// Returns `false` if there is no incarnation on this node: the actor has ended, or it is on
    /// another node. Send a message to ask an actor of another node to stop.
    pub fn stop(&self) -> bool {
        let Target::Local(slot) = &self.target else { return false };
        let Some(incarnation) = slot.incarnation() else { return false };
        incarnation.stop();
        true
    }

    /// Returns whether the actor is known to have ended for good. Always `false` for a remote
    /// address.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        match &self.target {
            Target::Local(slot) => slot.is_gone(),
            Target::Remote(_) => false,
            Target::Owned(owned) => matches!(owned.get(), Location::Gone),
        }
    }

    /// Returns whether the actor takes no messages now but may be started again: its current
    /// incarnation has failed or is stopping, it is waiting for its restart, or it was not started
    /// yet. In this state [`Address::tell`] waits, and [`Address::try_tell`] returns
    /// [`TellError::Restarting`].
    ///
    /// Always `false` for a remote address: a node's registry does not return an actor that is
    /// restarting.
    #[must_use]
    pub fn is_restarting(&self) -> bool {
        matches!(&self.target, Target::Local(slot) if slot.is_restarting())
    }

    /// Returns the number of messages in the mailbox, or `None` for a remote address.
    ///
    /// While the actor [restarts](Address::is_restarting) and no messages are kept for its next
    /// incarnation, returns the capacity of the mailbox. So an actor that restarts does not look
    /// idle when depths are compared. The depth of an actor that [is gone](Address::is_gone) is 0.
    #[must_use]
    pub fn depth(&self) -> Option<u64> {
        match &self.target {
            Target::Local(slot) => Some(slot.depth_as_load()),
            Target::Remote(_) | Target::Owned(_) => None,
        }
    }

    /// Returns the node of the actor, or `None` for an actor of this system. Also returns `None`
    /// for an actor that the cluster owns, whose node changes.
    #[must_use]
    pub fn node(&self) -> Option<&str> {
        match &self.target {
            Target::Local(_) | Target::Owned(_) => None,
            Target::Remote(remote) => Some(&remote.path.node),
        }
    }

    /// Waits until the actor has ended for good. Never returns for a remote address.
    pub(crate) async fn until_gone(&self) {
        match &self.target {
            Target::Local(slot) => slot.until_gone().await,
            Target::Remote(_) => std::future::pending().await,
            Target::Owned(owned) => {
                let _ =
                    owned.location.subscribe().wait_for(|it| matches!(it, Location::Gone)).await;
            }
        }
    }
}

impl<M: RemoteMessage> Address<M> {
    /// Creates the address of an actor of another node. For cluster crates. Users get addresses
    /// from a registry or in messages.
    #[must_use]
    pub fn remote(path: ActorPath, route: Arc<dyn Route>) -> Self {
        Self::routed(path, route)
    }

    /// Returns the interface through which links deliver to a local actor, or `None` for a remote
    /// address.
    #[must_use]
    pub fn deliver(&self) -> Option<Arc<dyn Deliver>> {
        match &self.target {
            Target::Local(slot) => Some(slot.clone()),
            Target::Remote(_) | Target::Owned(_) => None,
        }
    }

    /// Creates the address for an imported path. Returns `None` if the actor takes messages of
    /// another type.
    #[must_use]
    pub fn imported(path: ActorPath, imported: Imported) -> Option<Self> {
        Self::of(path, imported)
    }
}

impl RemoteActor {
    fn try_tell<M: Message>(&self, message: M) -> Result<(), TellError<M>> {
        self.try_send(&message).map_err(|why| not_sent(message, why))
    }

    fn try_send<M: Message>(&self, message: &M) -> Result<(), RouteError> {
        let codec = M::CODEC.expect("only remote messages have remote addresses");
        let mut encode: wire::Encode<'_> = &mut |buffer, max| (codec.encode)(message, buffer, max);
        self.route.try_send(&self.path, M::FINGERPRINT, &mut encode)
    }

    async fn tell<M: Message>(&self, message: M) -> Result<(), TellError<M>> {
        loop {
            let sent = match self.try_send(&message) {
                Err(RouteError::Full) => {
                    self.route.room(&self.path).await;
                    continue;
                }
                Err(RouteError::Waits(waits)) => waits.await,
                sent => sent,
            };
            return sent.map_err(|why| not_sent(message, why));
        }
    }
}

fn not_sent<M>(message: M, why: RouteError) -> TellError<M> {
    match why {
        RouteError::Full | RouteError::Waits(_) => TellError::Full(message),
        RouteError::Unreachable(node) => TellError::Unreachable { message, node },
        RouteError::Encode(why) => TellError::Unencodable { message, why },
        RouteError::TooManyAsks { max } => TellError::TooManyAsks { message, max },
    }
}

impl<M: Message> Clone for Address<M> {
    fn clone(&self) -> Self {
        let target = match &self.target {
            Target::Local(slot) => Target::Local(slot.clone()),
            Target::Remote(remote) => Target::Remote(remote.clone()),
            Target::Owned(owned) => Target::Owned(owned.clone()),
        };
        Self { target }
    }
}

impl<M: Message> PartialEq for Address<M> {
    fn eq(&self, other: &Self) -> bool {
        match (&self.target, &other.target) {
            (Target::Local(a), Target::Local(b)) => Arc::ptr_eq(a, b),
            (Target::Remote(a), Target::Remote(b)) => a.path == b.path,
            (Target::Owned(a), Target::Owned(b)) => a.name == b.name,
            _ => false,
        }
    }
}

impl<M: Message> Eq for Address<M> {}

impl<M: Message> Hash for Address<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match &self.target {
            Target::Local(slot) => slot.id.hash(state),
            Target::Remote(remote) => remote.path.hash(state),
            Target::Owned(owned) => owned.name.hash(state),
        }
    }
}

impl<M: Message> fmt::Display for Address<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.target {
            Target::Local(slot) => write!(f, "{}/{}", slot.label, slot.id),
            Target::Remote(remote) => remote.path.fmt(f),
            Target::Owned(owned) => owned.name.fmt(f),
        }
    }
}

impl<M: Message> fmt::Debug for Address<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Address<{}>({self})", M::NAME)
    }
}

impl<M: RemoteMessage> Serialize for Address<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let path = match &self.target {
            Target::Remote(remote) => remote.path.clone(),
            Target::Owned(owned) => owned.path(),
            Target::Local(slot) => {
                wire::with(|wire| wire.export(slot.clone())).ok_or_else(|| {
                    S::Error::custom("an address can travel only in a message to an actor")
                })?
            }
        };
        <ActorPath as Serialize>::serialize(&path, serializer)
    }
}

impl<'de, M: RemoteMessage> Deserialize<'de> for Address<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let path = <ActorPath as Deserialize>::deserialize(deserializer)?;
        if let Some(owned) = wire::with(|wire| wire.locate(&path)).flatten() {
            return Ok(Self::owned(owned));
        }
        let imported = wire::with(|wire| wire.import(&path))
            .ok_or_else(|| D::Error::custom("an address can travel only in a message to an actor"))?
            .map_err(D::Error::custom)?;
        Self::imported(path, imported)
            .ok_or_else(|| D::Error::custom("the address is of an actor with other messages"))
    }
}
