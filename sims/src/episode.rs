//! The faults since a cluster was last whole, and the nodes that they have spared.

use std::collections::BTreeSet;
use std::time::Duration;

use umbel_cluster::protocol::{MemberState, PeersConfig};

use crate::fault::Fault;
use crate::network_fault::NetworkFault;
use crate::plan::AnyFault;
use crate::standing::Standing;

/// The longest cut that costs no node its membership, with the default settings.
const SHORT_CUT_MS: u64 = 2_000;

/// The faults since a cluster was last whole, and the nodes that they have spared.
///
/// The effects of a fault outlast it: timers have grown, and verdicts are in transit. So a machine
/// or a path counts as affected until the whole cluster has been healthy for `silence_max`.
#[derive(Debug, Default)]
pub struct Episode {
    /// The number of machines, including those of clients.
    machines: usize,
    /// True if the cluster was whole before the first fault.
    began_whole: bool,
    whole_since: Option<Duration>,
    faults: usize,
    /// True if the first fault is a short cut.
    began_short: bool,
    /// True if a node has other than the default timeouts.
    is_tuned: bool,
    ping_interval: Duration,
    affected: BTreeSet<usize>,
    /// The affected paths, with the lower machine first.
    paths: BTreeSet<(usize, usize)>,
}

impl Episode {
    pub(crate) fn new(machines: usize) -> Self {
        Self { machines, ..Self::default() }
    }

    /// Records the settings of a node.
    pub(crate) fn configured(&mut self, config: &PeersConfig) {
        self.is_tuned |= *config != PeersConfig::default();
        self.ping_interval = self.ping_interval.max(config.ping_interval);
    }

    /// Records a fault.
    pub(crate) fn befell(&mut self, fault: &AnyFault) {
        // The store is no part of the cluster.
        if matches!(fault, AnyFault::Store(_)) {
            return;
        }
        if self.faults == 0 {
            self.began_short = cut_ms(fault).is_some_and(|ms| ms <= SHORT_CUT_MS);
        }
        (self.faults, self.whole_since) = (self.faults + 1, None);
        let fault = match fault {
            AnyFault::Basic(fault) => fault,
            AnyFault::Network(fault) => return self.affect(fault.machines()),
            // An operation affects its machines when it begins.
            AnyFault::Operation(_) | AnyFault::Store(_) | AnyFault::Process(_) => return,
        };
        match *fault {
            Fault::Kill { node, .. }
            | Fault::PowerLoss { node, .. }
            | Fault::Leave { node, .. }
            | Fault::Pause { node, .. }
            | Fault::Slow { node, .. }
            | Fault::ClockJump { node, .. }
            | Fault::ClockDrift { node, .. }
            | Fault::DiskFull { node, .. }
            | Fault::DiskFails { node, .. }
            | Fault::DiskSlow { node, .. } => self.affect((node, node)),
            Fault::Cut { from: a, to: b, .. }
            | Fault::Stall { from: a, to: b, .. }
            | Fault::HalfOpen { from: a, to: b, .. }
            | Fault::Delay { from: a, to: b, .. }
            | Fault::SlowLink { from: a, to: b, .. }
            | Fault::Reset { a, b }
            | Fault::Blackhole { a, b } => self.affect((a, b)),
            Fault::Partition { ref side, .. } => {
                let (named, others): (Vec<_>, Vec<_>) =
                    (0..self.machines).partition(|machine| side.contains(machine));
                self.affected.extend(if named.len() < others.len() { named } else { others });
            }
        }
    }

    /// Counts a path as affected, or a machine if both ends are the same.
    fn affect(&mut self, (a, b): (usize, usize)) {
        if a == b {
            self.affected.insert(a);
        } else {
            self.paths.insert((a.min(b), a.max(b)));
        }
    }

    /// Records that the node of a machine has ended or begun a new incarnation, for any reason.
    pub(crate) fn ended(&mut self, machine: usize) {
        (self.began_short, self.whole_since) = (false, None);
        self.affected.insert(machine);
    }

    /// Ends the episode if the cluster has been whole for long enough. `is_calm` is true if no
    /// fault affects the network any more.
    pub(crate) fn look(&mut self, now: Duration, nodes: &[Standing], is_calm: bool) {
        if !is_calm || nodes.len() < self.machines || !is_whole(nodes) {
            self.whole_since = None;
            return;
        }
        let since = *self.whole_since.get_or_insert(now);
        let is_first = self.faults == 0 && !self.began_whole;
        if is_first || nodes.iter().all(|node| now >= since + node.silence_max) {
            (self.began_whole, self.faults, self.began_short) = (true, 0, false);
            self.affected.clear();
            self.paths.clear();
        }
    }

    /// Returns the longest `ping_interval` of any node.
    pub(crate) fn ping_interval(&self) -> Duration {
        self.ping_interval
    }

    /// Returns whether the only fault is a cut that the settings of the nodes must survive.
    pub fn is_short_cut(&self) -> bool {
        self.began_whole && self.faults == 1 && self.began_short && !self.is_tuned
    }

    /// Returns whether no fault has affected two machines or the path between them.
    pub fn reach(&self, a: usize, b: usize) -> bool {
        let is_affected = [a, b].iter().any(|machine| self.affected.contains(machine));
        self.began_whole && !is_affected && !self.paths.contains(&(a.min(b), a.max(b)))
    }

    /// Returns whether a node has no reason to begin a new incarnation.
    ///
    /// It must reach a majority, because the smaller side of a partition yields. With a faulty path
    /// of its own and any second fault, the node may be on the smaller side for a moment.
    pub fn spares(&self, machine: usize) -> bool {
        let reached = (0..self.machines).filter(|other| self.reach(machine, *other)).count();
        let has_faulty_path = self.paths.iter().any(|(a, b)| [*a, *b].contains(&machine));
        let is_only_fault = self.paths.len() == 1 && self.affected.is_empty();
        2 * reached > self.machines && (!has_faulty_path || is_only_fault)
    }
}

/// Returns the duration of a fault that does nothing but cut paths.
fn cut_ms(fault: &AnyFault) -> Option<u64> {
    match *fault {
        AnyFault::Basic(Fault::Cut { ms, .. } | Fault::Partition { ms, .. })
        | AnyFault::Network(
            NetworkFault::OneWayCut { ms, .. }
            | NetworkFault::PairCut { ms, .. }
            | NetworkFault::HostCut { ms, .. },
        ) => Some(ms),
        _ => None,
    }
}

/// Returns whether all nodes run, are linked with each other, and suspect no member.
fn is_whole(nodes: &[Standing]) -> bool {
    nodes.iter().all(|one| {
        let mut others = nodes.iter().filter(|other| other.machine != one.machine);
        !one.is_paused
            && others.all(|other| one.linked.contains(&other.node))
            && one.members.iter().all(|member| member.state == MemberState::Alive)
    })
}

#[cfg(test)]
pub(crate) mod tests;
