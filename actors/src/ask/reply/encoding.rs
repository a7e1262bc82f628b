//! A reply in an encoded message.

use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use super::{Relay, RemoteRight, Reply, Right};
use crate::codec::{self, Reader, pass};
use crate::mailbox::claim::Claim;
use crate::mailbox::envelope::RemoteAsk;
use crate::wire::{self, Answers, Encode, Pending};

const NO_LINK: &str = "a reply can travel only in a message to an actor";

/// A correlation id in the named form, where an untagged enum must not take a number for it.
#[derive(Serialize, Deserialize)]
enum Marked {
    #[serde(rename = "$reply")]
    Reply(u64),
}

/// The reader of the answer to a remote ask.
pub(super) enum AnswerReader {
    Known(Reader),
    /// [`find_readers`] sets it.
    Late(OnceLock<Reader>),
}

thread_local! {
    /// Number of remote asks in the message that this thread is decoding, or `None` if it is not
    /// decoding one. Accessing [`REMOTE_ASKS`], which has a destructor, costs more, and most
    /// messages have no asks.
    static REMOTE_ASK_COUNT: Cell<Option<usize>> = const { Cell::new(None) };
    /// The remote asks in that message.
    static REMOTE_ASKS: RefCell<Vec<Arc<dyn RemoteAsk>>> = const { RefCell::new(Vec::new()) };
    /// The reader of each type of answers.
    static READERS: RefCell<BTreeMap<TypeId, Reader>> = const { RefCell::new(BTreeMap::new()) };
    /// True if a reply was decoded whose type is not among those.
    static LACKS_READER: Cell<bool> = const { Cell::new(false) };
}

impl<T: DeserializeOwned + Send + 'static> Serialize for Reply<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Right::Remote(right) = &self.right {
            right.reader.learn(TypeId::of::<T>(), Reader::of_answer::<T>());
        }
        write(serializer, self.right.spent(), &|| match &self.right {
            Right::Local(cell) => cell.clone(),
            // The caller is on another node. This node relays the answer without decoding it.
            Right::Remote(right) => Arc::new(Relay::new(right)),
        })
    }
}

impl<'de, T: Serialize + Send + 'static> Deserialize<'de> for Reply<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (correlation, answers) = read(deserializer)?;
        let right = Arc::new(RemoteRight {
            until: answers.until(correlation),
            answers,
            correlation,
            spent: AtomicBool::new(false),
            claim: Claim::default(),
            reader: AnswerReader::of(TypeId::of::<T>()),
            encode: codec::encode_answer::<T>,
        });
        collect(right.clone());
        Ok(Self { right: Right::Remote(right) })
    }
}

/// Writes the correlation id of a reply. Only the first pass over a message registers it with the link.
fn write<S: Serializer>(
    to: S,
    spent: &AtomicBool,
    pending: &dyn Fn() -> Arc<dyn Pending>,
) -> Result<S::Ok, S::Error> {
    let reply = std::ptr::from_ref(spent).addr();
    let correlation = wire::with(|wire| {
        if pass::is_trial() {
            return Ok(0);
        }
        if spent.swap(true, Ordering::AcqRel) {
            let elsewhere = || ser::Error::custom("this reply was already sent elsewhere");
            return pass::registered(reply).ok_or_else(elsewhere);
        }
        let correlation = wire.expect_answer(pending()).map_err(ser::Error::custom)?;
        pass::register(reply, correlation);
        Ok(correlation)
    });
    let correlation = correlation.ok_or_else(|| ser::Error::custom(NO_LINK))??;
    if to.is_human_readable() && pass::has_names() {
        return Marked::Reply(correlation).serialize(to);
    }
    to.serialize_u64(correlation)
}

/// Reads a correlation id, and finds the way back to its caller.
fn read<'de, D: Deserializer<'de>>(from: D) -> Result<(u64, Arc<dyn Answers>), D::Error> {
    let correlation = if from.is_human_readable() && pass::has_names() {
        Marked::deserialize(from).map(|Marked::Reply(correlation)| correlation)?
    } else {
        u64::deserialize(from)?
    };
    let answers = wire::with(|wire| wire.answers(correlation).map_err(de::Error::custom));
    Ok((correlation, answers.ok_or_else(|| de::Error::custom(NO_LINK))??))
}

/// A guard that collects the remote asks in the message that this thread decodes.
pub(crate) struct DecodedAsks(());

impl DecodedAsks {
    #[inline]
    pub(crate) fn begin() -> Self {
        REMOTE_ASK_COUNT.set(Some(0));
        Self(())
    }

    /// Decodes a part of the message without collecting its asks.
    pub(crate) fn ignoring<R>(decode: impl FnOnce() -> R) -> R {
        let count = REMOTE_ASK_COUNT.take();
        let decoded = decode();
        REMOTE_ASK_COUNT.set(count);
        decoded
    }

    /// Returns the asks, and collects no more.
    #[inline]
    pub(crate) fn take(&self) -> Vec<Arc<dyn RemoteAsk>> {
        if REMOTE_ASK_COUNT.take() > Some(0) { REMOTE_ASKS.take() } else { Vec::new() }
    }
}

impl Drop for DecodedAsks {
    #[inline]
    fn drop(&mut self) {
        // Asks are left if the decoding has failed or panicked.
        if REMOTE_ASK_COUNT.get().is_some() {
            self.take();
        }
    }
}

fn collect(ask: Arc<dyn RemoteAsk>) {
    let Some(found) = REMOTE_ASK_COUNT.get().filter(|_| !pass::is_trial()) else { return };
    REMOTE_ASK_COUNT.set(Some(found + 1));
    REMOTE_ASKS.with_borrow_mut(|asks| {
        // These belong to untagged variants that did not fit.
        while asks.pop_if(|discarded| Arc::strong_count(discarded) == 1).is_some() {}
        asks.push(ask);
    });
}

/// Gives the replies in a decoded message the readers of their answers. `encode` encodes that message.
///
/// The form of an answer depends on its `Deserialize`, but only the `Serialize` of a reply has that bound.
/// So a thread serializes the first message with each type of answers, in a trial.
#[inline]
pub(crate) fn find_readers(encode: Encode<'_>) {
    if LACKS_READER.take() {
        pass::trial(|| encode(&mut Vec::new(), usize::MAX / 2));
    }
}

impl AnswerReader {
    fn of(answer: TypeId) -> Self {
        if !pass::is_trial() {
            match READERS.with_borrow(|readers| readers.get(&answer).copied()) {
                Some(reader) => return Self::Known(reader),
                None => LACKS_READER.set(true),
            }
        }
        Self::Late(OnceLock::new())
    }

    fn learn(&self, answer: TypeId, reader: Reader) {
        if matches!(self, Self::Late(late) if late.set(reader).is_ok()) {
            READERS.with_borrow_mut(|readers| readers.insert(answer, reader));
        }
    }

    pub(super) fn get(&self) -> Option<Reader> {
        match self {
            Self::Known(reader) => Some(*reader),
            Self::Late(late) => late.get().copied(),
        }
    }
}
