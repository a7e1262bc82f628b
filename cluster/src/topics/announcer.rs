//! The topics to which this node subscribes, and the decision when to send them to a peer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included};

use serde::{Deserialize, Serialize};

use super::Pace;
use crate::protocol::{ReplicaError, Topic};

/// The size at which an announcement ends. A ping follows after so many bytes.
const PART_BYTES: usize = 16 << 10;

/// Maximum size of the announcements that a peer has not confirmed.
const WINDOW_BYTES: usize = 8 * PART_BYTES;

/// Maximum number of announcements that a peer has not confirmed, so that a burst leaves in batches.
const WINDOW_PARTS: u64 = 32;

/// The size of a change without the name of its topic.
const CHANGE_BYTES: usize = 16;

/// First token of the pings behind announcements. Tokens of heartbeats count up from zero and never reach it.
const FIRST_TOKEN: u64 = 1 << 63;

/// Returns whether a ping with this token is a heartbeat, which a node sends once per interval.
pub(crate) fn is_heartbeat(token: u64) -> bool {
    token < FIRST_TOKEN
}

/// Changes of the topics to which the sender subscribes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    /// `None` ends a subscription.
    pub(crate) changes: Vec<(Topic, Option<Subscribed>)>,
    /// True once on each link, when all subscriptions that are older than the link have been sent.
    pub(crate) completes: bool,
}

/// The subscription of a node to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subscribed {
    /// A number that differs from those of earlier subscriptions to the topic.
    pub(crate) token: u32,
    /// The fingerprint of the messages.
    pub(crate) schema: u32,
    /// True if a subscriber makes publishers wait.
    pub(crate) waits: bool,
}

/// The topics with subscribers on this node.
pub(crate) struct OwnTopics {
    pub(crate) by_name: BTreeMap<Topic, Own>,
    by_age: BTreeMap<u64, Topic>,
    /// The number of changes so far that concern peers.
    pub(crate) version: u64,
    /// The first token, which differs from that of an earlier process.
    salt: u32,
    max: usize,
}

pub(crate) struct Own {
    /// The version that added the topic.
    pub(crate) added: u64,
    pub(crate) subscribers: u64,
    waiting: u64,
    schema: u32,
}

impl OwnTopics {
    pub(crate) fn new(salt: u32, max: usize) -> Self {
        Self { by_name: BTreeMap::new(), by_age: BTreeMap::new(), version: 0, salt, max }
    }

    /// Adds a subscriber. Returns the version that added the topic.
    pub(crate) fn add(
        &mut self,
        topic: &Topic,
        schema: u32,
        pace: Pace,
    ) -> Result<u64, ReplicaError> {
        if self.by_name.len() >= self.max && !self.by_name.contains_key(topic) {
            return Err(ReplicaError::Full { entries_max: self.max });
        }
        let own = self.by_name.entry(topic.clone()).or_insert_with(|| {
            self.by_age.insert(self.version + 1, topic.clone());
            Own { added: self.version + 1, subscribers: 0, waiting: 0, schema }
        });
        self.version +=
            u64::from(own.subscribers == 0 || (pace == Pace::Waits && own.waiting == 0));
        own.subscribers += 1;
        own.waiting += u64::from(pace == Pace::Waits);
        Ok(own.added)
    }

    /// Removes a subscriber. Returns the version that added the topic, if the change concerns peers.
    pub(crate) fn remove(&mut self, topic: &Topic, pace: Pace) -> Option<u64> {
        let own = self.by_name.get_mut(topic)?;
        own.subscribers -= 1;
        own.waiting -= u64::from(pace == Pace::Waits);
        let added = own.added;
        if own.subscribers == 0 {
            self.by_name.remove(topic);
            self.by_age.remove(&added);
        } else if pace == Pace::Drops || own.waiting > 0 {
            return None;
        }
        self.version += 1;
        Some(added)
    }

    pub(crate) fn token(&self, added: u64) -> u32 {
        self.salt.wrapping_add(added as u32)
    }

    fn describe(&self, own: &Own) -> Subscribed {
        Subscribed { token: self.token(own.added), schema: own.schema, waits: own.waiting > 0 }
    }

    /// Returns the oldest topic that was added after one version, and not after another.
    fn oldest(&self, after: u64, through: u64) -> Option<(u64, &Topic)> {
        self.by_age.range((Excluded(after), Included(through))).next().map(|(at, it)| (*at, it))
    }
}

