//! The times and the targets of assignments and moves.

use super::*;
use crate::grants::tests::{Cluster, name, secs};
use crate::grants::{Ending, Key, Policy, Restart, Setting};

impl Cluster {
    /// Lets a node leave, which takes from the given time until a second later.
    fn leave(&mut self, session: SessionId, seconds: f64) -> usize {
        self.apply(Command::Drain { session }).unwrap();
        let moves = self.settle(seconds) + self.settle(seconds + 1.0);
        self.apply(Command::Close { session }).unwrap();
        moves
    }

    /// Fails one of the shards of `e` that a session holds.
    fn fail_shard(&mut self, session: SessionId) {
        let grants = self.table.rows().iter().filter_map(|(key, row)| Some((key, row.grant?)));
        let (key, grant) = grants.into_iter().find(|(_, it)| it.session == session).unwrap();
        let ending = Ending::Failed { at: secs(0.0) };
        self.apply(Command::Ended { key: key.clone(), epoch: grant.epoch, ending }).unwrap();
    }

    fn spawn_many(&mut self, prefix: &str, count: usize, restart: Restart) {
        for number in 0..count {
            let (name, kind) = (name(&format!("{prefix}{number}")), name("k"));
            let policy = Policy { restart, ..Policy::default() };
            self.apply(Command::Spawn { name, kind, arguments: Vec::new(), policy }).unwrap();
        }
    }
}

#[test]
fn shards_are_balanced_by_the_fewest_moves_ten_seconds_after_a_join() {
    let mut cluster = Cluster::default();
    cluster.join("a", "");
    cluster.settle(0.0);
    cluster.join("b", "");
    cluster.join("c", "");
    assert_eq!(cluster.settle(1.0) + cluster.settle(10.9), 0);
    assert_eq!(cluster.settle(11.0), 10);
    assert_eq!(cluster.loads(), [6, 5, 5]);
    assert_eq!(cluster.settle(99.0), 0);
}

#[test]
fn clients_that_come_and_go_do_not_delay_the_balancing() {
    let mut cluster = Cluster::default();
    cluster.join("a", "");
    cluster.settle(0.0);
    cluster.join("b", "");
    cluster.settle(1.0);
    let session = cluster.enrol("job", "");
    cluster.settle(8.0);
    cluster.apply(Command::Drain { session }).unwrap();
    assert_eq!(cluster.settle(11.0), 8);
}

#[test]
fn new_shards_wait_a_second_for_a_starting_node_and_not_for_an_older_one() {
    for (declared_at, placed_at_once) in [(2.0, 0), (3.0, 16)] {
        let mut cluster = Cluster::default();
        cluster.enrol("client", "");
        cluster.settle(0.0);
        cluster.join("a", "");
        cluster.settle(declared_at);
        assert_eq!(cluster.loads(), [0, placed_at_once]);
        assert_eq!(cluster.plan.wakes_at(), (placed_at_once == 0).then_some(secs(3.0)));
        cluster.settle(3.0);
        assert_eq!(cluster.loads(), [0, 16]);
    }
}

#[test]
fn shards_without_a_holder_wait_for_a_returning_node_unless_an_older_one_offers_them() {
    for (has_older_node, placed_at_once) in [(false, 0), (true, 16)] {
        let mut cluster = Cluster::default();
        let session = cluster.join("a", "");
        cluster.settle(0.0);
        cluster.join("b", "");
        cluster.settle(if has_older_node { 1.0 } else { 5.0 });
        cluster.apply(Command::Close { session }).unwrap();
        cluster.plan.expect_sessions(true);
        cluster.settle(5.0);
        assert_eq!(cluster.loads(), [placed_at_once]);
        cluster.settle(6.0);
        assert_eq!(cluster.loads(), [16]);
    }
}

