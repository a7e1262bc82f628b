//! The handle to an actor for one kind of its messages.

use std::any::{Any, TypeId};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Address, AddressKey};
use crate::address::slot::{Delivery, ErasedSlot};
use crate::codec::Limits;
use crate::error::{AskError, TellError};
use crate::lifecycle::watch::Watch;
use crate::mailbox::envelope::Charge;
use crate::message::ask::reply::{Answer, Repeatable, Reply};
use crate::message::trace::TraceContext;
use crate::message::{Message, RemoteMessage};
use crate::wire::{self, ActorPath, Deliver, Imported, Unanswered};

/// A handle that sends messages of the type `T` to an actor whose own messages are of any type. With
/// it, the actor of a library can call back actors that it does not know.
///
/// Get it from [`Address::recipient`], or convert an `Address<T>` by `into`. It is cheap to clone, and
/// can be sent to other nodes if `T` can. Its errors do not return the message, which was converted.
///
/// ```
/// use umbel::{Address, Message, Recipient};
///
/// #[derive(Message)]
/// struct Paid(u64);
///
/// #[derive(Message)]
/// enum Order {
///     Paid(Paid),
///     Cancel,
/// }
///
/// # async fn pay(order: Address<Order>) -> Result<(), Box<dyn std::error::Error>> {
/// let notify: Recipient<Paid> = order.recipient(Order::Paid);
/// notify.tell(Paid(250)).await?;
/// # Ok(())
/// # }
/// ```
pub struct Recipient<T: Message>(Arc<dyn Receive<T>>);

impl<M: Message> Address<M> {
    /// Returns a handle that converts each message by `convert`, and sends it to this actor.
    ///
    /// It can travel to other nodes if it was made on the actor's node, and if `convert` captures
    /// nothing, as a variant of an enum does. The actor's own messages need not cross nodes.
    pub fn recipient<T: Message>(
        &self,
        convert: impl Fn(T) -> M + Send + Sync + 'static,
    ) -> Recipient<T> {
        Recipient(Arc::new(Converted { address: self.clone(), convert, message: PhantomData }))
    }
}

impl<T: Message> Recipient<T> {
    /// Sends a message, as [`Address::tell`] does.
    ///
    /// # Errors
    /// Returns a [`TellError`] if the message was not sent.
    pub async fn tell(&self, message: T) -> Result<(), TellError<()>> {
        self.0.tell(message).await
    }

    /// Sends a message if there is room for it, as [`Address::try_tell`] does.
    ///
    /// # Errors
    /// Returns a [`TellError`] if the message was not sent.
    pub fn try_tell(&self, message: T) -> Result<(), TellError<()>> {
        self.0.try_tell(message)
    }

    /// Sends a request and waits for its answer, as [`Address::ask`] does.
    ///
    /// # Errors
    /// Returns an [`AskError`] as soon as the request has failed.
    pub async fn ask<R: Send + 'static>(
        &self,
        request: impl FnOnce(Reply<R>) -> T,
    ) -> Result<R, AskError> {
        self.ask_within(self.0.ask_deadline(), request).await
    }

    /// Sends a request and waits for its answer, as [`Address::ask_within`] does.
    ///
    /// # Errors
    /// Returns an [`AskError`] as soon as the request has failed.
    pub async fn ask_within<R: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl FnOnce(Reply<R>) -> T,
    ) -> Result<R, AskError> {
        let (reply, answer) = Answer::within(deadline);
        self.0.send_request(request(reply), answer.ask()).await?;
        answer.wait(None).await
    }

    /// Watches the actor, as [`Address::watch`] does. An actor passes the watch to
    /// [`pipe_to_self`](crate::simple::Context::pipe_to_self).
    pub fn watch(&self) -> Watch {
        self.0.watch()
    }
}

/// An address with messages of any type, and the function that makes them of `T`.
trait Receive<T>: Send + Sync + 'static {
    fn tell(&self, message: T) -> BoxFuture<'_, Result<(), TellError<()>>>;
    fn try_tell(&self, message: T) -> Result<(), TellError<()>>;
    fn send_request(
        &self,
        message: T,
        ask: Arc<dyn Repeatable>,
    ) -> BoxFuture<'_, Result<(), AskError>>;
    fn ask_deadline(&self) -> Duration;
    fn watch(&self) -> Watch;
    fn key(&self) -> AddressKey;
    /// Returns the plain address, if its messages are of the type `T`.
    fn plain(&self) -> Option<&Address<T>>
    where
        T: Message;
    /// Returns the actor as links use it, and the id of this recipient.
    fn export(&self) -> Result<(Arc<dyn Deliver>, u64), &'static str>;
    fn deliver(&self, delivery: Delivery<'_>) -> Vec<Unanswered>;
}

struct Converted<M: Message, F, T> {
    address: Address<M>,
    convert: F,
    message: PhantomData<fn(T)>,
}

/// A function, or [`Same`].
trait Convert<T, M: Message>: Send + Sync + 'static {
    fn convert(&self, message: T) -> M;
}

impl<T, M: Message, F: Fn(T) -> M + Send + Sync + 'static> Convert<T, M> for F {
    fn convert(&self, message: T) -> M {
        self(message)
    }
}

/// The conversion of a plain address.
struct Same;

