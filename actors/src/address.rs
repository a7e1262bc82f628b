//! The handle to an actor.

mod ask;
mod ending;
mod endpoint;
mod local;
mod named;
mod owned;
mod recipient;
mod sending;
pub(crate) mod slot;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::runtime::Handle;

pub use self::ask::MakeRequest;
pub(crate) use self::ask::{Ask, Compose};
pub(crate) use self::endpoint::Endpoint;
use self::endpoint::{EndpointRef, RemoteActor};
use self::local::LocalActor;
pub use self::local::WeakAddress;
pub use self::recipient::Recipient;
use self::sending::{Destination, Mode, Sending};
use self::slot::{Slot, with_message};
use crate::error::{AskError, TellError};
use crate::lifecycle::hooks;
use crate::mailbox::coop_budget::tell_takes_budget;
use crate::message::ask::reply::Reply;
use crate::message::{Message, RemoteMessage};
use crate::runtime::clock::after;
use crate::wire::named::Named;
use crate::wire::owned::Locator;
use crate::wire::{self, ActorPath, Deliver, Imported, Route};

/// The default deadline of an ask: 5 s, OTP's default for `gen_server:call`.
///
/// An ask to an owned actor or an entity has longer if it begins while no holder can be reached. It then
/// has the lease of the caller's node plus 6 s, which is enough for a failover.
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
    Local(LocalActor<M>),
    Remote(Arc<RemoteActor>),
    Owned(Arc<Locator>),
    Named(Arc<Named>),
}

/// The identity of an actor with messages of any type.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AddressKey {
    /// The id, and the place in memory, because an actor of another system may have the same id.
    Local(u64, usize),
    Remote(ActorPath),
    Owned(Arc<str>, u64),
    Named(Arc<str>),
}

/// The rest of a tell whose first attempt has failed. It is boxed, so that the future of a tell stays small.
type Waiting<'a, M> = BoxFuture<'a, Result<(), TellError<M>>>;

impl<M: Message> Address<M> {
    /// Sends a message. Waits while the mailbox is full, the receiving node grants no credit, or
    /// the actor is between two incarnations. If the wait is cancelled, the message is dropped and
    /// not sent.
    ///
    /// A hook does not wait for an actor that waits for it:
    /// - If the receiver is the hook's own actor, or waits for room in that actor's mailbox, directly
    ///   or through others, a full mailbox gives [`TellError::Full`]. This applies to the hook itself
    ///   and not to a task that it spawns. A cycle through an entity or another node lasts 10 s before that.
    /// - A start hook does not wait for an actor that has no incarnation. Its message is kept. The
    ///   same applies to a hook in whose mailbox a supervised actor's start hook waits for room.
    /// - An actor that is stopping, or that its supervisor, its parent or the system has asked to
    ///   stop, gets [`TellError::Restarting`] instead of waiting for a restart.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message.
    pub async fn tell(&self, message: M) -> Result<(), TellError<M>> {
        // Take part in tokio's cooperative scheduling, as `mpsc::Sender::send` does. A task that
        // sends in a loop would otherwise starve a receiver on the same worker thread.
        if tell_takes_budget() {
            tokio::task::coop::consume_budget().await;
        }
        #[cfg(feature = "simulation")]
        std::future::poll_fn(crate::testing::simulation::poll_yield).await;
        let Some(waiting) = self.begin_tell(message, None) else { return Ok(()) };
        waiting.await
    }

    /// Sends a message as [`Address::tell`] does, but waits for at most `deadline`.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message: [`Full`](TellError::Full) or
    /// [`Restarting`](TellError::Restarting) if the deadline has passed.
    pub async fn tell_within(&self, deadline: Duration, message: M) -> Result<(), TellError<M>> {
        self.tell_limited(Some(deadline), message).await
    }

    /// Sends a message as [`Address::tell`] does, or as [`Address::tell_within`] if there is a deadline.
    pub(crate) async fn tell_limited(
        &self,
        deadline: Option<Duration>,
        message: M,
    ) -> Result<(), TellError<M>> {
        if deadline.is_some() || tell_takes_budget() {
            tokio::task::coop::consume_budget().await;
        }
        #[cfg(feature = "simulation")]
        std::future::poll_fn(crate::testing::simulation::poll_yield).await;
        let Some(waiting) = self.begin_tell(message, deadline) else { return Ok(()) };
        waiting.await
    }

