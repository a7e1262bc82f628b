//! The forms in which entities move to the next holder of their shard.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use umbel_actors::RemoteMessage;

use super::encoding;
use super::key::{AnyKey, Key, SharedKey};
use super::message::{self, Decode};
use super::timers::Timer;

/// Everything that an entity takes along, except its queue. The default is that of a failed entity.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Snapshot {
    /// The [encoded state](super::state), if it moves.
    pub(super) state: Option<Vec<u8>>,
    pub(super) timers: Vec<Timer>,
    /// True if the entity has stopped itself, so that a store of keys must forget it.
    pub(super) has_stopped: bool,
}

/// The hand-off record of one entity, which goes ahead of its shard. Variants are only ever appended.
#[derive(Serialize, Deserialize)]
pub(super) enum Record<K, S> {
    /// The entity was between two turns.
    Entity(K, S),
    /// The entity is finishing a turn on the previous holder, and follows with its queue.
    Late(K),
    /// The store of keys has not yet learned that the entity has started, or stopped.
    Unsaved(K, bool),
}

type Outgoing<'a> = Record<&'a dyn AnyKey, &'a Snapshot>;
type Incoming = Record<SharedKey, Snapshot>;

/// The codec for one type of keys and one type of messages.
#[derive(Clone, Copy)]
pub(super) struct Codec {
    pub(super) message_name: &'static str,
    pub(super) decode_message: Decode,
    encode_record: fn(Outgoing<'_>) -> Result<Vec<u8>, String>,
    decode_record: fn(&[u8]) -> Result<Incoming, String>,
}

impl Snapshot {
    pub(super) fn is_empty(&self) -> bool {
        self.state.is_none() && self.timers.is_empty() && !self.has_stopped
    }

    /// Decodes the messages of the timers. If the snapshot came in a mail, they can have addresses and
    /// replies, so this must be a part of decoding that mail.
    pub(super) fn decode_timers(&mut self, decode: Decode) {
        for timer in &mut self.timers {
            timer.decode(decode);
        }
    }
}

impl<K, S> Record<K, S> {
    fn map_key<L>(self, convert: impl FnOnce(K) -> L) -> Record<L, S> {
        match self {
            Self::Entity(key, snapshot) => Record::Entity(convert(key), snapshot),
            Self::Late(key) => Record::Late(convert(key)),
            Self::Unsaved(key, runs) => Record::Unsaved(convert(key), runs),
        }
    }
}

impl Codec {
    pub(super) fn of<K: Key, M: RemoteMessage>() -> Self {
        Self {
            message_name: M::NAME,
            decode_message: message::decode::<M>,
            encode_record: encode_record::<K>,
            decode_record: decode_record::<K>,
        }
    }

    /// Encodes a record. That fails if a timer's message has an address or a reply, or if the key would
    /// be read as another one.
    pub(super) fn encode(&self, record: Outgoing<'_>) -> Option<Vec<u8>> {
        (self.encode_record)(record).ok()
    }

    pub(super) fn decode(&self, bytes: &[u8]) -> Result<Incoming, String> {
        let mut record = (self.decode_record)(bytes)?;
        if let Record::Entity(_, snapshot) = &mut record {
            snapshot.decode_timers(self.decode_message);
        }
        Ok(record)
    }
}

fn encode_record<K: Key>(record: Outgoing<'_>) -> Result<Vec<u8>, String> {
    let (Record::Entity(key, _) | Record::Late(key) | Record::Unsaved(key, _)) = record;
    // The state must not reach the entity of another key.
    key.encode()?;
    encoding::encode(&record.map_key(|key| key.typed::<K>()))
}

fn decode_record<K: Key>(bytes: &[u8]) -> Result<Incoming, String> {
    Ok(encoding::decode::<Record<K, _>>(bytes)?.map_key(|key| Arc::new(key) as SharedKey))
}