impl<M: Message> Convert<M, M> for Same {
    fn convert(&self, message: M) -> M {
        message
    }
}

impl<T: Message, M: Message, F: Convert<T, M>> Receive<T> for Converted<M, F, T> {
    fn tell(&self, message: T) -> BoxFuture<'_, Result<(), TellError<()>>> {
        let told = self.address.tell(self.convert.convert(message));
        Box::pin(async { told.await.map_err(|why| why.map(drop)) })
    }

    fn try_tell(&self, message: T) -> Result<(), TellError<()>> {
        self.address.try_tell(self.convert.convert(message)).map_err(|why| why.map(drop))
    }

    fn send_request(
        &self,
        message: T,
        ask: Arc<dyn Repeatable>,
    ) -> BoxFuture<'_, Result<(), AskError>> {
        Box::pin(self.address.send_request(self.convert.convert(message), ask))
    }

    fn ask_deadline(&self) -> Duration {
        self.address.ask_deadline()
    }

    fn watch(&self) -> Watch {
        self.address.watch()
    }

    fn key(&self) -> AddressKey {
        self.address.key()
    }

    fn plain(&self) -> Option<&Address<T>> {
        let plain = (self as &dyn Any).downcast_ref::<Converted<T, Same, T>>()?;
        Some(&plain.address)
    }

    fn export(&self) -> Result<(Arc<dyn Deliver>, u64), &'static str> {
        let slot =
            self.address.slot().ok_or("a recipient can travel only from its actor's node")?;
        // Each value of such a function would stay exported until the actor ends.
        if size_of::<F>() > 0 {
            return Err("a recipient can travel only if its function captures nothing");
        }
        slot.pin();
        Ok((slot.clone(), slot.head.recipient_id(TypeId::of::<(F, T)>())))
    }

    fn deliver(&self, delivery: Delivery<'_>) -> Vec<Unanswered> {
        let slot = self.address.slot().expect("only the recipient of a local actor is exported");
        slot.deliver_as(delivery, |message| self.convert.convert(message))
    }
}

/// A recipient, as links use it.
struct Exported<T: Message> {
    id: u64,
    actor: Arc<dyn Deliver>,
    recipient: Recipient<T>,
}

impl<T: Message> Deliver for Exported<T> {
    fn id(&self) -> u64 {
        self.id
    }

    fn schema(&self) -> (&'static str, u32) {
        (T::NAME, T::FINGERPRINT)
    }

    fn deliver(
        &self,
        batch: &[&[u8]],
        schema: u32,
        limits: Limits,
        charge: Charge,
        trace: Option<TraceContext>,
    ) -> Vec<Unanswered> {
        self.recipient.0.deliver(Delivery { batch, schema, limits, charge, trace })
    }

    fn watch(&self) -> Watch {
        self.actor.watch()
    }

    fn is_frozen(&self) -> bool {
        self.actor.is_frozen()
    }

    fn gets_on(self: Arc<Self>) -> BoxFuture<'static, ()> {
        self.actor.clone().gets_on()
    }

    fn depth(&self) -> u64 {
        self.actor.depth()
    }

    fn kill(&self) -> bool {
        self.actor.kill()
    }

    fn on_gone(&self, then: Box<dyn FnOnce() + Send>) {
        self.actor.on_gone(then);
    }

    fn erased_slot(self: Arc<Self>) -> Option<ErasedSlot> {
        self.actor.clone().erased_slot()
    }

    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}

impl<T: RemoteMessage> Serialize for Recipient<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(address) = self.0.plain() {
            return Serialize::serialize(address, serializer);
        }
        let (actor, id) = self.0.export().map_err(S::Error::custom)?;
        let exported = Arc::new(Exported { id, actor, recipient: self.clone() });
        let path = wire::with(|wire| wire.export(exported)).ok_or_else(|| {
            S::Error::custom("a recipient can travel only in a message to an actor")
        })?;
        <ActorPath as Serialize>::serialize(&path, serializer)
    }
}

impl<'de, T: RemoteMessage> Deserialize<'de> for Recipient<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let path = <ActorPath as Deserialize>::deserialize(deserializer)?;
        if let Some(Ok(Imported::Here(actor))) = wire::with(|wire| wire.import(&path))
            && let Ok(exported) = actor.as_any().downcast::<Exported<T>>()
        {
            return Ok(exported.recipient.clone());
        }
        Address::at(path).map(Self::from).map_err(D::Error::custom)
    }
}

impl<T: Message> From<Address<T>> for Recipient<T> {
    fn from(address: Address<T>) -> Self {
        Self(Arc::new(Converted { address, convert: Same, message: PhantomData }))
    }
}

impl<T: Message> Clone for Recipient<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Recipients are equal if they lead to the same actor. On another node, they must also have been
/// made with the same function.
impl<T: Message> PartialEq for Recipient<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl<T: Message> Eq for Recipient<T> {}

impl<T: Message> Hash for Recipient<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.0.key() {
            AddressKey::Local(id, _) => id.hash(state),
            AddressKey::Remote(path) => path.hash(state),
            AddressKey::Owned(name, _) | AddressKey::Named(name) => name.hash(state),
        }
    }
}

impl<T: Message> fmt::Debug for Recipient<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recipient<{}>", T::NAME)
    }
}
