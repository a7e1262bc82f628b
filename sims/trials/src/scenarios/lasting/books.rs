//! The answers and the readiness of each node, and the invariants that judge them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_ownership::Ownership;
use umbel_sims::Host;

/// An actor that all nodes call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Singleton,
    Entity(u64),
    /// A durable actor of this shard.
    Revocable(u8),
    Leased(u8),
}

/// The experience of all nodes. Times are those of the world.
#[derive(Default)]
pub(super) struct Books {
    /// The machines that are ready.
    pub(super) ready: BTreeSet<usize>,
    /// The machines that have a lease, and are not ready.
    giving_way: BTreeSet<usize>,
    /// The machine and the time of each change to that state.
    gave_way: Vec<(usize, Duration)>,
    /// The highest answer of each actor.
    counts: BTreeMap<Target, u64>,
    /// The time of each actor's last answer to each machine.
    served: BTreeMap<(usize, Target), Duration>,
    lost_state: Option<Target>,
}

impl Target {
    pub(super) fn is_durable(self) -> bool {
        matches!(self, Self::Revocable(_) | Self::Leased(_))
    }
}

impl Books {
    pub(super) fn count(&self, target: Target) -> u64 {
        self.counts.get(&target).copied().unwrap_or_default()
    }

    /// Records an answer. `known` is the highest one before the call.
    pub(super) fn answered(&mut self, host: &Host, target: Target, known: u64, count: u64) {
        // A singleton starts anew in each move.
        if count <= known && target != Target::Singleton {
            self.lost_state = Some(target);
        }
        self.counts.insert(target, count.max(self.count(target)));
        self.served.insert((host.number(), target), host.now());
    }

    pub(super) fn observe(&mut self, host: &Host, owned: &Ownership) {
        let machine = host.number();
        if owned.is_ready() {
            self.ready.insert(machine);
            self.giving_way.remove(&machine);
        } else {
            self.ready.remove(&machine);
            if owned.has_lease() && self.giving_way.insert(machine) {
                self.gave_way.push((machine, host.now()));
            }
        }
    }

    /// Checks that each actor for which `is_served` holds has lately answered each ready node.
    pub(super) fn ready_nodes_serve(
        &self,
        now: Duration,
        age_max: Duration,
        is_served: impl Fn(Target) -> bool,
    ) -> Result<(), String> {
        for &machine in &self.ready {
            for &target in self.counts.keys().filter(|it| is_served(**it)) {
                let at = self.served.get(&(machine, target)).copied().unwrap_or_default();
                if now > at + age_max {
                    return Err(format!(
                        "n{machine} is ready, but {target:?} has not answered it since {at:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) fn gave_way_at_most(&self, times: usize) -> Result<(), String> {
        if self.gave_way.len() > times {
            return Err(format!("these machines have given way: {:?}", self.gave_way));
        }
        Ok(())
    }

    pub(super) fn states_are_kept(&self) -> Result<(), String> {
        self.lost_state.map_or(Ok(()), |target| Err(format!("{target:?} has lost its state")))
    }
}
