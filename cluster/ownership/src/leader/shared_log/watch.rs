//! The decision to claim the shared log. A wrong one costs time, and is never unsafe.

use std::time::Duration;

use super::HEARTBEAT;
use super::records::Head;
use crate::migrate;

/// Time for which a candidate waits for each one before it.
const STAGGER: Duration = Duration::from_millis(500);

/// Number of candidates that have a time of their own.
const RANKS: usize = 4;

/// The things that a node has seen of the leader's writes.
pub(super) struct Watch {
    leader_timeout: Duration,
    /// The longest time between two writes of a leader.
    heartbeat: Duration,
    stamp: Option<i64>,
    /// The time for which the stamp has stood still.
    still: Duration,
    /// The time for which the head has given a reason for a claim.
    invited: Option<Duration>,
    /// The number of claims in a row that no write has followed.
    claims: u32,
    /// The last write of a leader that is gone.
    abandoned: Option<i64>,
    /// True if the last write that this node has seen happen was that of a leader with followers.
    has_followers: bool,
    /// The index of the last head that was not vacant. An older vacant head is from a backup, so a leader may still run.
    led_index: u64,
}

/// The node that watches.
pub(super) struct Candidate {
    /// The index of its copy of the table, before the read.
    pub(super) index: u64,
    /// The number of its group's nodes that it hears, with itself. It is zero if the node has never followed a leader.
    pub(super) reach: usize,
    pub(super) has_leader: bool,
    /// The number of candidates before it.
    pub(super) rank: usize,
}

impl Watch {
    pub(super) fn new(leader_timeout: Duration, heartbeat: Duration) -> Self {
        Self {
            leader_timeout,
            heartbeat,
            stamp: None,
            still: Duration::ZERO,
            invited: None,
            claims: 0,
            abandoned: None,
            has_followers: false,
            led_index: 0,
        }
    }

    /// Begins anew after a failed read, because the leader needs its chance when the database returns.
    pub(super) fn reset(&mut self) {
        let Self { leader_timeout, heartbeat, has_followers, led_index, .. } = *self;
        *self = Self { has_followers, led_index, ..Self::new(leader_timeout, heartbeat) };
    }

    /// Returns whether a leader has written so recently that no candidate may replace it.
    pub(super) fn is_written(&self) -> bool {
        self.still < self.leader_timeout
    }

    /// Returns whether a node has written since the last observation.
    pub(super) fn has_moved(&self, stamp: Option<i64>) -> bool {
        self.stamp.is_some() && self.stamp != stamp
    }

    /// Treats the log as vacant, unless the leader writes again after this head.
    pub(super) fn suspect(&mut self, head: &Head) {
        self.abandoned = Some(head.stamp);
    }

    /// Counts the wait for the candidate's turn anew, so that candidates that cannot claim yet keep their order.
    pub(super) fn postpone(&mut self) {
        self.invited = None;
        self.still = self.still.min(self.stillness_max());
    }

    /// Returns the time for which the stamp may stand still before the first candidate claims.
    fn stillness_max(&self) -> Duration {
        // Each claimer gets more time than the last one, in case the log is slow to read.
        self.leader_timeout * self.claims.clamp(1, 8)
    }

    /// Takes the result of a read, and returns whether the candidate should claim the log. `pause` is the
    /// time between two reads: that of a slow read counts against no leader.
    pub(super) fn observe(
        &mut self,
        pause: Duration,
        stamp: Option<i64>,
        head: Option<&Head>,
        candidate: &Candidate,
    ) -> bool {
        // A node that has a table has found a backup, and must not leave the log to a node of that time.
        let is_of_old_nodes =
            candidate.index == 0 && head.is_some_and(|head| migrate::is_old_head(head.format));
        let head = head.filter(|head| Some(head.stamp) == stamp);
        if let Some(head) = head.filter(|_| self.has_moved(stamp)) {
            self.has_followers = head.reach > 1;
        }
        if let Some(head) = head.filter(|head| !head.is_vacant) {
            self.led_index = head.index;
        }
        if std::mem::replace(&mut self.stamp, stamp) == stamp {
            self.still += pause;
        } else {
            self.still = Duration::ZERO;
            self.claims = if head.is_some() { 0 } else { self.claims.saturating_add(1) };
        }
        let grace = match head {
            _ if is_of_old_nodes => None,
            None => stamp.is_none().then_some(Duration::ZERO),
            Some(head) if head.is_vacant && head.index >= self.led_index => Some(Duration::ZERO),
            Some(head) if head.index < candidate.index => Some(Duration::ZERO),
            // The larger side of a partition gets the lead. Nodes notice a death at different times.
            Some(head) if head.reach < candidate.reach => {
                Some(if candidate.has_leader { self.leader_timeout } else { Duration::ZERO })
            }
            Some(head) if self.abandoned == stamp => {
                // Otherwise the leader may run with half of the nodes, or in a new incarnation, and will write again.
                let is_most = candidate.reach < head.reach && 2 * candidate.reach > head.reach;
                Some(if is_most { Duration::ZERO } else { self.heartbeat + HEARTBEAT })
            }
            Some(_) => None,
        };
        self.invited = grace.map(|_| self.invited.map_or(Duration::ZERO, |time| time + pause));
        // The followers go first. A stranger that leads could not reach them, and they would lose their leases.
        let yields = is_of_old_nodes || (self.has_followers && candidate.reach == 0);
        let followers = if yields { RANKS + 1 } else { 0 };
        let turn = STAGGER * (followers + candidate.rank.min(RANKS)) as u32;
        self.still >= self.stillness_max() + turn
            || self.invited.zip(grace).is_some_and(|(invited, grace)| invited >= grace + turn)
    }
}

#[cfg(test)]
mod tests;
