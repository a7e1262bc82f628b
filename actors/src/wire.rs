//! The interface between actors and the links of a cluster. `umbel-cluster` implements it, so that
//! addresses and replies work across nodes.
//!
//! Programs that run on one machine do not need this module.

pub(crate) mod avoidance;
pub(crate) mod deadlock;
mod link;
pub(crate) mod named;
mod nowhere;
pub(crate) mod owned;
pub(crate) mod rendezvous;

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::time::Instant;
use umbel_derive::DebugAsDisplay;

#[doc(hidden)]
pub use self::link::Link;
use self::named::Named;
pub(crate) use self::nowhere::Nowhere;
use self::owned::Locator;
use crate::address::slot::ErasedSlot;
use crate::codec::{EncodeError, Limits, pass};
pub use crate::error::Unanswered;
pub use crate::lifecycle::current::{current_trace, published};
use crate::lifecycle::watch::Watch;
pub use crate::mailbox::envelope::{Charge, Credit};
use crate::message::trace::TraceContext;

/// The credit that a message from another node occupies in a mailbox, in addition to the bytes of
/// its frame. It is part of the protocol: both ends count it.
///
/// The real overhead in memory is lower, some 256 bytes for ractor's envelope and the boxes in it.
/// The higher value keeps mailboxes short. With 256 bytes, a credit of 4 MiB would allow 140,000
/// messages of 16 bytes, which wait 100 ms in the mailbox of a busy actor instead of 1 to 3 ms. The
/// throughput would be lower, too, because the waiting messages no longer fit into the cache.
pub const MESSAGE_COSTS_BYTES: u64 = 1280;

/// A function that appends one encoded value to the buffer. Its second argument is the maximum
/// number of bytes that it may use.
pub type Encode<'a> = &'a mut dyn FnMut(&mut Vec<u8>, usize) -> Result<(), EncodeError>;

/// The location of an actor: the node, its incarnation, and the actor's id in it.
///
/// The id is valid only in that incarnation of the node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ActorPath {
    /// The name of the node.
    pub node: Arc<str>,
    /// The incarnation of the node.
    pub incarnation: u64,
    /// The id of the actor in that incarnation.
    pub actor: u64,
}

impl fmt::Display for ActorPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}/{}", self.node, self.incarnation, self.actor)
    }
}

/// The link for which a message is being encoded, or from which it is being decoded.
pub trait Wire: Send + Sync {
    /// Makes a local actor reachable for other nodes, and returns its path.
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath;

    /// Resolves the path of an actor.
    ///
    /// # Errors
    /// Returns an error if no node can have this name.
    fn import(&self, path: &ActorPath) -> Result<Imported, WireError>;

    /// Resolves the path of an actor that the cluster owns. Returns `None` for all other paths.
    #[doc(hidden)]
    fn locate(&self, _path: &ActorPath) -> Option<Arc<Locator>> {
        None
    }

    /// Returns the part of the node that runs owned actors, if it has one.
    #[doc(hidden)]
    fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        None
    }

    /// Returns the link, if the message has one receiver on a node.
    #[doc(hidden)]
    fn link(&self) -> Option<Link> {
        None
    }

    /// Registers an ask in the message, and returns its correlation id.
    ///
    /// # Errors
    /// Returns [`WireError::TooManyAsks`] if the link's limit on waiting asks is reached.
    fn expect_answer(&self, pending: Arc<dyn Pending>) -> Result<u64, WireError>;

    /// Returns the way back for the answer to a request in this message.
    ///
    /// # Errors
    /// Returns [`WireError::UnknownCorrelation`] if the id is not in the header of the message.
    fn answers(&self, correlation: u64) -> Result<Arc<dyn Answers>, WireError>;
}

/// The actor that a path refers to.
#[derive(Clone)]
pub enum Imported {
    /// An actor of this node.
    Here(Arc<dyn Deliver>),
    /// An actor of this node that has ended.
    Gone,
    /// An actor of another node.
    There(Arc<dyn Route>),
}

