//! The faults of real processes.

use std::time::Duration;

use umbel_sims::__private::Chance;
use umbel_sims::Fault;

use super::bounds::{FAULT_AFTER, RECOVERY_AFTER};

/// Draws faults from a seed. All faults of a simulated world are possible, except those of clocks,
/// because the processes share the clock of this machine.
pub(super) struct Faults {
    chance: Chance,
    nodes: usize,
}

impl Faults {
    pub(super) fn new(chance: Chance, nodes: usize) -> Self {
        Self { chance, nodes }
    }

    /// Returns the time until the next fault.
    pub(super) fn pause(&mut self) -> Duration {
        self.chance.between(FAULT_AFTER.0, FAULT_AFTER.1)
    }

    /// Returns the time until the next recovery.
    pub(super) fn time(&mut self) -> Duration {
        self.chance.between(RECOVERY_AFTER.0, RECOVERY_AFTER.1)
    }

    /// Returns the next fault.
    pub(super) fn draw(&mut self) -> Fault {
        let (chance, nodes) = (&mut self.chance, self.nodes);
        let node = chance.below(nodes);
        let other = (node + 1 + chance.below(nodes - 1)) % nodes;
        let mut up_to = |most: usize| 1 + chance.below(most) as u64;
        let (short, long) = (up_to(2_000), up_to(8_000));
        let (from, to, a, b) = (node, other, node, other);
        match chance.below(27) {
            0..4 => Fault::Kill { node, down_ms: short },
            4..6 => Fault::PowerLoss { node, down_ms: long },
            6 => Fault::Leave { node, down_ms: short },
            7..11 => Fault::Pause { node, ms: long },
            11 => Fault::Slow { node, turn_ms: 50 + chance.below(200) as u64, ms: long },
            12..15 => Fault::Cut { from, to, ms: long },
            15 => Fault::Partition { side: vec![node], ms: long },
            16..18 => Fault::Stall { from, to, ms: long },
            18..21 => Fault::Reset { a, b },
            21..23 => Fault::Blackhole { a, b },
            23..25 => Fault::HalfOpen { from, to, ms: long },
            25 => Fault::Delay { from, to, extra_ms: 1 + chance.below(500) as u64, ms: long },
            _ => Fault::SlowLink {
                from,
                to,
                bytes_per_second: 1_000 + chance.below(100_000) as u64,
                ms: long,
            },
        }
    }
}

/// Returns the kind of a fault in one word.
pub(super) fn kind(fault: &Fault) -> &'static str {
    match fault {
        Fault::Kill { .. } => "kill",
        Fault::PowerLoss { .. } => "power_loss",
        Fault::Leave { .. } => "leave",
        Fault::Pause { .. } => "pause",
        Fault::Slow { .. } => "slow",
        Fault::ClockJump { .. } => "clock_jump",
        Fault::ClockDrift { .. } => "clock_drift",
        Fault::DiskFull { .. } => "disk_full",
        Fault::DiskFails { .. } => "disk_fails",
        Fault::DiskSlow { .. } => "disk_slow",
        Fault::Cut { .. } => "cut",
        Fault::Partition { .. } => "partition",
        Fault::Stall { .. } => "stall",
        Fault::Reset { .. } => "reset",
        Fault::Blackhole { .. } => "blackhole",
        Fault::HalfOpen { .. } => "half_open",
        Fault::Delay { .. } => "delay",
        Fault::SlowLink { .. } => "slow_link",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::future::pending;

    use umbel_cluster::Node;
    use umbel_sims::{Planned, World};

    use super::*;

    #[test]
    fn a_seed_always_draws_the_same_faults_of_every_kind_but_clocks() {
        let draw = |seed| {
            let mut faults = Faults::new(Chance::new(seed), 3);
            (0..500).map(|_| faults.draw()).collect::<Vec<_>>()
        };
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
        let planned = draw(1).into_iter().map(|fault| Planned { at_ms: 0, fault }).collect();
        let world = World::new(0).nodes(3, |_| pending::<Result<Node, String>>());
        world.faults(umbel_sims::Faults::Planned(planned)).admits().unwrap();
        assert_eq!(draw(1).iter().map(kind).collect::<BTreeSet<_>>().len(), 13);
    }
}
