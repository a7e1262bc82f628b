use super::*;
use crate::grants::plan::set_verdicts;
use crate::grants::tests::{Cluster, name};

/// Nodes with 16 shards, numbered from the oldest. Each reports once a second.
struct Nodes {
    cluster: Cluster,
    ids: Vec<SessionId>,
    fitness: Fitness,
    verdicts: Verdicts,
    now: Duration,
    cuts: Vec<(usize, usize)>,
    without_store: Vec<usize>,
    /// The nodes that send no reports.
    silent: Vec<usize>,
    dead: Vec<usize>,
}

impl Nodes {
    fn new(count: usize) -> Self {
        let mut cluster = Cluster::default();
        let ids = (0..count).map(|it| cluster.join(&format!("n{it}"), "")).collect();
        cluster.settle(0.0);
        let (verdicts, now, cuts, without_store, silent, dead) = Default::default();
        let fitness = Fitness::new(LASTING_MIN);
        Self { cluster, ids, fitness, verdicts, now, cuts, without_store, silent, dead }
    }

    fn condition(&self, node: usize) -> Condition {
        let kind = self.cluster.table.rows().values().next().unwrap().created;
        let has_store = !self.without_store.contains(&node);
        let is_cut = |peer: &usize| {
            self.cuts.contains(&(node, *peer))
                || self.cuts.contains(&(*peer, node))
                || self.dead.contains(peer)
        };
        let links = (0..self.ids.len()).filter(is_cut).map(|peer| Defect::Link(self.ids[peer]));
        Condition {
            session: self.ids[node],
            stores: [(kind, has_store)].into(),
            defects: links.chain((!has_store).then_some(Defect::Store(kind))).collect(),
            verdict: self.verdicts.of(self.ids[node]),
        }
    }

    fn report(&mut self, node: usize) {
        let alive = (0..self.ids.len()).filter(|it| !self.dead.contains(it));
        let responsive = alive.map(|it| self.ids[it]).collect();
        self.fitness.hear(self.now, &self.cluster.table, &responsive, self.condition(node));
    }

    /// Lets time pass, and returns each successive set of the nodes that give way.
    fn run(&mut self, seconds: u32) -> Vec<Vec<usize>> {
        let mut history = Vec::new();
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            for node in 0..self.ids.len() {
                if !self.silent.contains(&node) && !self.dead.contains(&node) {
                    self.report(node);
                }
            }
            self.verdicts = self.fitness.step(&self.cluster.table);
            set_verdicts(&mut self.cluster.plan, &self.verdicts);
            self.cluster.settle(self.now.as_secs_f64());
            let gives_way = |it: &usize| !self.verdicts.of(self.ids[*it]).is_empty();
            history.push((0..self.ids.len()).filter(gives_way).collect());
        }
        history.dedup();
        history
    }

    /// Repeats phases, each with the nodes that lack their store and its seconds. Returns what `run` does.
    fn repeat(&mut self, times: usize, phases: &[(&[usize], u32)]) -> Vec<Vec<usize>> {
        let mut history = Vec::new();
        for (without_store, seconds) in phases.repeat(times) {
            self.without_store = without_store.to_vec();
            history.extend(self.run(seconds));
        }
        history.dedup();
        history
    }
}

const NONE: Vec<usize> = Vec::new();

#[test]
fn a_node_without_its_store_gives_way_after_a_lease_and_returns_after_two() {
    let mut nodes = Nodes::new(4);
    nodes.without_store = vec![1];
    assert_eq!(nodes.run(5), [NONE]);
    assert_eq!(nodes.run(60), [[1]]);
    assert_eq!(nodes.cluster.loads()[1], 0);
    nodes.without_store.clear();
    assert_eq!(nodes.run(9), [[1]]);
    assert_eq!(nodes.run(12), [NONE]);
    assert_eq!(nodes.cluster.loads(), [4; 4]);
}