impl fmt::Debug for Imported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Here(_) => "Here",
            Self::Gone => "Gone",
            Self::There(_) => "There",
        })
    }
}

/// The reason why an address or a reply could not be written to a frame or read from it.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WireError {
    /// Too many asks are waiting for an answer over this link.
    #[error("{max} asks are already waiting for an answer on this link")]
    TooManyAsks {
        /// The maximum number of asks that may wait on a link.
        max: usize,
    },
    /// The header of the frame does not contain the correlation id that is in its body.
    #[error("correlation id {0} is not in the frame's header")]
    UnknownCorrelation(u64),
    /// A published message has many receivers, so none of them could be the one that answers.
    #[error("a published message cannot contain a reply")]
    Published,
    /// No node can have the name in the path.
    #[error("the address has an invalid node name: {0}")]
    BadNode(String),
}

/// The connection to the actors of one other node.
pub trait Route: Send + Sync + 'static {
    /// Encodes one message and queues it for sending. Never waits.
    ///
    /// # Errors
    /// Returns a [`RouteError`] if the message was not queued.
    fn try_send(&self, to: &ActorPath, schema: u32, encode: Encode<'_>) -> Result<(), RouteError>;

    /// Waits until another attempt may succeed after [`RouteError::Full`]. The task that retries
    /// polls it.
    fn room(&self, to: &ActorPath) -> BoxFuture<'_, ()>;

    /// Watches an actor of that node.
    fn watch(&self, to: &ActorPath) -> Watch;

    /// Returns the system of this node.
    #[doc(hidden)]
    fn system(&self) -> Option<&crate::System> {
        None
    }

    /// Returns whether a link to the node is up.
    #[doc(hidden)]
    fn is_linked(&self) -> bool {
        true
    }

    /// Returns the target for messages of this type, if the route leads to a name and not to a node.
    #[doc(hidden)]
    fn named(&self, _message: &str, _fingerprint: u32) -> Option<Arc<Named>> {
        None
    }
}

/// The reason why a message was not queued for sending.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum RouteError {
    /// The credit that the receiver granted is used up.
    #[error("the receiving node has not yet processed earlier messages")]
    Full,
    /// The message is large. It is already encoded and waits for the receiver's credit.
    #[error("the receiving node has not yet processed earlier messages")]
    Waits(Waits),
    /// There is no link to the node.
    #[error("node {0} cannot be reached")]
    Unreachable(String),
    /// The message could not be encoded, or exceeds the link's size limit.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// Too many asks are waiting for an answer over this link.
    #[error("{max} asks are already waiting for an answer on this link")]
    TooManyAsks {
        /// The maximum number of asks that may wait on a link.
        max: usize,
    },
}

/// An encoded large message that waits for the receiver's credit.
///
/// Await it to send the message as soon as there is credit. Drop it to discard the message.
pub struct Waits(BoxFuture<'static, Result<(), RouteError>>);

impl Waits {
    /// Wraps a future that waits for credit and sends the message.
    pub fn new(sent: impl Future<Output = Result<(), RouteError>> + Send + 'static) -> Self {
        Self(Box::pin(sent))
    }
}

impl Future for Waits {
    type Output = Result<(), RouteError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(cx)
    }
}

impl fmt::Debug for Waits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Waits")
    }
}

/// A local actor, as a link uses it.
pub trait Deliver: Any + Send + Sync {
    /// Returns the id of the actor in its system.
    fn id(&self) -> u64;

