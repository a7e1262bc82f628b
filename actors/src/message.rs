//! Message types.

pub(crate) mod ask;
pub(crate) mod trace;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, DecodeError, EncodeError, Limits};
use crate::mailbox::caller::Caller;
use crate::methods::watchers::Access;

/// A message that an actor handles. Derive it with `#[derive(Message)]`.
///
/// A message that may be sent to another node needs `#[message(remote)]` and serde's derives:
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::{Message, Reply};
///
/// #[derive(Message, Serialize, Deserialize)]
/// #[message(remote)]
/// enum Counter {
///     Add(u64),
///     Total(Reply<u64>),
/// }
/// ```
///
/// Without serde's derives it does not compile:
///
/// ```compile_fail,E0277
/// # use umbel::Message;
/// #[derive(Message)] // also derive `Serialize` and `Deserialize`
/// #[message(remote)]
/// enum Counter {
///     Add(u64),
/// }
/// ```
///
/// Messages are encoded compactly: fields by their order, variants by their number. A message that
/// needs names gets them, for example if it contains a `serde_json::Value` or a tagged enum.
/// See [`codec`](mod@crate::codec).
///
/// The derive also implements ractor's `Message`, so `myself.cast(..)` and all of ractor's tools
/// work with it. It accepts the arguments `remote` and `name = "..."` (default: the name of the
/// type).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    note = "if it is the type of a message, write `#[derive(umbel::Message)]` above it",
    note = "if it is an actor: an `Address` names the type of the messages, and the handle of an actor \
            `Account` with methods is `AccountRef`"
)]
pub trait Message: ractor::Message {
    /// The name of the message type on both ends of a link.
    const NAME: &'static str;

    /// A hash of the type's definition. Two nodes whose definitions differ reject each other's
    /// messages instead of misreading them.
    const FINGERPRINT: u32;

    /// The codec of a remote message, or `None` if the message cannot leave its node. There is no
    /// default, because only the derive can implement this trait correctly: its implementation of
    /// ractor's trait has to account for the mailbox.
    #[doc(hidden)]
    const CODEC: Option<Codec<Self>>;

    /// True if no program can name the type, so that its actors get no raw casts through ractor.
    #[doc(hidden)]
    const IS_PRIVATE: bool = false;

    /// The receiver that a dead letter names, unless the message itself has another.
    #[doc(hidden)]
    const ADDRESSEE: Addressee = Addressee::Actor;

    /// The names of the methods, if the messages are calls.
    #[doc(hidden)]
    const METHOD_NAMES: &'static [&'static str] = &[];

    /// Returns the position of a call's method among those names.
    #[doc(hidden)]
    #[inline]
    fn method_of(_: &Self) -> Option<usize> {
        None
    }

    /// Returns the meaning of a message for the watches of its actor. Only an actor with methods has any.
    #[doc(hidden)]
    #[inline]
    fn access_of_message(_: &Self) -> Access<'_> {
        Access::Reads
    }

    /// Records the epoch of the holder to which the message is about to be sent.
    #[doc(hidden)]
    fn set_epoch(&mut self, _: u64) {}

    /// Records the caller of a message that an actor is taking from its mailbox.
    #[doc(hidden)]
    #[inline]
    fn set_caller(&mut self, _: impl FnOnce() -> Option<Caller>) {}

    /// Returns the caller that the reply in a message answers.
    #[doc(hidden)]
    fn caller_of_reply(_: &Self) -> Option<Caller> {
        None
    }

    /// Returns the receiver that a dead letter for this message names.
    #[doc(hidden)]
    fn addressee(&self) -> Addressee {
        Self::ADDRESSEE
    }
}

/// Returns the name of a message in spans and dead letters: that of its method, or of its type.
#[doc(hidden)]
#[inline]
pub fn name_of<M: Message>(message: &M) -> &'static str {
    M::method_of(message).and_then(|method| M::METHOD_NAMES.get(method)).unwrap_or(&M::NAME)
}

/// The receiver of a message, which decides how its loss is reported.
#[doc(hidden)]
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Addressee {
    /// The actor itself.
    Actor,
    /// The entity with this key.
    Entity(String),
    /// A service. If it refuses a request, the caller gets an error, so a shutdown counts no loss.
    Service,
    /// No user has sent the message, so its loss is no dead letter.
    Internal,
}

/// A message that can be sent to another node: `#[derive(Message, Serialize, Deserialize)]
/// #[message(remote)]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not cross nodes",
    note = "derive it with `#[derive(Message, Serialize, Deserialize)]` and `#[message(remote)]`",
    note = "for an actor with methods, write `#[umbel::actor(remote)]`"
)]
pub trait RemoteMessage: Message + Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<M: Message + CrossesNodes + Serialize + DeserializeOwned> RemoteMessage for M {}

/// A marker for messages with `#[message(remote)]`. The derive implements it.
#[doc(hidden)]
pub trait CrossesNodes {}

/// A value that serde can encode and decode. It is a trait of its own so that the compiler can
/// explain what to do if serde's derives are missing.
#[diagnostic::on_unimplemented(
    message = "the message `{Self}` crosses nodes, so also derive `Serialize` and `Deserialize`",
    label = "also derive `Serialize` and `Deserialize` for this message",
    note = "write `#[derive(Message, Serialize, Deserialize)]`, and import both from `serde`, with its \
            feature `derive`"
)]
pub trait Encodable: Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<M: Serialize + DeserializeOwned> Encodable for M {}

/// Returns the codec of a remote message. Used by the derive.
#[doc(hidden)]
#[must_use]
pub const fn codec<M: Encodable>() -> Option<Codec<M>> {
    Some(Codec::new())
}

/// The functions that encode and decode a message.
#[doc(hidden)]
#[derive(Debug)]
pub struct Codec<M> {
    pub(crate) encode: fn(&M, &mut Vec<u8>, usize) -> Result<(), EncodeError>,
    pub(crate) decode: fn(&[u8], Limits) -> Result<M, DecodeError>,
}

impl<M> Codec<M> {
    /// Creates the codec of a message that wraps another one.
    #[must_use]
    pub const fn of(
        encode: fn(&M, &mut Vec<u8>, usize) -> Result<(), EncodeError>,
        decode: fn(&[u8], Limits) -> Result<M, DecodeError>,
    ) -> Self {
        Self { encode, decode }
    }
}

impl<M: Serialize + DeserializeOwned> Codec<M> {
    /// Creates the codec of a serde type, which uses [`crate::codec`].
    #[must_use]
    pub const fn new() -> Self {
        Self { encode: codec::encode_message::<M>, decode: codec::decode_message::<M> }
    }
}

impl<M: Serialize + DeserializeOwned> Default for Codec<M> {
    fn default() -> Self {
        Self::new()
    }
}
