//! The message of an actor with methods.

use std::fmt;

use ractor::message::{BoxedDowncastErr, BoxedMessage};

use super::watchers::Access;
use super::{Interface, Remote};
use crate::mailbox::caller::Caller;
use crate::mailbox::ractor_mailbox::{pack, unpack};
use crate::message::{Addressee, Codec, CrossesNodes, Message, name_of};

/// A call of one method of `A`, as a message. `#[umbel::actor]` names it `AccountMessage` for `Account`.
///
/// Its fingerprint depends only on the name of the interface, so nodes with different methods accept
/// each other's calls.
pub struct Invocation<A: Interface>(pub A::Calls);

impl<A: Interface> Message for Invocation<A> {
    const NAME: &'static str = A::NAME;
    const FINGERPRINT: u32 = hash(hash(0x811c_9dc5, "methods 1;"), A::NAME);
    const CODEC: Option<Codec<Self>> = A::ENCODING.0;
    const METHOD_NAMES: &'static [&'static str] = A::METHODS;

    #[inline]
    fn method_of(message: &Self) -> Option<usize> {
        Some(A::index(&message.0))
    }

    #[inline]
    fn access_of_message(message: &Self) -> Access<'_> {
        A::access_of_call(&message.0)
    }

    fn addressee(&self) -> Addressee {
        match A::access_of_call(&self.0) {
            // A watch asks again.
            Access::Evaluates(_) => Addressee::Internal,
            Access::Reads | Access::Changes => Addressee::Actor,
        }
    }

    fn caller_of_reply(message: &Self) -> Option<Caller> {
        A::caller_of_call(&message.0)
    }
}

impl<A: Remote> CrossesNodes for Invocation<A> {}

impl<A: Interface> ractor::Message for Invocation<A> {
    fn from_boxed(boxed: BoxedMessage) -> Result<Self, BoxedDowncastErr> {
        unpack(boxed)
    }

    fn box_message(self, to: &ractor::ActorId) -> Result<BoxedMessage, BoxedDowncastErr> {
        pack(self, to)
    }
}

impl<A: Interface> fmt::Debug for Invocation<A> {
    /// Omits the arguments, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(name_of(self))
    }
}

/// Continues a 32-bit FNV-1a hash.
const fn hash(mut hash: u32, text: &str) -> u32 {
    let mut bytes = text.as_bytes();
    while let [byte, rest @ ..] = bytes {
        (hash, bytes) = ((hash ^ *byte as u32).wrapping_mul(0x0100_0193), rest);
    }
    hash
}