#[test]
fn an_outage_of_all_moves_nothing_also_if_it_begins_and_ends_at_different_times() {
    let mut nodes = Nodes::new(3);
    for (without_store, seconds) in [(vec![2], 3), (vec![0, 1, 2], 60), (vec![0], 4), (NONE, 20)] {
        nodes.without_store = without_store;
        assert_eq!(nodes.run(seconds), [NONE]);
    }
}

#[test]
fn a_node_whose_store_comes_and_goes_gives_way_once_and_returns_after_the_repair() {
    for (down, up, cycles) in [(4, 2, 2), (2, 5, 2), (1, 1, 7), (5, 8, 2)] {
        let mut nodes = Nodes::new(2);
        nodes.run(1);
        let phases = [(&[1][..], down), (&[], up)];
        assert_eq!(nodes.repeat(cycles, &phases), [NONE, vec![1]], "{down} s down, {up} s up");
        assert_eq!(nodes.repeat(20, &phases), [[1]]);
        assert_eq!(nodes.cluster.loads(), [16, 0]);
        assert_eq!(nodes.run(30), [vec![1], NONE]);
        assert_eq!(nodes.cluster.loads(), [8, 8]);
    }
}

#[test]
fn rare_failures_of_a_store_do_not_add_up() {
    for (down, up) in [(1, 10), (5, 61)] {
        assert_eq!(Nodes::new(3).repeat(20, &[(&[], up), (&[1], down)]), [NONE]);
    }
}

#[test]
fn a_store_that_comes_and_goes_for_all_moves_nothing_also_if_one_node_always_lacks_it_longer() {
    for up in [1, 5, 30] {
        let phases = [(&[][..], up), (&[2], 3), (&[0, 1, 2], 1), (&[2], 2)];
        assert_eq!(Nodes::new(3).repeat(20, &phases), [NONE], "{up} s up");
    }
}

#[test]
fn nodes_that_lack_their_stores_in_turn_do_not_give_way() {
    assert_eq!(Nodes::new(3).repeat(20, &[(&[0], 3), (&[1], 3), (&[2], 3)]), [NONE]);
}

#[test]
fn a_link_that_comes_and_goes_changes_the_verdict_at_most_once() {
    let mut nodes = Nodes::new(3);
    for (down, expected) in [(5, NONE), (7, vec![2]), (1, vec![2])] {
        for _ in 0..5 {
            nodes.cuts = vec![(0, 2)];
            nodes.run(down);
            nodes.cuts.clear();
            assert_eq!(nodes.run(8), std::slice::from_ref(&expected));
        }
    }
}

#[test]
fn of_all_sets_of_missing_links_the_nodes_that_stay_lack_none_and_no_other_could_join_them() {
    let pairs: Vec<_> = (0..4).flat_map(|a| (0..a).map(move |b| (a, b))).collect();
    for set in 1..1_u32 << pairs.len() {
        let mut nodes = Nodes::new(4);
        nodes.cuts = (0..pairs.len()).filter(|it| set >> it & 1 == 1).map(|it| pairs[it]).collect();
        let [_, away] = &nodes.run(8)[..] else { panic!("{:?} flaps", nodes.cuts) };
        assert!(nodes.cuts.iter().all(|(a, b)| away.contains(a) || away.contains(b)));
        for node in away {
            let is_cause = |(a, b): &(usize, usize)| {
                (a == node && !away.contains(b)) || (b == node && !away.contains(a))
            };
            assert!(nodes.cuts.iter().any(is_cause), "{:?}: {away:?}", nodes.cuts);
        }
    }
}

#[test]
fn the_younger_end_gives_way_unless_the_older_one_misses_more_links() {
    for (cuts, expected) in [(vec![(1, 3)], 3), (vec![(0, 3), (0, 4)], 0)] {
        let mut nodes = Nodes::new(5);
        nodes.cuts = cuts;
        assert_eq!(nodes.run(30), [NONE, vec![expected]]);
        assert_eq!(nodes.cluster.loads()[expected], 0);
    }
}

