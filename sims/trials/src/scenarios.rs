//! The scenarios of `umbel-sim`.

pub(crate) mod actors;
mod agents;
mod attention;
mod busy;
mod database;
mod durable;
mod failover;
mod lasting;
mod leases;
mod live;
mod network;
mod operations;
mod outsiders;
pub(crate) mod ownership;
mod planted;
pub(crate) mod services;
mod standard;

use std::fmt;

use umbel_sims::__private::{TrialWorld, twice};
use umbel_sims::{Faults, NotAdmitted, Outcome, Planned, World};

#[cfg(unix)]
pub(crate) use self::standard::all_answer;
use crate::decisions::{self, Decisions};
use crate::invariants;
use crate::mutant::{Mutant, Plant};

/// A scenario, which is run with many seeds.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name.
    pub name: &'static str,
    /// A description in one line.
    pub about: &'static str,
    kind: Kind,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Decisions(Option<decisions::Mutant>),
    Leases(Option<leases::Mutant>),
    World {
        world: fn(u64) -> World,
        mutants: &'static [Mutant],
        planted: Option<Mutant>,
        explores: bool,
    },
}

/// Options of a run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The faults to use instead of the [`Fault`](umbel_sims::Fault)s that are drawn from the seed. To
    /// replace faults of all kinds, pass a plan to the world of [`Scenario::world`].
    pub faults: Option<Vec<Planned>>,
    /// True to keep [`Outcome::lines`].
    pub keep_lines: bool,
}

/// Returns all scenarios, the standard one first.
#[must_use]
pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario {
            name: standard::NAME,
            about: "three whole nodes for ten seconds, supervised players, asks, tells, topics; four faults",
            kind: Kind::of(standard::world, &Mutant::OF_CAST),
        },
        Scenario {
            name: standard::CHURN,
            about: "five whole nodes for twenty seconds, the same application; twelve faults",
            kind: Kind::of(standard::churn, &Mutant::OF_CAST),
        },
        Scenario {
            name: services::worlds::NAME,
            about: "three whole nodes for ten seconds, services that are killed, calls of them; four faults",
            kind: Kind::of(services::worlds::world, &Mutant::OF_SERVICES),
        },
        Scenario {
            name: services::worlds::RELOAD,
            about: "three whole nodes for ten seconds, modules that are replaced, calls of them; four faults",
            kind: Kind::of(services::worlds::reload, &Mutant::OF_RELOAD),
        },
        Scenario {
            name: attention::NAME,
            about: "three observed nodes for ten seconds; four faults, and no alarm ten seconds after them",
            kind: Kind::of(attention::world, &[]),
        },
        Scenario {
            name: Decisions::NAME,
            about: "the cluster's state machines alone: three to five nodes, 20 seconds, up to twelve faults",
            kind: Kind::Decisions(None),
        },
        Scenario {
            name: ownership::OWNERSHIP,
            about: "three whole nodes for ten seconds, a singleton, a unique name, entities; five faults",
            kind: Kind::of(ownership::ownership, &Mutant::OF_OWNERSHIP),
        },
        Scenario {
            name: ownership::SHARDING,
            about: "the same application while nodes leave and return; no message may be lost",
            kind: Kind::of(ownership::sharding, &Mutant::OF_SHARDING),
        },
        Scenario {
            name: ownership::DISKLESS,
            about: "the same application with a shared log instead of voters; five faults, three of the store",
            kind: Kind::of(ownership::diskless, Mutant::OF_DISKLESS),
        },
        Scenario {
            name: outsiders::NAME,
            about: "two nodes serve while three others start on a copy of their database, or on the same one without a path",
            kind: Kind::of(outsiders::world, &Mutant::OF_OUTSIDERS),
        },
        Scenario {
            name: leases::NAME,
            about: "the state machines of ownership alone: pauses, drifting clocks, deposed leaders",
            kind: Kind::Leases(None),
        },
        Scenario {
            name: agents::NAME,
            about: "agents that pay, delegate, publish and loop; model outages, four crashes or disk faults",
            kind: Kind::of(agents::world, &Mutant::OF_AGENTS),
        },
        Scenario {
            name: network::NAME,
            about: "five whole nodes for twenty seconds, asks, a topic, a singleton; two faults of a connection or path",
            kind: Kind::of(network::world, &Mutant::OF_NETWORK),
        },
        Scenario {
            name: operations::NAME,
            about: "busy entities and slow disks while nodes restart, get new disks, are added and removed",
            kind: Kind::of(operations::world, &Mutant::OF_OPERATIONS),
        },
        Scenario {
            name: durable::NAME,
            about: "a bank of durable actors for ten seconds; three faults of nodes, and three of the store",
            kind: Kind::of(durable::world, &Mutant::OF_DURABLE),
        },
        Scenario {
            name: busy::NAME,
            about: "the worlds of other scenarios with control threads; a busy application costs no lease and no membership",
            kind: Kind::of(busy::world, &[Mutant::NoControlThread]),
        },
        Scenario {
            name: failover::NAME,
            about: "durable actors with and without outside effects; one node is killed, cut off, paused or started twice",
            kind: Kind::of(failover::world, &Mutant::OF_FAILOVER),
        },
        Scenario {
            name: lasting::NAME,
            about: "one of four nodes lacks its store or a link for half a minute; each ready node serves all keys meanwhile",
            kind: Kind::of(lasting::world, Mutant::OF_LASTING),
        },
        Scenario {
            name: live::NAME,
            about: "feeds of events, watches, streamed answers and presence; seven faults, and restores, expiry or purges",
            kind: Kind::of(live::world, Mutant::OF_LIVE),
        },
    ]
}

