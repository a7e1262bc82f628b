//! The rules of the machines, one at a time. The scenario `leases` runs them together under faults.

use std::time::Duration;

use umbel_cluster::protocol::{Incarnation, NodeId, Profile};

use crate::grants::*;

const LEASE: Duration = Duration::from_secs(4);

pub(crate) fn secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

pub(crate) fn signature(shape: &str) -> Signature {
    Signature { message: "Pay".to_owned(), fingerprint: 0x2a, shape: shape.to_owned() }
}

#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) table: Grants,
    pub(crate) plan: Plan,
}

impl Cluster {
    pub(crate) fn apply(&mut self, command: Command) -> Result<Changed, Refusal> {
        self.table.apply(self.table.index() + 1, command)
    }

    pub(crate) fn offer(&mut self, session: SessionId, kind: Kind) -> Result<Changed, Refusal> {
        self.apply(Command::Declare { session, kind, signature: signature("") })
    }

    /// Adds a node that offers nothing. Its role is its name.
    pub(crate) fn enrol(&mut self, node: &str, version: &str) -> SessionId {
        let profile = Profile::default().version(version).unwrap().role(node).unwrap();
        let node = NodeId { name: node.parse().unwrap(), incarnation: Incarnation(1) };
        self.apply(Command::Enrol(Enrolment { node, profile, lease: LEASE, inbox: 0 })).unwrap();
        SessionId(self.table.index())
    }

    /// Adds a node that offers the kind `k` and 16 shards.
    pub(crate) fn join(&mut self, node: &str, version: &str) -> SessionId {
        let session = self.enrol(node, version);
        for kind in [Kind::Actor(name("k")), Kind::Entities(name("e"), 16)] {
            self.offer(session, kind).unwrap();
        }
        session
    }

    /// Carries out the plan until it is empty. Returns the number of moves.
    pub(crate) fn settle(&mut self, seconds: f64) -> usize {
        let mut moves = 0;
        loop {
            let responsive = self.table.sessions().keys().copied().collect();
            let mut commands = self.plan.step(secs(seconds), &self.table, &responsive);
            for (key, row) in self.table.rows().clone() {
                match row.grant {
                    Some(Grant { epoch, actor: None, .. }) => {
                        commands.push(Command::Opened { key, epoch, actor: 1 });
                    }
                    Some(Grant { epoch, moving: Some(_), .. }) => {
                        moves += 1;
                        commands.push(Command::Yield { key, epoch });
                    }
                    _ => {}
                }
            }
            if commands.is_empty() {
                return moves;
            }
            commands.into_iter().for_each(|command| drop(self.apply(command).unwrap()));
        }
    }

    pub(crate) fn loads(&self) -> Vec<usize> {
        let grants = || self.table.rows().values().filter_map(|row| row.grant);
        let load = |id: &SessionId| grants().filter(|grant| grant.session == *id).count();
        self.table.sessions().keys().map(load).collect()
    }

    fn spawn(&mut self, policy: Policy) -> Result<Changed, Refusal> {
        self.apply(Command::Spawn { name: name("x"), kind: name("k"), arguments: vec![], policy })
    }

    /// Returns the grant of the spawned actor, when everything is placed.
    fn spawned(&mut self) -> Option<Grant> {
        self.settle(0.0);
        self.table.holder(&name("x").into()).map(|(_, grant)| grant)
    }

    fn end(&mut self, ending: Ending) {
        let epoch = self.spawned().unwrap().epoch;
        self.apply(Command::Ended { key: name("x").into(), epoch, ending }).unwrap();
    }
}

#[test]
fn each_restart_type_returns_after_the_ends_that_otp_names() {
    let endings = [Some(Ending::Stopped), Some(Ending::Failed { at: secs(0.0) }), None];
    for (restart, expected) in [
        (Restart::Permanent, [true, true, true]),
        (Restart::Transient, [false, true, true]),
        (Restart::Temporary, [false, false, false]),
    ] {
        let returns = endings.map(|ending| {
            let mut cluster = Cluster::default();
            let session = cluster.join("a", "");
            cluster.spawn(Policy { restart, ..Policy::default() }).unwrap();
            cluster.settle(0.0);
            cluster.join("b", "");
            match ending {
                Some(ending) => cluster.end(ending),
                None => drop(cluster.apply(Command::Close { session })),
            }
            cluster.spawned().is_some()
        });
        assert_eq!(returns, expected, "{restart:?}");
    }
}

#[test]
fn a_failed_actor_changes_its_node_until_its_intensity_is_exceeded() {
    let mut cluster = Cluster::default();
    let (a, b) = (cluster.join("a", ""), cluster.join("b", ""));
    cluster.spawn(Policy { intensity: Some((1, secs(10.0))), ..Policy::default() }).unwrap();
    for (at, next) in [(0.0, Some(b)), (11.0, Some(a)), (12.0, None)] {
        cluster.end(Ending::Failed { at: secs(at) });
        assert_eq!(cluster.spawned().map(|grant| grant.session), next);
    }
}