#[test]
fn the_older_end_gives_way_if_the_younger_one_sends_no_reports_or_alone_has_a_kind() {
    for is_silent in [true, false] {
        let mut nodes = Nodes::new(3);
        if is_silent {
            nodes.silent = vec![2];
        } else {
            let (session, kind) = (nodes.ids[2], Kind::Singleton(name("only")));
            nodes.cluster.offer(session, kind).unwrap();
        }
        nodes.cuts = vec![(1, 2)];
        assert_eq!(nodes.run(30), [NONE, vec![1]]);
    }
}

#[test]
fn a_node_without_its_store_is_the_end_that_gives_way() {
    let mut nodes = Nodes::new(3);
    (nodes.cuts, nodes.without_store) = (vec![(0, 2)], vec![0]);
    nodes.run(7);
    assert_eq!(nodes.run(30), [[0]]);
}

#[test]
fn the_peers_of_a_dead_node_do_not_give_way() {
    let mut nodes = Nodes::new(3);
    nodes.dead = vec![0];
    assert_eq!(nodes.run(30), [NONE]);
}

#[test]
fn two_nodes_that_offer_nothing_need_no_link() {
    let mut nodes = Nodes::new(1);
    nodes.ids.extend(["x", "y"].map(|it| nodes.cluster.enrol(it, "")));
    nodes.cuts = vec![(1, 2)];
    assert_eq!(nodes.run(30), [NONE]);
}

#[test]
fn a_verdict_outlasts_an_outage_of_the_leader_and_one_of_all_stores() {
    let mut nodes = Nodes::new(3);
    nodes.without_store = vec![1];
    nodes.run(10);
    nodes.now += Duration::from_secs(60);
    nodes.without_store = vec![0, 1, 2];
    assert_eq!(nodes.run(60), [[1]]);
}

#[test]
fn a_new_leader_continues_a_verdict_from_the_first_report() {
    for (cuts, without_store) in [(vec![(0, 2)], NONE), (Vec::new(), vec![2])] {
        let mut nodes = Nodes::new(3);
        (nodes.cuts, nodes.without_store) = (cuts, without_store);
        nodes.run(10);
        nodes.fitness = Fitness::new(LASTING_MIN);
        nodes.report(2);
        let first = nodes.fitness.step(&nodes.cluster.table);
        assert_eq!(first.giving_way, nodes.verdicts.giving_way);
        assert_eq!(nodes.run(30), [[2]]);
    }
}

#[test]
fn a_node_that_gives_way_takes_everything_when_the_others_have_ended() {
    let mut nodes = Nodes::new(2);
    nodes.without_store = vec![1];
    nodes.run(10);
    assert_eq!(nodes.cluster.loads(), [16, 0]);
    nodes.cluster.apply(Command::Close { session: nodes.ids[0] }).unwrap();
    nodes.dead = vec![0];
    assert_eq!(nodes.run(1), [NONE]);
    assert_eq!(nodes.cluster.loads(), [16]);
}

#[test]
fn rows_move_over_a_missing_link_only_if_no_linked_node_could_take_them() {
    let mut nodes = Nodes::new(3);
    nodes.cuts = vec![(0, 2)];
    let before = nodes.cluster.loads();
    nodes.run(5);
    nodes.now += Duration::from_secs(1);
    nodes.report(2);
    set_verdicts(&mut nodes.cluster.plan, &nodes.fitness.step(&nodes.cluster.table));
    let without_linked = [nodes.ids[0], nodes.ids[2]].into();
    assert_eq!(nodes.cluster.plan.step(nodes.now, &nodes.cluster.table, &without_linked), []);
    nodes.run(1);
    assert_eq!(nodes.cluster.loads(), [before[0], before[1] + before[2], 0]);

    let mut nodes = Nodes::new(2);
    nodes.cuts = vec![(0, 1)];
    nodes.run(10);
    assert_eq!(nodes.cluster.loads(), [16, 0]);
}