    /// Returns the name and the fingerprint of the actor's message type.
    fn schema(&self) -> (&'static str, u32);

    /// Decodes a batch of messages, in order, and puts them into the mailbox. Returns the reason
    /// for each message that could not be delivered.
    ///
    /// Must be called in the link's [`scope`]. `charge` covers the whole batch. It is dropped when
    /// the actor takes the last message, or when that message is not delivered. The first message
    /// continues `trace`.
    fn deliver(
        &self,
        batch: &[&[u8]],
        schema: u32,
        limits: Limits,
        charge: Charge,
        trace: Option<TraceContext>,
    ) -> Vec<Unanswered>;

    /// Watches the current incarnation of the actor, or the next one if there is none.
    fn watch(&self) -> Watch;

    /// Waits until the actor makes progress: until it is ready to take the next message.
    ///
    /// Returns at once if the actor is idle. Otherwise returns when the running hook has returned,
    /// or, between two incarnations, when the next one has started.
    fn gets_on(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Returns whether the actor is owned, and waits for its node's lease.
    #[doc(hidden)]
    fn is_frozen(&self) -> bool {
        false
    }

    /// Returns the number of messages in the mailbox.
    fn depth(&self) -> u64;

    /// Returns whether the actor takes messages now. Returns `false` from the moment when one
    /// incarnation fails, drains or stops until the next one has started.
    fn takes_messages(&self) -> bool {
        true
    }

    /// Calls `then` each time that the result of [`Deliver::takes_messages`] may have changed. No
    /// lock of the actor is held during the call.
    fn on_takes_messages_changed(&self, _then: Arc<dyn Fn() + Send + Sync>) {}

    /// Kills the current incarnation of the actor. Returns `false` if there is none.
    fn kill(&self) -> bool;

    /// Calls `then` when the actor has ended for good and will not be restarted. Calls it at once
    /// if that is already the case.
    fn on_gone(&self, then: Box<dyn FnOnce() + Send>);

    /// Returns the slot into which the messages go.
    #[doc(hidden)]
    fn erased_slot(self: Arc<Self>) -> Option<ErasedSlot> {
        None
    }

    /// Converts the actor for downcasting.
    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync>;
}

/// An ask of this node that waits for its answer.
pub trait Pending: Send + Sync {
    /// Completes the ask with an answer.
    fn answer(&self, bytes: &[u8], limits: Limits);

    /// Completes the ask without an answer.
    fn fail(&self, why: Unanswered);

    /// Registers a function to call when the caller stops waiting.
    fn on_cancel(&self, cancel: Box<dyn FnOnce() + Send>);

    /// Returns the time at which the caller stops waiting, if it is known. It is sent with the
    /// request.
    fn until(&self) -> Option<Instant> {
        None
    }
}

/// The way back to the caller over a link.
pub trait Answers: Send + Sync {
    /// Sends an answer.
    fn answer(&self, correlation: u64, encode: Encode<'_>);

    /// Notifies the caller that there will be no answer.
    fn refuse(&self, correlation: u64, why: Unanswered);

    /// Returns whether the caller is known to have stopped waiting.
    fn is_cancelled(&self, correlation: u64) -> bool;

    /// Returns the time at which the caller stops waiting, if it is known. It was received with the
    /// request and is measured by this node's clock.
    fn until(&self, _correlation: u64) -> Option<Instant> {
        None
    }

    /// Registers a function to call when the caller stops waiting before it gets an answer, or when
    /// the link is lost. A link that cannot detect this drops the function.
    fn on_cancel(&self, _correlation: u64, _cancel: Box<dyn FnOnce() + Send>) {}
}

scoped_tls::scoped_thread_local!(static WIRE: Arc<dyn Wire>);

/// Runs `work` with a link in scope. Addresses and replies that are encoded or decoded in it use
/// `wire`.
///
/// Scopes can be nested. The innermost one applies.
pub fn scope<R>(wire: &Arc<dyn Wire>, work: impl FnOnce() -> R) -> R {
    WIRE.set(wire, work)
}

/// Returns the part of the node that runs owned actors, while that node decodes a message.
#[doc(hidden)]
#[must_use]
pub fn owner() -> Option<Arc<dyn Any + Send + Sync>> {
    with(|wire| wire.owner()).flatten()
}

pub(crate) fn with<R>(work: impl FnOnce(&dyn Wire) -> R) -> Option<R> {
    if pass::is_trial() {
        return Some(work(&Nowhere));
    }
    if WIRE.is_set() { Some(WIRE.with(|wire| work(&**wire))) } else { None }
}