    /// Returns `None` if the message was sent at once.
    #[inline]
    fn begin_tell(&self, mut message: M, deadline: Option<Duration>) -> Option<Waiting<'_, M>> {
        if let Target::Local(slot) = &self.target
            && !hooks::is_fenced()
        {
            let Err(why) = slot.offer(message, None) else { return None };
            message = why.into_message();
        }
        self.begin_sending(Some(message), deadline)
    }

    fn begin_sending(
        &self,
        mut message: Option<M>,
        deadline: Option<Duration>,
    ) -> Option<Waiting<'_, M>> {
        let mode = deadline.map(after).map_or(Mode::Tell, Mode::TellUntil);
        let mut sending = Sending::new(self.destination(), mode);
        let stall = sending.offer(&mut message).err()?;
        Some(Box::pin(async move {
            let sent = sending.finish(&mut message, stall).await;
            with_message(sent, &mut message)
        }))
    }

    /// Sends a message if there is room for it. Never waits.
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message.
    pub fn try_tell(&self, message: M) -> Result<(), TellError<M>> {
        if let Target::Local(slot) = &self.target
            && !hooks::is_fenced()
        {
            return slot.offer(message, None);
        }
        let mut message = Some(message);
        with_message(self.destination().try_tell(&mut message), &mut message)
    }

    /// Sends a message that the actor handles before all waiting ones, such as a request to cancel.
    /// Never waits. Urgent messages keep their order, and have a capacity of their own, which equals
    /// that of the mailbox.
    ///
    /// For an actor of ractor's trait or of another node, this is [`Address::try_tell`].
    ///
    /// # Errors
    /// Returns a [`TellError`] that contains the message.
    pub fn try_tell_urgent(&self, message: M) -> Result<(), TellError<M>> {
        match self.slot() {
            Some(slot) if !hooks::is_fenced() => slot.offer_urgent(message),
            _ => self.try_tell(message),
        }
    }

    /// Sends a request and waits for its answer, until the [default deadline](ASK_DEADLINE).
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
        request: impl MakeRequest<T, M>,
    ) -> impl Future<Output = Result<T, AskError>> {
        Ask::new(self, self.ask_deadline(), request)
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
        request: impl MakeRequest<T, M>,
    ) -> impl Future<Output = Result<T, AskError>> {
        Ask::new(self, deadline, request)
    }

    /// Asks as [`Address::ask`] does, and blocks the thread meanwhile. For code that is not `async`.
    ///
    /// # Errors
    /// Returns an [`AskError`], which is [`Restarting`](AskError::Restarting) if the actor was never
    /// started.
    ///
    /// # Panics
    /// Panics in a task of tokio, as tokio's own blocking methods do. Use `spawn_blocking` there.
    pub fn blocking_ask<T: Send + 'static>(
        &self,
        request: impl FnOnce(Reply<T>) -> M,
    ) -> Result<T, AskError> {
        match self.runtime() {
            Some(runtime) => runtime.block_on(self.ask(request)),
            None if self.is_gone() => Err(AskError::Closed),
            None => Err(AskError::Restarting),
        }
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
            Target::Remote(_) | Target::Owned(_) | Target::Named(_) => None,
        }
    }

    /// Returns the node of the actor, or `None` for an actor of this system. Also returns `None`
    /// for an actor that the cluster owns and for an address that follows a name: their node changes.
    #[must_use]
    pub fn node(&self) -> Option<&str> {
        match &self.target {
            Target::Local(_) | Target::Owned(_) | Target::Named(_) => None,
            Target::Remote(remote) => Some(&remote.path.node),
        }
    }

    /// Returns the runtime whose timer a thread without one uses.
    pub(crate) fn runtime(&self) -> Option<&Handle> {
        self.destination().runtime()
    }

    #[inline]
    fn destination(&self) -> Destination<'_> {
        match &self.target {
            Target::Local(slot) => Destination::Fixed(EndpointRef::Local(&***slot)),
            Target::Remote(remote) => Destination::Fixed(EndpointRef::Remote(remote)),
            Target::Owned(owned) => Destination::Owned(owned),
            Target::Named(named) => Destination::Named(named),
        }
    }

    pub(crate) fn key(&self) -> AddressKey {
        match &self.target {
            Target::Local(slot) => AddressKey::Local(slot.head.id, Arc::as_ptr(slot).addr()),
            Target::Remote(remote) => AddressKey::Remote(remote.path.clone()),
            Target::Owned(owned) => AddressKey::Owned(owned.name.clone(), owned.instance),
            Target::Named(named) => AddressKey::Named(named.name.clone()),
        }
    }
}

