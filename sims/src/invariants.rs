//! The invariants of a world under faults: one file each. They are pure, and judge records and
//! snapshots.

mod agreement;
mod bounds;
mod down_is_final;
mod durable;
mod feeds;
mod life_cycle;
mod links_carry;
mod lives_grow;
mod living_entries;
mod members_stay;
mod tasks_end;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::supervision::__private::contained;

pub use self::agreement::disagreement;
use self::bounds::Bounds;
pub use self::bounds::Limits;
use self::down_is_final::DownIsFinal;
pub(crate) use self::durable::{Content, Ledger};
pub(crate) use self::feeds::{FEEDS_CATCH_UP, FEEDS_EXACT, Feeds, Timeline};
use self::life_cycle::LifeCycle;
pub(crate) use self::life_cycle::{Audits, WAITS_END};
use self::links_carry::LinksCarry;
use self::lives_grow::LivesGrow;
use self::living_entries::LivingEntries;
use self::members_stay::MembersStay;
use self::tasks_end::TasksEnd;
use crate::assertions::with_panics;
use crate::outcome::Violation;
use crate::record::Recorded;
use crate::snapshot::Snapshot;

/// Collects the violations that invariants report.
pub struct Findings<'a> {
    /// The time of what is reported.
    pub now: Duration,
    /// The violations so far.
    pub found: &'a mut Vec<Violation>,
}

impl Findings<'_> {
    /// Reports a violation.
    pub fn report(&mut self, invariant: &str, what: String) {
        let at_seconds = self.now.as_secs_f64();
        self.found.push(Violation { invariant: invariant.to_owned(), at_seconds, what });
    }
}

/// An invariant.
pub trait Invariant {
    /// Receives an event.
    fn happened(&mut self, _: &Recorded, _: &mut Findings<'_>) {}

    /// Receives a snapshot, several times a second.
    fn stands(&mut self, _: &Snapshot<'_>, _: &mut Findings<'_>) {}

    /// Receives a snapshot after each commit of the store.
    fn committed(&mut self, _: &Snapshot<'_>, _: &mut Findings<'_>) {}

    /// Receives the last snapshot, when the faults have ended, all nodes agree, and all clients are
    /// done.
    fn settled(&mut self, _: &Snapshot<'_>, _: &mut Findings<'_>) {}
}

/// All invariants, including those of the user. They judge only what is recorded.
pub(crate) struct Invariants(Vec<Box<dyn Invariant>>);

impl Invariants {
    pub(crate) fn new(own: Vec<Box<dyn Invariant>>, limits: Limits) -> Self {
        let mut all: Vec<Box<dyn Invariant>> = vec![
            Box::new(LivesGrow::default()),
            Box::new(DownIsFinal::default()),
            Box::new(LivingEntries::default()),
            Box::new(LifeCycle),
            Box::new(Bounds(limits)),
        ];
        all.extend(own);
        Self(all)
    }

    /// Adds the checks of the user.
    pub(crate) fn check(&mut self, checks: &[Check]) {
        self.0.extend(checks.iter().cloned().map(|check| Box::new(check) as Box<dyn Invariant>));
    }

    /// Adds the invariants that know the faults of a simulated world. They come first, because the
    /// others may rely on their updates of the episode.
    pub(crate) fn check_network(&mut self) {
        self.0.insert(0, Box::new(MembersStay::default()));
        self.0.insert(1, Box::new(LinksCarry::default()));
    }

    /// Adds the invariant for programs that have no tasks but Umbel's.
    pub(crate) fn check_tasks(&mut self) {
        self.0.push(Box::new(TasksEnd));
    }

    pub(crate) fn committed(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for invariant in &mut self.0 {
            invariant.committed(snapshot, findings);
        }
    }

    pub(crate) fn happened(&mut self, what: &Recorded, findings: &mut Findings<'_>) {
        for invariant in &mut self.0 {
            invariant.happened(what, findings);
        }
    }

    pub(crate) fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for invariant in &mut self.0 {
            invariant.stands(snapshot, findings);
        }
    }

    pub(crate) fn settled(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        for invariant in &mut self.0 {
            invariant.settled(snapshot, findings);
        }
    }
}