#[test]
fn the_quarantine_of_a_node_doubles_with_each_failure_and_is_forgotten_later() {
    let mut cluster = Cluster::default();
    let (a, _b) = (cluster.join("a", ""), cluster.join("b", ""));
    cluster.settle(0.0);
    let mut now = 20.0;
    for length in [10.0, 20.0, 40.0, 80.0, 160.0, 300.0, 300.0] {
        cluster.fail_shard(a);
        assert_eq!([0.0, length - 1.0, length].map(|it| cluster.settle(now + it)), [0, 0, 1]);
        now += length;
    }
    cluster.settle(now + 300.0);
    cluster.fail_shard(a);
    assert_eq!([300.0, 310.0].map(|it| cluster.settle(now + it)), [0, 1]);
}

#[test]
fn a_quarantine_concerns_only_the_entities_that_have_failed() {
    let mut cluster = Cluster::default();
    let (a, b) = (cluster.join("a", ""), cluster.join("b", ""));
    for session in [b, a] {
        cluster.offer(session, Kind::Entities(name("f"), 2)).unwrap();
        cluster.settle(0.0);
        cluster.settle(1.0);
    }
    cluster.fail_shard(a);
    assert_eq!([5.0, 11.0, 15.0].map(|now| cluster.settle(now)), [0, 1, 1]);
}

#[test]
fn during_an_upgrade_shards_move_only_to_newer_nodes() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "1.9");
    cluster.settle(0.0);
    cluster.join("b", "1.9");
    cluster.join("c", "v1.10-beta");
    assert_eq!(cluster.leave(session, 0.0), 16);
    assert_eq!(cluster.settle(2.0) + cluster.settle(99.0), 0);
    assert_eq!(cluster.loads(), [0, 16]);
}

#[test]
fn during_a_rollback_no_node_holds_more_than_twice_its_share() {
    let mut cluster = Cluster::default();
    let nodes = ["a", "b", "c", "d", "e"].map(|node| (node, cluster.join(node, "2")));
    cluster.settle(0.0);
    for ((node, session), now) in nodes.into_iter().zip([10.0, 30.0, 50.0, 70.0, 90.0]) {
        cluster.leave(session, now);
        assert!(cluster.loads().iter().all(|load| *load <= 8), "{:?}", cluster.loads());
        cluster.join(node, "1");
        cluster.settle(now + 2.0);
        cluster.settle(now + 12.0);
        assert!(cluster.loads().iter().all(|load| *load <= 7), "{:?}", cluster.loads());
    }
    assert!(cluster.loads().iter().all(|load| (3..=4).contains(load)), "{:?}", cluster.loads());
}

#[test]
fn singletons_go_to_the_newest_node_however_many_it_has() {
    let mut cluster = Cluster::default();
    let sessions = [("a", "1"), ("b", "1"), ("c", "1"), ("d", "2")];
    let sessions = sessions.map(|(node, version)| cluster.enrol(node, version));
    for (session, kind) in
        sessions.into_iter().flat_map(|it| ["x", "y", "z"].map(|kind| (it, kind)))
    {
        cluster.offer(session, Kind::Singleton(name(kind))).unwrap();
    }
    cluster.settle(0.0);
    assert_eq!(cluster.loads(), [0, 0, 0, 3]);
}

#[test]
fn permanent_actors_move_to_a_node_that_joins_and_not_because_others_end() {
    let mut cluster = Cluster::default();
    let offer = |cluster: &mut Cluster, node| {
        let session = cluster.enrol(node, "");
        cluster.offer(session, Kind::Actor(name("k"))).unwrap();
        session
    };
    let (a, _b) = (offer(&mut cluster, "a"), offer(&mut cluster, "b"));
    cluster.spawn_many("service", 30, Restart::Permanent);
    cluster.spawn_many("job", 6, Restart::Transient);
    cluster.settle(0.0);
    let c = offer(&mut cluster, "c");
    assert_eq!([1.0, 11.0].map(|now| cluster.settle(now)), [0, 10]);
    assert_eq!(cluster.loads(), [13, 13, 10]);
    let of_a = cluster.table.rows().iter().filter(|(_, row)| row.grant.unwrap().session == a);
    let of_a: Vec<_> = of_a.map(|(key, row)| (key.clone(), row.clone())).collect();
    for (key, row) in of_a {
        let Key { name, .. } = key.clone();
        cluster.apply(Command::Stop { name, created: row.created }).unwrap();
        let (epoch, ending) = (row.grant.unwrap().epoch, Ending::Stopped);
        cluster.apply(Command::Ended { key, epoch, ending }).unwrap();
    }
    assert_eq!(cluster.settle(99.0), 0);
    assert_eq!(cluster.leave(c, 100.0), 10);
}

