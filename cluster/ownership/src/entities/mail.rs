//! The messages of the actor that runs entities.

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_actors::__private::derive::{self, Codec, CrossesNodes};
use umbel_actors::__private::owned::{Addressee, Caller};
use umbel_actors::codec::{self, DecodeError, EncodeError, Limits};
use umbel_actors::ractor::message::{BoxedDowncastErr, BoxedMessage};
use umbel_actors::wire::Encode;
use umbel_actors::{Message, RemoteMessage, Reply, TellError, ractor};

use super::gates::Room;
use super::key::{AnyKey, Key};
use super::message;
use super::scheduler::Call;
use super::snapshot::Snapshot;

/// The bit that marks a [`Notice`] in the encoded number of a shard.
const NOTICE: u16 = 1 << 15;

/// A message to a worker. Its traits are written by hand, because the derive has no generic
/// remote messages.
pub(super) enum Mail<K, M> {
    /// A message for an entity, if the worker holds its shard under this epoch.
    Message { shard: u16, epoch: u64, key: K, message: M, caller: Option<Caller> },
    /// A message about an entity.
    Notice { shard: u16, epoch: u64, key: K, notice: Box<Notice<M>>, caller: Option<Caller> },
    /// An instruction from the worker's own node.
    Call(Call),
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
    Arrived(Snapshot, Reply<()>),
}

impl<K: Key, M: RemoteMessage> Mail<K, M> {
    /// Creates a message. The address sets its epoch.
    pub(super) fn new(shard: u16, key: K, message: M) -> Self {
        Self::Message { shard, epoch: 0, key, message, caller: None }
    }

    pub(super) fn notice(shard: u16, epoch: u64, key: K, notice: Notice<M>) -> Self {
        Self::Notice { shard, epoch, key, notice: Box::new(notice), caller: None }
    }

    /// Returns the entity's message from a mail that could not be told.
    pub(super) fn into_message(self) -> M {
        match self {
            Self::Message { message, .. } => return message,
            Self::Notice { notice, .. } => {
                if let Notice::Queued(message) = *notice {
                    return message;
                }
            }
            Self::Call(_) => {}
        }
        unreachable!("an error returns the mail that was sent")
    }

    pub(super) fn not_sent(why: TellError<Self>) -> TellError<M> {
        why.map(Self::into_message)
    }
}

impl<K: Key, M: RemoteMessage> Message for Mail<K, M> {
    const NAME: &'static str = M::NAME;
    const FINGERPRINT: u32 = !M::FINGERPRINT;
    const IS_PRIVATE: bool = true;
    const CODEC: Option<Codec<Self>> = Some(Codec::of(Self::encode, Self::decode));
    const METHOD_NAMES: &'static [&'static str] = M::METHOD_NAMES;

    #[inline]
    fn method_of(mail: &Self) -> Option<usize> {
        match mail {
            Self::Message { message, .. } => M::method_of(message),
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
            Self::Message { message, .. } if message::AnyMessage::is_evaluation(message) => {
                Addressee::Internal
            }
            Self::Message { key, .. } => Addressee::Entity(key.describe()),
            Self::Notice { key, notice, .. } if matches!(**notice, Notice::Queued(_)) => {
                Addressee::Entity(key.describe())
            }
            _ => Addressee::Internal,
        }
    }
}

impl<K: Key, M: RemoteMessage> CrossesNodes for Mail<K, M> {}

impl<K: Key, M: RemoteMessage> ractor::Message for Mail<K, M> {
    fn from_boxed(boxed: BoxedMessage) -> Result<Self, BoxedDowncastErr> {
        derive::unpack(boxed)
    }

    fn box_message(self, to: &ractor::ActorId) -> Result<BoxedMessage, BoxedDowncastErr> {
        derive::pack(self, to)
    }
}

impl<K: Key, M: RemoteMessage> Mail<K, M> {
    /// Appends the shard, the epoch, the key, and the message or notice. Only the last can have names,
    /// because some senders have only the bytes of the key.
    fn encode(&self, into: &mut Vec<u8>, bytes_max: usize) -> Result<(), EncodeError> {
        let (head, key, rest): (_, _, Encode<'_>) = match self {
            Self::Message { shard, epoch, key, message, .. } => {
                ((*shard, epoch), key, &mut |into, max| codec::encode_message(message, into, max))
            }
            Self::Notice { shard, epoch, key, notice, .. } => {
                ((shard | NOTICE, epoch), key, &mut |into, max| {
                    codec::encode_message(&**notice, into, max)
                })
            }
            Self::Call(_) => {
                return Err(EncodeError::Unencodable(
                    "an instruction never leaves its node".into(),
                ));
            }
        };
        codec::encode_front(&head, key, rest, into, bytes_max)
    }

    fn decode(bytes: &[u8], limits: Limits) -> Result<Self, DecodeError> {
        let ((shard, epoch, key), rest) = codec::decode_front::<(u16, u64, K)>(bytes, limits)?;
        if shard & NOTICE == 0 {
            let message = codec::decode_message(rest, limits)?;
            return Ok(Self::Message { shard, epoch, key, message, caller: None });
        }
        let mut notice = codec::decode_message(rest, limits)?;
        if let Notice::Arrived(snapshot, _) = &mut notice {
            snapshot.decode_timers(message::decode::<M>);
        }
        Ok(Self::notice(shard & !NOTICE, epoch, key, notice))
    }
}

/// A `RemoteMessage` must have serde's traits. Links use only its codec.
impl<K: Key, M: RemoteMessage> Serialize for Mail<K, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes, usize::MAX).map_err(S::Error::custom)?;
        bytes.serialize(serializer)
    }
}

impl<'de, K: Key, M: RemoteMessage> Deserialize<'de> for Mail<K, M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&Vec::deserialize(deserializer)?, Limits::default()).map_err(D::Error::custom)
    }
}
