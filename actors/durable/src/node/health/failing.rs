//! The stored messages of a kind that have failed on this node, and that will be tried again.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::store::{Mail, NEVER};

/// The number of failures in a row from which a message is reported. By default they take 15 s.
const FAILURES_MIN: u32 = 5;

/// Maximum number of messages that are kept.
const MESSAGES_MAX: usize = 1000;

/// The key of the receiver, and the name of a reminder or else the id. Each tick of a reminder has a new id.
type Identity = (Arc<str>, Result<Arc<str>, i64>);

#[derive(Default)]
pub(super) struct Failing {
    /// The failures in a row of each message, and the time of its next attempt.
    messages: BTreeMap<Identity, (u32, i64)>,
    /// The last error of a reported message.
    error: Option<Arc<str>>,
}

impl Failing {
    pub(super) fn failed(&mut self, mail: &Mail) {
        let before = self.messages.remove(&identity(mail)).map_or(0, |(failures, _)| failures);
        let failures = mail.attempts.max(before.saturating_add(1));
        if mail.due != NEVER && self.messages.len() < MESSAGES_MAX {
            self.messages.insert(identity(mail), (failures, mail.due));
            if failures >= FAILURES_MIN {
                self.error.clone_from(&mail.error);
            }
        }
    }

    pub(super) fn passed(&mut self, mail: &Mail) {
        self.messages.remove(&identity(mail));
    }

    /// Forgets the messages that were due before a time. They were cancelled, or have another holder.
    pub(super) fn expire(&mut self, before: i64) {
        self.messages.retain(|_, (_, due)| *due >= before);
    }

    /// Returns the number of the messages that keep failing, and their last error.
    pub(super) fn read(&self) -> (u64, Option<String>) {
        let count = self.messages.values().filter(|it| it.0 >= FAILURES_MIN).count() as u64;
        (count, self.error.as_deref().filter(|_| count > 0).map(str::to_owned))
    }
}

fn identity(mail: &Mail) -> Identity {
    (mail.key.clone(), mail.name.clone().ok_or(mail.id))
}
