//! The record that an actor has published a stored module event, by which a purge finds that event.
//!
//! The event does not name its publisher. Instead, the publisher's commit has a receipt whose digest is the id of the
//! mail. Each copy of the event has that id.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::limits::millis;
use crate::store::{NewReceipt, Posted, Receipt, shard_of};

/// The answer of such a receipt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Publication {
    /// The kind that records the event.
    pub topic: String,
    /// The shard of the event in that kind.
    pub shard: u8,
    /// The time at which the event was published.
    pub at: i64,
}

impl Publication {
    /// The start of the receipt's id.
    pub const ID_PREFIX: &str = "$umbel/published/";

    /// The number that is added to the receipt's `until`, so that the sweep of its kind never deletes it. The receipt
    /// must last as long as a dead letter with the event does.
    pub const UNTIL_OFFSET: i64 = 1 << 62;

    /// Returns the receipt for mail that a turn of the actor `key` has sent to a topic.
    pub(crate) fn receipt(key: &str, turn: u64, posted: &Posted, keep: Duration) -> NewReceipt {
        let Posted { kind, mail } = posted;
        let publication = Self { topic: (*kind).into(), shard: shard_of(&mail.key), at: mail.sent };
        let answer = serde_json::to_string(&publication).expect("texts and numbers are JSON");
        NewReceipt {
            key: key.into(),
            // The number of a turn is random, so the store accepts the receipt even if the id of the mail repeats.
            id: format!("{}{:016x}", Self::ID_PREFIX, turn ^ mail.id.cast_unsigned()).into(),
            receipt: Receipt { digest: mail.id, answer: answer.into() },
            until: Self::UNTIL_OFFSET + mail.sent + millis(keep),
        }
    }
}
