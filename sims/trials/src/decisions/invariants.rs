//! The invariants of the decisions under faults: one file each. They are pure, and judge events and
//! snapshots.

mod converges;
mod dead_stay_dead;
mod down_is_final;
mod lives_grow;
mod living_entries;
mod one_link;
mod stay_members;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_cluster::protocol::{
    Entry, EntryKey, LinkId, MemberEvent, MemberState, NodeId, NodeName, Registry, RegistryEvent,
};
use umbel_sims::Violation;

use self::converges::Converges;
use self::dead_stay_dead::DeadStayDead;
use self::down_is_final::DownIsFinal;
use self::lives_grow::LivesGrow;
pub(crate) use self::living_entries::COUNT;
use self::living_entries::LivingEntries;
use self::one_link::OneLink;
use self::stay_members::StayMembers;

/// An event that a node was notified of.
#[derive(Clone, Debug)]
pub(crate) enum Happening<'a> {
    Up {
        peer: &'a NodeId,
        link: LinkId,
    },
    Down {
        peer: &'a NodeId,
        link: LinkId,
    },
    Entry(&'a RegistryEvent),
    Member(&'a MemberEvent),
    Superseded {
        by: &'a NodeName,
    },
    /// The node begins a new incarnation, because the others have declared it down.
    Renewed {
        me: &'a NodeId,
    },
}

/// The state of all nodes at one moment.
pub(crate) struct Snapshot<'a> {
    pub(crate) now: Duration,
    /// The running nodes, in order.
    pub(crate) running: Vec<View<'a>>,
    /// The end of each incarnation that has ended.
    pub(crate) deaths: &'a BTreeMap<NodeId, Duration>,
}

/// A running node.
pub(crate) struct View<'a> {
    pub(crate) id: &'a NodeId,
    pub(crate) is_paused: bool,
    /// The time since which the node runs without a pause.
    pub(crate) awake_since: Duration,
    pub(crate) up: &'a BTreeMap<NodeName, (NodeId, LinkId)>,
    /// The members that the node was notified of and that have not left and are not down.
    pub(crate) members: &'a BTreeMap<NodeId, MemberState>,
    pub(crate) registry: &'a Registry,
    pub(crate) own: &'a BTreeMap<EntryKey, Entry>,
}

/// Collects the violations that invariants report.
pub(crate) struct Findings<'a> {
    pub(crate) now: Duration,
    pub(crate) found: &'a mut Vec<Violation>,
}

impl Findings<'_> {
    fn report(&mut self, invariant: &'static str, what: String) {
        let (invariant, at_seconds) = (invariant.to_owned(), self.now.as_secs_f64());
        self.found.push(Violation { invariant, at_seconds, what });
    }
}

/// An invariant.
trait Invariant {
    /// Receives an event of `node`.
    fn happened(&mut self, _node: &View<'_>, _what: &Happening<'_>, _: &mut Findings<'_>) {}

    /// Receives a snapshot, several times a second.
    fn stands(&mut self, _: &Snapshot<'_>, _: &mut Findings<'_>) {}

    /// Receives the last snapshot, after the faults and some time to settle.
    fn settled(&mut self, _: &Snapshot<'_>, _: &mut Findings<'_>) {}
}

/// All invariants.
pub(crate) struct Invariants(Vec<Box<dyn Invariant>>);

impl Invariants {
    pub(crate) fn new() -> Self {
        Self(vec![
            Box::new(OneLink::default()),
            Box::new(LivesGrow::default()),
            Box::new(DeadStayDead::default()),
            Box::new(DownIsFinal::default()),
            Box::new(LivingEntries::default()),
            Box::new(Converges),
        ])
    }

    /// Adds the invariant that these nodes stay members.
    pub(crate) fn expect_members(&mut self, healthy: BTreeSet<NodeName>) {
        self.0.push(Box::new(StayMembers(healthy)));
    }

    /// Returns an empty set, which takes the place of the others while they run.
    pub(crate) fn none() -> Self {
        Self(Vec::new())
    }

    pub(crate) fn happened(
        &mut self,
        node: &View<'_>,
        what: &Happening<'_>,
        findings: &mut Findings<'_>,
    ) {
        for invariant in &mut self.0 {
            invariant.happened(node, what, findings);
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

/// Returns whether all nodes have settled, as [`Invariants::settled`] requires.
pub(crate) fn has_converged(snapshot: &Snapshot<'_>) -> bool {
    converges::difference(snapshot).is_none()
}

#[cfg(test)]
mod fixture {
    use umbel_cluster::protocol::{Incarnation, ReplicaLimits};

    use super::*;

    /// Returns an incarnation of a node.
    pub(super) fn life(name: &str, life: u64) -> NodeId {
        NodeId { name: name.parse().unwrap(), incarnation: Incarnation(life) }
    }

    /// A node that is on its own at first, for invented histories.
    pub(super) struct Alone {
        id: NodeId,
        up: BTreeMap<NodeName, (NodeId, LinkId)>,
        members: BTreeMap<NodeId, MemberState>,
        registry: Registry,
        own: BTreeMap<EntryKey, Entry>,
    }

    impl Alone {
        pub(super) fn new() -> Self {
            let (id, up, own, members) =
                (life("a", 1), BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
            let registry = Registry::new(id.clone(), ReplicaLimits::default());
            Self { id, up, members, registry, own }
        }

        pub(super) fn link(&mut self, peer: NodeId, link: LinkId) {
            self.up.insert(peer.name.clone(), (peer, link));
        }

        pub(super) fn view(&self) -> View<'_> {
            View {
                id: &self.id,
                is_paused: false,
                awake_since: Duration::ZERO,
                up: &self.up,
                members: &self.members,
                registry: &self.registry,
                own: &self.own,
            }
        }
    }
}
