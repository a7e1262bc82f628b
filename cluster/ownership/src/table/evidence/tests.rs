use umbel_cluster::protocol::Incarnation;

use super::*;
use crate::table::packet::Absence::{Gone, Silent};
use crate::table::packet::Status;

const SUSPECT: SessionId = SessionId(1);

/// The node `me`, which has heard `suspect` and `witness`.
struct Scene {
    now: Instant,
    roster: Roster,
    evidence: Evidence,
}

fn id(name: &str) -> NodeId {
    NodeId { name: name.parse().unwrap(), incarnation: Incarnation(1) }
}

impl Scene {
    fn new() -> Self {
        let (now, mut roster) = (Instant::now(), Roster::new(id("me").name));
        for node in ["suspect", "witness"].map(id) {
            roster.link(&node);
            roster.hear(now, node.name, Status::default());
        }
        Self { now, roster, evidence: Evidence::new(now) }
    }

    /// Returns the verdict after some seconds and a status of the witness.
    fn after(&mut self, seconds: u64, report: Option<Absence>) -> Option<Absence> {
        self.now += Duration::from_secs(seconds);
        let unheard = Vec::from_iter(report.map(|it| (SUSPECT, it)));
        let status = Status { index: 2, unheard, ..Status::default() };
        self.roster.hear(self.now, id("witness").name, status);
        self.verdict()
    }

    fn verdict(&mut self) -> Option<Absence> {
        let sessions = [(SUSPECT, id("suspect")), (SessionId(2), id("witness"))].into();
        self.evidence
            .step(self.now, &id("me").name, &sessions, &self.roster)
            .suspects
            .remove(&SUSPECT)
    }
}

#[test]
fn a_refused_dial_counts_at_once_unless_a_peer_hears_the_node_or_this_node_is_cut_off() {
    let mut scene = Scene::new();
    scene.roster.unlink(&id("suspect"));
    scene.roster.dial_refused(&id("suspect").name);
    assert_eq!([None, Some(Silent)].map(|it| scene.after(0, it)), [None, Some(Gone)]);
    scene.roster.unlink(&id("witness"));
    assert_eq!(scene.verdict(), None);
}

#[test]
fn the_refused_dial_of_a_peer_counts_only_without_a_link() {
    let mut scene = Scene::new();
    assert_eq!(scene.after(0, Some(Gone)), None);
    scene.roster.unlink(&id("suspect"));
    assert_eq!(scene.verdict(), Some(Gone));
}

#[test]
fn a_broken_link_counts_two_seconds_after_its_end() {
    let mut scene = Scene::new();
    scene.roster.unlink(&id("suspect"));
    assert_eq!([1, 1, 1].map(|it| scene.after(it, Some(Silent))), [None, None, Some(Silent)]);
}

#[test]
fn silence_counts_after_two_seconds_in_which_this_node_has_run() {
    let mut scene = Scene::new();
    assert_eq!([9, 1, 1].map(|it| scene.after(it, Some(Silent))), [None, None, Some(Silent)]);
}

#[test]
fn a_starting_peer_is_no_witness_until_it_has_a_table_or_a_session() {
    for (index, session, expected) in
        [(0, None, Some(Gone)), (1, None, None), (0, Some(SessionId(2)), None)]
    {
        let mut scene = Scene::new();
        scene.roster.unlink(&id("suspect"));
        scene.roster.dial_refused(&id("suspect").name);
        scene.roster.hear(
            scene.now,
            id("witness").name,
            Status { index, session, ..Status::default() },
        );
        assert_eq!(scene.verdict(), expected);
    }
}

#[test]
fn a_later_incarnation_counts_at_once_unless_it_continues_the_session() {
    for (session, expected) in [(None, Some(Gone)), (Some(SUSPECT), None)] {
        let (mut scene, later) =
            (Scene::new(), NodeId { incarnation: Incarnation(2), ..id("suspect") });
        scene.roster.link(&later);
        assert_eq!(scene.after(0, Some(Silent)), None);
        scene.roster.hear(scene.now, later.name, Status { session, ..Status::default() });
        assert_eq!(scene.verdict(), expected);
    }
}
