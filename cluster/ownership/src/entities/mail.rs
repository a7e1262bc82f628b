//! The messages of the actor that runs entities.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, Error as _, SeqAccess, Visitor};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_actors::__private::derive::{self, Codec, CrossesNodes};
use umbel_actors::__private::owned::{Addressee, Caller};
use umbel_actors::ractor::message::{BoxedDowncastErr, BoxedMessage};
use umbel_actors::{Message, Reply, TellError, ractor};

use super::AsyncEntity;
use super::gates::Room;
use super::host::describe;
use super::parcel::Luggage;
use super::worker::Worker;

/// The bit that marks a [`Notice`] in the encoded number of a shard. Older nodes get none.
const NOTICE: u16 = 1 << 15;

/// A message to a [`Worker`]. Its traits are written by hand, because the derive has no generic
/// remote messages.
pub(super) enum Mail<E: AsyncEntity> {
    /// A message for an entity, if the worker holds its shard under this epoch.
    Message { shard: u16, epoch: u64, key: E::Key, message: E::Message, caller: Option<Caller> },
    /// A message about an entity.
    Notice {
        shard: u16,
        epoch: u64,
        key: E::Key,
        notice: Box<Notice<E::Message>>,
        caller: Option<Caller>,
    },
    /// An instruction from the worker's own node.
    Call(Call<E>),
}

/// A message about an entity. Variants are only ever appended.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "M: Serialize", deserialize = "M: DeserializeOwned"))]
pub(super) enum Notice<M> {
    /// Asks for an answer when the entity's queue has room.
    Probe(Reply<Room>),
    /// A message from the queue of a late entity on the previous holder.
    Queued(M),
    /// The late entity itself, after its queue.
    Arrived(Luggage<M>, Reply<()>),
}

type Call<E> = Box<dyn FnOnce(&mut Worker<E>) + Send>;

impl<E: AsyncEntity> Mail<E> {
    /// Creates a message. The address sets its epoch.
    pub(super) fn new(shard: u16, key: E::Key, message: E::Message) -> Self {
        Self::Message { shard, epoch: 0, key, message, caller: None }
    }

    pub(super) fn notice(shard: u16, epoch: u64, key: E::Key, notice: Notice<E::Message>) -> Self {
        Self::Notice { shard, epoch, key, notice: Box::new(notice), caller: None }
    }

    /// Returns the message of a queue that moves, if this is one.
    pub(super) fn into_queued(self) -> Option<E::Message> {
        let Self::Notice { notice, .. } = self else { return None };
        let Notice::Queued(message) = *notice else { return None };
        Some(message)
    }

    pub(super) fn call(call: impl FnOnce(&mut Worker<E>) + Send + 'static) -> Self {
        Self::Call(Box::new(call))
    }

    pub(super) fn not_sent(why: TellError<Self>) -> TellError<E::Message> {
        why.map(|mail| match mail {
            Self::Message { message, .. } => message,
            _ => unreachable!("an error returns the message that was sent"),
        })
    }
}

impl<E: AsyncEntity> Message for Mail<E> {
    const NAME: &'static str = E::Message::NAME;
    const FINGERPRINT: u32 = !E::Message::FINGERPRINT;
    const CODEC: Option<Codec<Self>> = derive::codec();
    const METHOD_NAMES: &'static [&'static str] = E::Message::METHOD_NAMES;

    #[inline]
    fn method_of(mail: &Self) -> Option<usize> {
        match mail {
            Self::Message { message, .. } => E::Message::method_of(message),
            _ => None,
        }
    }

    fn set_epoch(&mut self, current: u64) {
        if let Self::Message { epoch, .. } = self {
            *epoch = current;
        }
    }

    #[inline]
    fn set_caller(&mut self, find: impl FnOnce() -> Option<Caller>) {
        if let Self::Message { caller, .. } | Self::Notice { caller, .. } = self {
            *caller = find();
        }
    }

    fn addressee(&self) -> Addressee {
        match self {
            Self::Message { key, .. } => Addressee::Entity(describe(key)),
            Self::Notice { key, notice, .. } if matches!(**notice, Notice::Queued(_)) => {
                Addressee::Entity(describe(key))
            }
            _ => Addressee::Internal,
        }
    }
}

impl<E: AsyncEntity> CrossesNodes for Mail<E> {}

impl<E: AsyncEntity> ractor::Message for Mail<E> {
    fn from_boxed(boxed: BoxedMessage) -> Result<Self, BoxedDowncastErr> {
        derive::unpack(boxed)
    }

    fn box_message(self, to: &ractor::ActorId) -> Result<BoxedMessage, BoxedDowncastErr> {
        derive::pack(self, to)
    }
}

impl<E: AsyncEntity> Serialize for Mail<E> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Message { shard, epoch, key, message, .. } => {
                (shard, epoch, key, message).serialize(serializer)
            }
            Self::Notice { shard, epoch, key, notice, .. } => {
                (shard | NOTICE, epoch, key, notice).serialize(serializer)
            }
            Self::Call(_) => Err(S::Error::custom("an instruction never leaves its node")),
        }
    }
}

impl<'de, E: AsyncEntity> Deserialize<'de> for Mail<E> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(4, Parts(PhantomData))
    }
}

/// The reader of the four parts of a mail.
struct Parts<E>(PhantomData<E>);

impl<'de, E: AsyncEntity> Visitor<'de> for Parts<E> {
    type Value = Mail<E>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a shard, an epoch, a key and a message")
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Mail<E>, A::Error> {
        let (shard, epoch, key): (u16, _, _) =
            (next(&mut parts)?, next(&mut parts)?, next(&mut parts)?);
        Ok(if shard & NOTICE == 0 {
            Mail::Message { shard, epoch, key, message: next(&mut parts)?, caller: None }
        } else {
            Mail::notice(shard & !NOTICE, epoch, key, next(&mut parts)?)
        })
    }
}

#[inline]
fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(parts: &mut A) -> Result<T, A::Error> {
    parts.next_element()?.ok_or_else(|| A::Error::custom("a part of the message is missing"))
}