/// A user's check. An error describes the violation.
type Holds = dyn Fn(&Snapshot<'_>) -> Result<(), String> + Send + Sync;

/// An invariant of the user.
#[derive(Clone)]
pub(crate) struct Check {
    name: String,
    in_the_end: bool,
    holds: Arc<Holds>,
}

impl Check {
    pub(crate) fn always(
        name: String,
        holds: impl Fn(&Snapshot<'_>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Self { name, in_the_end: false, holds: Arc::new(holds) }
    }

    pub(crate) fn finally(
        name: String,
        holds: impl Fn(&Snapshot<'_>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        Self { in_the_end: true, ..Self::always(name, holds) }
    }

    /// Turns a panic of the check, such as that of an `assert!`, into its error.
    pub(crate) fn catch_panics(&mut self) {
        let holds = self.holds.clone();
        self.holds = Arc::new(move |snapshot| {
            let (held, mut panics) = with_panics(|| contained::run(|| holds(snapshot)));
            held.unwrap_or_else(|text| Err(panics.pop().map_or(text, |it| it.to_string())))
        });
    }

    fn look(&self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        if let Err(what) = (self.holds)(snapshot) {
            findings.report(&self.name, what);
        }
    }
}

impl Invariant for Check {
    fn committed(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        self.stands(snapshot, findings);
    }

    fn stands(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        if !self.in_the_end {
            self.look(snapshot, findings);
        }
    }

    fn settled(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings<'_>) {
        if self.in_the_end {
            self.look(snapshot, findings);
        }
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Check").field(&self.name).finish()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use umbel_cluster::protocol::{
        Entry, Incarnation, InterestView, NodeId, PeersConfig, RegisteredView, RegistryView,
    };

    use super::*;
    use crate::record::Record;
    use crate::standing::Standing;

    pub(super) fn life(name: &str, number: u64) -> NodeId {
        let name = name.parse().expect("tests use names that are ones");
        NodeId { name, incarnation: Incarnation(number) }
    }

    pub(crate) fn standing(machine: usize, name: &str, number: u64) -> Standing {
        Standing {
            machine,
            node: life(name, number),
            awake_since: Duration::ZERO,
            is_paused: false,
            silence_max: PeersConfig::default().silence_max,
            linked: Vec::new(),
            members: Vec::new(),
            registry: RegistryView { entries: Vec::new() },
            topics: InterestView { topics: Vec::new() },
            open_asks: 0,
            unread: Vec::new(),
            unsent: Vec::new(),
            top_level_actors: 0,
            tasks: None,
        }
    }

    pub(super) fn entry(name: &str, number: u64) -> RegisteredView {
        let entry = Entry::new("schema".try_into().expect("a short text is one"));
        let (name, node) = ("text".try_into().expect("a short text is one"), life(name, number));
        RegisteredView { name, node, actor: 1, entry }
    }

    /// Returns the records as if the first process on the first machine had made them at the start.
    pub(super) fn recorded(told: &[Record]) -> Vec<Recorded> {
        let told = told.iter().cloned();
        let at = Duration::ZERO;
        told.map(|record| Recorded { at, machine: 0, process: 1, record }).collect()
    }

    /// Returns the number of violations in these records, followed by snapshots at the given
    /// seconds.
    pub(super) fn judged<I: Invariant + Default>(
        told: &[Recorded],
        nodes: &[Standing],
        looks: &[u64],
    ) -> usize {
        let (mut invariant, mut found) = (I::default(), Vec::new());
        for recorded in told {
            let mut findings = Findings { now: recorded.at, found: &mut found };
            invariant.happened(recorded, &mut findings);
        }
        for seconds in looks {
            let (now, deaths) = (Duration::from_secs(*seconds), BTreeMap::new());
            let snapshot = Snapshot { now, nodes, deaths: &deaths, shared: None };
            invariant.stands(&snapshot, &mut Findings { now, found: &mut found });
        }
        found.len()
    }

    pub(super) fn looked<I: Invariant + Default>(
        told: &[Record],
        nodes: &[Standing],
        looks: &[u64],
    ) -> usize {
        judged::<I>(&recorded(told), nodes, looks)
    }

    pub(super) fn found<I: Invariant + Default>(told: &[Record]) -> usize {
        judged::<I>(&recorded(told), &[], &[])
    }
}