impl<M: RemoteMessage> Address<M> {
    /// Creates the address of an actor of another node. For cluster crates. Users get addresses
    /// from a registry or in messages.
    #[must_use]
    pub fn remote(path: ActorPath, route: Arc<dyn Route>) -> Self {
        Self { target: Target::Remote(Arc::new(RemoteActor::new(path, route))) }
    }

    /// Returns the interface through which links deliver to a local actor, or `None` for a remote
    /// address.
    #[must_use]
    pub fn deliver(&self) -> Option<Arc<dyn Deliver>> {
        let slot = self.slot()?;
        slot.pin();
        Some(slot.clone())
    }

    /// Creates the address for an imported path. Returns `None` if the actor takes messages of
    /// another type.
    #[must_use]
    pub fn imported(path: ActorPath, imported: Imported) -> Option<Self> {
        match imported {
            Imported::Here(actor) => {
                let slot = actor.as_any().downcast::<Slot<M>>().ok()?;
                Some(Self::local(slot))
            }
            Imported::Gone => Some(Self::local(Slot::gone())),
            Imported::There(route) => Some(match route.named(M::NAME, M::FINGERPRINT) {
                Some(named) => Self::named(named),
                None => Self::remote(path, route),
            }),
        }
    }

    /// Creates the address for a path in a message that is being decoded.
    fn at(path: ActorPath) -> Result<Self, String> {
        if let Some(owned) = wire::with(|wire| wire.locate(&path)).flatten() {
            return Ok(Self::owned(owned));
        }
        let imported = wire::with(|wire| wire.import(&path))
            .ok_or("an address can travel only in a message to an actor")?
            .map_err(|why| why.to_string())?;
        Self::imported(path, imported)
            .ok_or("the address is of an actor with other messages".into())
    }
}

impl<M: Message> Clone for Address<M> {
    fn clone(&self) -> Self {
        let target = match &self.target {
            Target::Local(slot) => return Self::local(Arc::clone(slot)),
            Target::Remote(remote) => Target::Remote(remote.clone()),
            Target::Owned(owned) => Target::Owned(owned.clone()),
            Target::Named(named) => Target::Named(named.clone()),
        };
        Self { target }
    }
}

impl<M: Message> PartialEq for Address<M> {
    fn eq(&self, other: &Self) -> bool {
        match (&self.target, &other.target) {
            (Target::Local(a), Target::Local(b)) => Arc::ptr_eq(a, b),
            (Target::Remote(a), Target::Remote(b)) => a.path == b.path,
            (Target::Owned(a), Target::Owned(b)) => a.name == b.name && a.instance == b.instance,
            (Target::Named(a), Target::Named(b)) => a.name == b.name,
            _ => false,
        }
    }
}

impl<M: Message> Eq for Address<M> {}

impl<M: Message> Hash for Address<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match &self.target {
            Target::Local(slot) => slot.head.id.hash(state),
            Target::Remote(remote) => remote.path.hash(state),
            Target::Owned(owned) => owned.name.hash(state),
            Target::Named(named) => named.name.hash(state),
        }
    }
}

impl<M: Message> fmt::Display for Address<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.target {
            Target::Local(slot) => slot.head.fmt(f),
            Target::Remote(remote) => remote.path.fmt(f),
            Target::Owned(owned) => owned.name.fmt(f),
            Target::Named(named) => named.directory.fmt(f),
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
            Target::Named(named) => named.path(),
            Target::Local(slot) => {
                slot.pin();
                wire::with(|wire| wire.export(Arc::<Slot<M>>::clone(slot))).ok_or_else(|| {
                    S::Error::custom("an address can travel only in a message to an actor")
                })?
            }
        };
        <ActorPath as Serialize>::serialize(&path, serializer)
    }
}

impl<'de, M: RemoteMessage> Deserialize<'de> for Address<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::at(<ActorPath as Deserialize>::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