impl Kind {
    fn of(world: fn(u64) -> World, mutants: &'static [Mutant]) -> Self {
        Self::World { world, mutants, planted: None, explores: false }
    }
}

impl Scenario {
    /// Returns the scenario with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        scenarios().into_iter().find(|scenario| scenario.name == name)
    }

    /// Returns the names of the bugs that can be planted in this scenario, to see them caught.
    #[must_use]
    pub fn mutants(&self) -> Vec<String> {
        match self.kind {
            Kind::Decisions(_) => named(decisions::Mutant::EVERY),
            Kind::Leases(_) => named(&leases::Mutant::ALL),
            Kind::World { mutants, .. } => named(mutants),
        }
    }

    /// Returns the scenario with a planted bug, or `None` if it has no bug of that name.
    #[must_use]
    pub fn mutant(mut self, name: &str) -> Option<Self> {
        let at = self.mutants().iter().position(|mutant| mutant == name)?;
        match &mut self.kind {
            Kind::Decisions(planted) => *planted = Some(decisions::Mutant::EVERY[at]),
            Kind::Leases(planted) => *planted = Some(leases::Mutant::ALL[at]),
            Kind::World { mutants, planted, .. } => *planted = Some(mutants[at]),
        }
        Some(self)
    }

    /// Sets whether the seeds draw schedules, themes and interruptions, as those of [`check`](umbel_sims::check()) do.
    #[must_use]
    pub fn exploring(mut self, is_on: bool) -> Self {
        if let Kind::World { explores, .. } = &mut self.kind {
            *explores = is_on;
        }
        self
    }

    /// Checks before a run whether these faults can occur in this scenario.
    ///
    /// # Errors
    /// Returns the first fault that cannot occur, and the reason.
    pub fn admits(&self, seed: u64, faults: &[Planned]) -> Result<(), NotAdmitted> {
        self.world(seed)?.faults(Faults::Planned(faults.to_vec())).admits()
    }

    /// Returns the world of one seed, with the planted bug.
    ///
    /// # Errors
    /// Returns [`NotAdmitted::Drawn`] for a scenario of state machines alone, which has no world.
    pub fn world(&self, seed: u64) -> Result<World, NotAdmitted> {
        let Kind::World { world, planted, explores, .. } = self.kind else {
            return Err(NotAdmitted::Drawn { scenario: self.name });
        };
        let world = planted
            .into_iter()
            .fold(world(seed).strict().judged_by(invariants::all), World::mutant);
        Ok(if explores { world.explored() } else { world })
    }

    /// Runs one seed. If it fails, reduces its faults to the fewest and mildest that still fail.
    #[must_use]
    pub fn run(&self, seed: u64, options: &Options) -> Outcome {
        match self.world_with(seed, options) {
            Some(world) => world.run(),
            None => {
                let outcome = self.run_machines(seed, options.keep_lines);
                if outcome.ok { outcome } else { self.run_machines(seed, true) }
            }
        }
    }

    /// Runs one seed without reducing a failure.
    #[must_use]
    pub fn run_once(&self, seed: u64, options: &Options) -> Outcome {
        match self.world_with(seed, options) {
            Some(world) => world.run_once(),
            None => self.run_machines(seed, options.keep_lines),
        }
    }

    /// Runs one seed twice without reducing a failure: see [`World::run_twice`].
    #[must_use]
    pub fn run_twice(&self, seed: u64, options: &Options) -> Outcome {
        match self.world_with(seed, options) {
            Some(world) => world.run_twice(),
            None => twice(options.keep_lines, |it| self.run_machines(seed, it.keep_lines)),
        }
    }

    fn world_with(&self, seed: u64, options: &Options) -> Option<World> {
        let mut world = self.world(seed).ok()?;
        if let Some(faults) = &options.faults {
            world = world.faults(Faults::Planned(faults.clone()));
        }
        Some(if options.keep_lines { world.keep_lines() } else { world })
    }

    /// Runs a scenario of state machines alone.
    fn run_machines(&self, seed: u64, keep_lines: bool) -> Outcome {
        if let Kind::Leases(mutant) = self.kind {
            return leases::run(seed, mutant, keep_lines);
        }
        let mut decisions = Decisions::new();
        if let Kind::Decisions(Some(mutant)) = self.kind {
            decisions = decisions.mutant(mutant);
        }
        if keep_lines { decisions.keep_lines() } else { decisions }.run(seed)
    }
}

fn named(mutants: &[impl fmt::Debug]) -> Vec<String> {
    mutants.iter().map(|mutant| format!("{mutant:?}")).collect()
}