#[test]
fn a_pause_stops_only_the_moves_for_balance() {
    let mut cluster = Cluster::default();
    let a = cluster.join("a", "");
    cluster.settle(0.0);
    cluster.apply(Command::Set(Setting::BalancingPaused(true))).unwrap();
    let b = cluster.join("b", "");
    assert_eq!(cluster.settle(1.0) + cluster.settle(50.0), 0);
    assert_eq!(cluster.leave(a, 50.0), 16);
    cluster.join("c", "");
    cluster.apply(Command::Close { session: b }).unwrap();
    cluster.settle(52.0);
    cluster.join("d", "");
    assert_eq!((cluster.settle(53.0) + cluster.settle(99.0), cluster.loads()), (0, vec![16, 0]));
    cluster.apply(Command::Set(Setting::BalancingPaused(false))).unwrap();
    assert_eq!(cluster.settle(99.0), 8);
}

#[test]
fn nodes_that_leave_within_a_moment_move_each_shard_once() {
    let mut cluster = Cluster::default();
    let [a, b, _c] = ["a", "b", "c"].map(|node| cluster.join(node, ""));
    cluster.settle(0.0);
    cluster.apply(Command::Drain { session: a }).unwrap();
    assert_eq!((cluster.settle(1.0), cluster.plan.wakes_at()), (0, Some(secs(1.0) + FAREWELL)));
    cluster.apply(Command::Drain { session: b }).unwrap();
    assert_eq!([1.125, 1.25, 1.5].map(|now| cluster.settle(now)), [0, 6, 5]);
    assert_eq!(cluster.loads(), [0, 0, 16]);
}

#[test]
fn a_late_node_gets_shards_only_if_no_other_can_take_them() {
    let mut cluster = Cluster::default();
    let (a, b) = (cluster.join("a", ""), cluster.join("b", ""));
    cluster.plan.set_late([a].into());
    cluster.settle(0.0);
    cluster.settle(60.0);
    assert_eq!(cluster.loads(), [0, 16]);
    cluster.leave(b, 61.0);
    assert_eq!(cluster.loads(), [16]);
}

#[test]
fn rows_wait_from_the_second_end_of_a_late_holder_on_and_an_actor_that_never_starts_waits_alone() {
    for (is_late, starts, at_once, waits) in [
        (false, false, 17, [0; 7]),
        (true, true, 0, [0, 10, 10, 10, 10, 10, 10]),
        (true, false, 16, [0, 10, 20, 40, 80, 160, 300]),
    ] {
        let mut cluster = Cluster::default();
        let mut session = cluster.join("a", "");
        cluster.spawn_many("actor", 1, Restart::Permanent);
        let mut now = 0;
        for wait in [0].into_iter().chain(waits) {
            cluster.plan.set_late(is_late.then_some(session).into_iter().collect());
            let step = |it: &mut Cluster, now: u64| {
                for command in it.plan.step(Duration::from_secs(now), &it.table, &[session].into())
                {
                    it.apply(command).unwrap();
                }
                it.loads()[0]
            };
            assert!((now..now + wait).all(|now| step(&mut cluster, now) == at_once));
            now += wait;
            assert_eq!(step(&mut cluster, now), 17);
            if starts {
                cluster.settle(now as f64);
            }
            now += 35;
            step(&mut cluster, now);
            cluster.apply(Command::Close { session }).unwrap();
            session = cluster.join("a", "");
        }
    }
}
