//! The tells of one system that have waited for long.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::graph::{Party, Rank};
use super::survey::{Receiver, Sender};

/// The time for which a tell waits before it fails. A program may end the cycle by a timeout of its
/// own, which the detector cannot see.
const FAIL_AFTER: Duration = Duration::from_secs(10);

/// The tells that have waited for long.
#[derive(Default)]
pub(super) struct Tells {
    /// Each with the means to fail it. A failed one stays while the rest of its cycle waits.
    by_rank: BTreeMap<Rank, (Arc<Tell>, Option<oneshot::Sender<()>>)>,
    /// The parties of the failed tells, each with the depth of the sender's mailbox at the failure.
    failed: BTreeMap<Parties, Option<u64>>,
    /// The parties whose last tell has used up [`FAIL_AFTER`], each with the time of its end. The next one
    /// does not get that time again.
    overdue: BTreeMap<Parties, Instant>,
}

/// A tell that waits without a deadline.
pub(super) struct Tell {
    pub(super) sender: Sender,
    pub(super) receiver: Receiver,
    pub(super) parties: Parties,
    pub(super) since: Instant,
}

/// The sender and the receiver of a tell.
type Parties = (Party, Party);

impl Tells {
    /// Adds a tell. It is forgotten when the returned receiver of its failure is dropped.
    pub(super) fn add(&mut self, rank: Rank, tell: Arc<Tell>) -> oneshot::Receiver<()> {
        let (fail, failure) = oneshot::channel();
        self.by_rank.insert(rank, (tell, Some(fail)));
        failure
    }

    /// Returns each tell with its rank, and whether it has failed.
    pub(super) fn list(&self) -> Vec<(Rank, Arc<Tell>, bool)> {
        self.by_rank
            .iter()
            .map(|(rank, (tell, fail))| (*rank, tell.clone(), fail.is_none()))
            .collect()
    }

    /// Returns whether a tell between the same parties has failed, and the rest of its cycle still waits.
    pub(super) fn is_known_cycle(&mut self, tell: &Tell) -> bool {
        let Some(&before) = self.failed.get(&tell.parties) else { return false };
        // Waiting senders go on when half of a mailbox is read, which no report shows yet.
        let depths = tell.sender.depth().zip(before);
        if depths.is_some_and(|(now, before)| now < before && now <= before / 2) {
            self.failed.remove(&tell.parties);
            return false;
        }
        true
    }

    /// Removes and returns the tells that no longer wait, and the failed ones whose cycles have ended.
    pub(super) fn remove_ended(&mut self, now: Instant) -> Vec<Arc<Tell>> {
        self.overdue.retain(|_, ended| now - *ended < FAIL_AFTER);
        let ended = self.by_rank.extract_if(.., |_, (tell, fail)| match fail {
            Some(fail) => fail.is_closed(),
            None => !self.failed.contains_key(&tell.parties),
        });
        let mut tells = Vec::new();
        for (_, (tell, fail)) in ended {
            if fail.is_none() || now - tell.since >= FAIL_AFTER {
                self.overdue.insert(tell.parties, now);
            }
            tells.push(tell);
        }
        tells
    }

    /// Takes all tells that close a cycle, failed ones included. Fails those that have waited long enough.
    pub(super) fn fail(&mut self, closing: Vec<Rank>, now: Instant) {
        let before = std::mem::take(&mut self.failed);
        for rank in closing {
            let Some((tell, fail)) = self.by_rank.get_mut(&rank) else { continue };
            let is_due = now - tell.since >= FAIL_AFTER || self.overdue.contains_key(&tell.parties);
            if fail.take_if(|_| is_due).is_some_and(|fail| fail.send(()).is_ok()) {
                self.failed.insert(tell.parties, tell.sender.depth());
            } else if let Some(depth) = before.get(&tell.parties) {
                self.failed.insert(tell.parties, *depth);
            }
        }
    }
}