/// The progress of one link through [`OwnTopics`]. Topics that are newer than the link go first,
/// because later messages wait for them.
#[derive(Default)]
pub(crate) struct Announcer {
    /// The version at which the link came up.
    linked_at: u64,
    /// The versions of the last topics sent, among those older and newer than the link.
    old: u64,
    new: u64,
    /// Topics that were sent, and have changed or ended since.
    changed: BTreeSet<Topic>,
    sent: Progress,
    pub(crate) confirmed: Progress,
    /// The progress at each ping without an answer.
    pings: VecDeque<Progress>,
    pongs: u64,
    /// The version for whose confirmation something waits.
    awaited: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    bytes: usize,
    parts: u64,
    /// All changes since the link came up are included, up to this version.
    pub(crate) version: u64,
    /// True if all older topics are included.
    pub(crate) is_complete: bool,
}

impl Announcer {
    pub(crate) fn new(own: &OwnTopics) -> Self {
        Self { linked_at: own.version, new: own.version, ..Self::default() }
    }

    /// Returns whether the topic that this version has added was sent.
    pub(crate) fn has_sent(&self, added: u64) -> bool {
        added <= if added <= self.linked_at { self.old } else { self.new }
    }

    pub(crate) fn note_change(&mut self, topic: &Topic, added: u64) {
        if self.has_sent(added) {
            self.changed.insert(topic.clone());
        }
    }

    /// Asks for pings until the peer has confirmed `version`.
    pub(crate) fn await_version(&mut self, version: u64) {
        self.awaited = version;
    }

    /// Returns the next announcement, if there is one and the window has room for it.
    pub(crate) fn next_announcement(&mut self, own: &OwnTopics) -> Option<Announcement> {
        let (before, mut changes) = (self.sent, Vec::new());
        let unconfirmed = before.bytes.wrapping_sub(self.confirmed.bytes);
        let mut bytes = 0;
        while unconfirmed < WINDOW_BYTES
            && before.parts - self.confirmed.parts < WINDOW_PARTS
            && bytes < PART_BYTES
            && let Some(change) = self.next_change(own, unconfirmed < WINDOW_BYTES / 4)
        {
            bytes += CHANGE_BYTES + change.0.as_str().len();
            changes.push(change);
        }
        self.sent.bytes = before.bytes.wrapping_add(bytes);
        self.sent.parts += u64::from(bytes > 0);
        let completes = self.sent.is_complete && !before.is_complete;
        (completes || !changes.is_empty()).then_some(Announcement { changes, completes })
    }

    fn next_change(
        &mut self,
        own: &OwnTopics,
        with_old: bool,
    ) -> Option<(Topic, Option<Subscribed>)> {
        if let Some(topic) = self.changed.pop_first() {
            // A topic that was added again is sent in its turn.
            let kept = own.by_name.get(&topic).filter(|it| self.has_sent(it.added));
            return Some((topic, kept.map(|it| own.describe(it))));
        }
        let topic = if let Some((added, topic)) = own.oldest(self.new, u64::MAX) {
            self.new = added;
            self.sent.version = self.sent.version.max(added);
            topic
        } else {
            self.sent.version = own.version;
            let oldest = own.oldest(self.old, self.linked_at);
            self.sent.is_complete |= oldest.is_none();
            let (added, topic) = oldest.filter(|_| with_old)?;
            self.old = added;
            topic
        };
        Some((topic.clone(), Some(own.describe(&own.by_name[topic]))))
    }

    /// Returns the token of a ping, if one is due. The peer answers after it has handled everything before it.
    pub(crate) fn next_ping(&mut self) -> Option<u64> {
        let pinged = self.pings.back().unwrap_or(&self.confirmed);
        let is_awaited =
            self.pings.is_empty() && pinged.version < self.awaited.min(self.sent.version);
        let is_due = is_awaited
            || self.sent.bytes.wrapping_sub(pinged.bytes) >= PART_BYTES
            || self.sent.parts - pinged.parts >= WINDOW_PARTS / 4
            || self.sent.is_complete != pinged.is_complete;
        is_due.then(|| {
            self.pings.push_back(self.sent);
            FIRST_TOKEN + self.pongs + self.pings.len() as u64
        })
    }

    /// Handles the answer to a ping. Returns whether the ping was one of [`Self::next_ping`].
    pub(crate) fn ponged(&mut self, token: u64) -> bool {
        let is_next = token == FIRST_TOKEN + self.pongs + 1;
        let Some(progress) = self.pings.pop_front_if(|_| is_next) else { return false };
        self.pongs += 1;
        self.confirmed = progress;
        true
    }
}

#[cfg(test)]
mod tests;
