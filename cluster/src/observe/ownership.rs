//! The ownership of a node as its observer sees it: the lease, the voters and the entities.

mod metrics;
mod steering;
#[cfg(test)]
mod tests;
mod tracker;

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;

pub use self::steering::Steering;
pub(crate) use self::tracker::Tracker;
use crate::observe::collect::sort;
use crate::observe::observer::Observer;
use crate::observe::schema::{Data, Entities, Finding, Request, Voter};
use crate::observe::text::clean;

/// The ownership of the observed node.
pub trait ObservedOwnership: Send + Sync {
    /// Returns its present state. Never waits.
    fn read(&self) -> OwnershipReading;
    /// Returns the id of each actor that runs entities, and the number of messages in their queues.
    fn backlogs(&self) -> Vec<(u64, u64)>;
    /// Carries out a change, within a limited time.
    fn steer(self: Arc<Self>, change: Steering) -> BoxFuture<'static, Result<(), String>>;
}

/// The state of a node's ownership at one moment.
#[derive(Clone, Debug, Default)]
pub struct OwnershipReading {
    /// The number of the node's lease, while it has one.
    pub lease: Option<u64>,
    /// Whether the node leaves, and so gives up its lease on purpose.
    pub is_leaving: bool,
    /// The leader that the node reaches, and the number of its time as the leader.
    pub leader: Option<(String, u64)>,
    /// The voters and spares, with their roles and their health.
    pub voters: Vec<Voter>,
    /// Number of further voters that may fail. `None` if the healthy ones are no majority.
    pub failures_tolerated: Option<u64>,
    /// A second quorum, if the node hears its leader.
    pub rival: Option<RivalReading>,
    /// The node's own journal, if it has one that works.
    pub journal: Option<JournalReading>,
    /// Whether an operator has paused the moves for balance.
    pub is_balancing_paused: bool,
    /// Number of names and shards that move from or to the node.
    pub moves: u64,
    /// The types of entities that the node offers. Their texts are not yet escaped.
    pub entities: Vec<Entities>,
    /// The shards of those types that run nowhere, each with the name of its type.
    pub unheld: Vec<(String, u16)>,
}

/// A quorum other than the node's.
#[derive(Clone, Debug)]
pub struct RivalReading {
    /// Its leader.
    pub leader: String,
    /// Whether it was formed before the node's own.
    pub is_older: bool,
    /// The way back to one quorum.
    pub advice: &'static str,
}

/// The use of a voter's disk since the voter started.
#[derive(Clone, Copy, Debug, Default)]
pub struct JournalReading {
    /// The size of the file.
    pub bytes: u64,
    /// Number of syncs.
    pub syncs: u64,
    /// The sum of their durations.
    pub sync_time: Duration,
}

impl OwnershipReading {
    pub(crate) fn is_led_by(&self, node: &str) -> bool {
        self.leader.as_ref().is_some_and(|(leader, _)| leader == node)
    }
}

impl Observer {
    /// Shows the node's ownership to operators until it is dropped.
    #[doc(hidden)]
    pub fn set_ownership(&self, ownership: Weak<dyn ObservedOwnership>) {
        self.state.lock().ownership = Some(ownership);
    }

    pub(crate) fn ownership(&self) -> Option<Arc<dyn ObservedOwnership>> {
        self.state.lock().ownership.as_ref()?.upgrade()
    }

    /// Reads the ownership, and makes the texts of its users safe to print.
    fn read_ownership(&self) -> Option<OwnershipReading> {
        let mut reading = self.ownership()?.read();
        for voter in &mut reading.voters {
            voter.seen_by.clone_from(&self.me);
        }
        for it in &mut reading.entities {
            (it.name, it.node) = (clean(&it.name), self.me.clone());
            it.hottest.iter_mut().for_each(|hot| hot.key = clean(&hot.key));
        }
        for (name, _) in &mut reading.unheld {
            *name = clean(name);
        }
        Some(reading)
    }

    /// Sets the metrics of the ownership, and returns its findings.
    pub(crate) fn sample_ownership(&self) -> Vec<Finding> {
        let Some(reading) = self.read_ownership() else { return Vec::new() };
        let (now_ms, tracker) = (self.uptime_ms(), &mut self.state.lock().tracker);
        let before = tracker.sample(now_ms, reading);
        metrics::export(&self.me, &before, tracker.last());
        tracker.findings(&self.me, now_ms)
    }

    /// Returns this node's account of the voters.
    pub(crate) fn voters(&self) -> Data {
        let Some(reading) = self.read_ownership() else { return Data::default() };
        let leader = reading.is_led_by(&self.me).then(|| self.me.clone());
        let OwnershipReading { mut voters, journal, is_balancing_paused, .. } = reading;
        if let (Some(own), Some(journal)) =
            (voters.iter_mut().find(|it| it.node == self.me), journal)
        {
            (own.log_bytes, own.sync_ms) = (Some(journal.bytes), self.state.lock().tracker.sync_ms);
        }
        Data { voters, leader, is_balancing_paused, ..Data::default() }
    }

    /// Returns this node's entities of the types that a request names.
    pub(crate) fn entities(&self, request: &Request) -> Data {
        let OwnershipReading { mut entities, is_balancing_paused, .. } =
            self.read_ownership().unwrap_or_default();
        entities.retain(|it| it.name.starts_with(&request.name));
        Data { entities, is_balancing_paused, ..Data::default() }
    }
}

/// Keeps one row for each voter, the leader first. The leader's account counts, because a voter that
/// is cut off takes itself for healthy. Only a node itself knows the figures of its disk.
pub(crate) fn merge_voters(voters: &mut Vec<Voter>) {
    let is_own = |it: &Voter| it.seen_by == it.node;
    let leaders: Vec<_> = voters
        .iter()
        .filter(|it| it.role == "leader" && is_own(it))
        .map(|it| it.node.clone())
        .collect();
    sort(voters, |it| ([leaders.contains(&it.seen_by).into(), is_own(it).into(), 0], ""));
    sort(voters, |it| ([0; 3], &it.node));
    voters.dedup_by(|other, best| {
        if other.node == best.node {
            best.log_bytes = best.log_bytes.or(other.log_bytes);
            best.sync_ms = best.sync_ms.or(other.sync_ms);
        }
        other.node == best.node
    });
    sort(voters, |it| ([(it.role == "leader").into(), it.votes().into(), 0], &it.node));
}
