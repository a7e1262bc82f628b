//! A reply in an encoded message.

use std::any::TypeId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use super::scope::{AnswerReader, collect};
use super::{Relay, RemoteRight, Reply, Right};
use crate::codec::{self, Reader, pass};
use crate::mailbox::claim::Claim;
use crate::wire::{self, Answers, Pending};

const NO_LINK: &str = "a reply can travel only in a message to an actor";

/// A correlation id in the named form, where an untagged enum must not take a number for it.
#[derive(Serialize, Deserialize)]
enum Marked {
    #[serde(rename = "$reply")]
    Reply(u64),
}

impl<T: DeserializeOwned + Send + 'static> Serialize for Reply<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Right::Remote(right) = &self.right {
            right.reader.learn(TypeId::of::<T>(), Reader::of_answer::<T>());
            if pass::is_trial() {
                // The copy of a message then has the bytes of its original.
                return write_id(serializer, right.correlation);
            }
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
    write_id(to, correlation.ok_or_else(|| ser::Error::custom(NO_LINK))??)
}

fn write_id<S: Serializer>(to: S, correlation: u64) -> Result<S::Ok, S::Error> {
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