#[test]
fn an_actor_with_a_role_runs_only_on_a_node_that_has_it() {
    let mut cluster = Cluster::default();
    cluster.join("a", "2");
    let policy = Policy { role: Some("b".try_into().unwrap()), ..Policy::default() };
    assert_eq!(cluster.spawn(policy.clone()), Err(Refusal::NotOffered));
    let b = cluster.join("b", "1");
    cluster.spawn(policy).unwrap();
    assert_eq!(cluster.spawned().unwrap().session, b);
}

#[test]
fn commands_beyond_the_bounds_of_the_table_are_refused() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "");
    let mut offer =
        |text: &str, shards| cluster.offer(session, Kind::Entities(name(text), shards)).err();
    assert_eq!(offer("e", 32), Some(Refusal::Shards(16)));
    for shards in [0, 3, 2 * SHARDS_MAX] {
        assert_eq!(offer("f", shards), Some(Refusal::Invalid));
    }
    assert_eq!((0..16).find_map(|n| offer(&n.to_string(), SHARDS_MAX)), Some(Refusal::Full));
    let claim = |token: u64| Command::Claim { name: name(&token.to_string()), session, token };
    assert_eq!((0..).find_map(|token| cluster.apply(claim(token)).err()), Some(Refusal::Full));
    assert_eq!(cluster.table.rows().len(), ROWS_MAX);
}

#[test]
fn a_lease_counts_from_the_sending_and_never_returns_after_its_lapse() {
    let mut tenure = Tenure::new(secs(0.0), LEASE);
    let first = tenure.renew(secs(0.0)).unwrap();
    assert_eq!(tenure.acts_until(), Duration::ZERO);
    tenure.confirmed(secs(0.5), first);
    assert_eq!((tenure.acts_until(), tenure.wakes_at()), (secs(3.8), LEASE / 6));
    assert_eq!(tenure.renew(secs(0.6)), None);
    tenure.hurry();
    assert!(tenure.renew(secs(0.6)).is_some());
    let second = tenure.renew(secs(3.0)).unwrap();
    tenure.confirmed(secs(3.8), second);
    assert!(tenure.has_lapsed(secs(3.8)));
}

#[test]
fn an_expiry_is_final_in_its_leader_epoch_and_void_in_the_next() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "");
    let mut leases = Leases::new(0);
    assert_eq!(leases.expire(secs(50.0), &cluster.table), []);
    let expire = leases.expire(secs(54.0), &cluster.table).remove(0);
    assert_eq!(leases.renew(secs(54.0), &cluster.table, session), Verdict::Lapsed);
    cluster.apply(Command::Lead { group: 1 }).unwrap();
    assert_eq!(leases.renew(secs(54.0), &cluster.table, session), Verdict::Deposed);
    assert_eq!(cluster.apply(expire), Err(Refusal::Outdated));
}

#[test]
fn a_frozen_tenure_goes_on_after_a_timely_confirmation_and_lapses_at_its_limit() {
    let mut tenure = Tenure::new(secs(0.0), LEASE).freeze_max(secs(60.0));
    let before_pause = tenure.renew(secs(0.0)).unwrap();
    tenure.confirmed(secs(900.0), before_pause);
    assert!(tenure.acts_until() < LEASE && !tenure.has_lapsed(secs(900.0)));
    let renewal = tenure.renew(secs(900.0)).unwrap();
    assert!(tenure.wakes_at() > secs(900.0));
    tenure.confirmed(secs(901.0), renewal);
    assert!(tenure.acts_until() > secs(903.0));
    tenure.renew(secs(910.0)).unwrap();
    assert_eq!([969.0, 970.0].map(|now| tenure.has_lapsed(secs(now))), [false, true]);
}

#[test]
fn a_silent_session_outlasts_one_outage_by_a_lease_and_expires_under_a_flapping_log() {
    let mut cluster = Cluster::default();
    cluster.enrol("a", "1");
    for (interval, expected) in [(0.25, 104.0), (10.0, 170.0)] {
        let (mut leases, table) = (Leases::new(0), &cluster.table);
        leases.proved(secs(0.0), table);
        assert!([0.0, 99.0].iter().all(|now| leases.expire(secs(*now), table).is_empty()));
        let expiry = (0..100).map(|it| secs(100.0 + f64::from(it) * interval)).find(|now| {
            assert!(leases.needs_proof(*now, table));
            leases.proved(*now, table);
            !leases.expire(*now, table).is_empty()
        });
        assert_eq!(expiry, Some(secs(expected)));
    }
}
