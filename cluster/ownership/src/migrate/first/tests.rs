//! The replay and the raise of format 1, with the names that its releases have written.

use std::time::Duration;

use umbel_cluster::protocol::{Incarnation, NodeId, Profile};

use super::*;
use crate::grants::tests::{name, signature};
use crate::grants::{Enrolment, Kind, OfferChange, Policy, Setting, Settings};

/// The beginning of the labels of the entities `a`.
const TYPES: &str = "$umbel/type/1/eaf63dc4c8601ec8c/0000002a";

fn entities() -> Kind {
    Kind::Entities(name("a"), 2)
}

fn shard(number: u16) -> Key {
    Key { name: name("a"), shard: Some(number) }
}

fn next(table: &mut Grants, command: Command) -> Result<Changed, Refusal> {
    let index = table.index() + 1;
    replay(table, index, command)
}

fn enrol(table: &mut Grants, node: &str, incarnation: u64) -> SessionId {
    let node = NodeId { name: node.parse().unwrap(), incarnation: Incarnation(incarnation) };
    let lease = Duration::from_secs(4);
    let enrolment = Enrolment { node, profile: Profile::default(), lease, inbox: 0 };
    next(table, Command::Enrol(enrolment)).unwrap();
    SessionId(table.index())
}

/// Adds a node that offers the entities.
fn join(table: &mut Grants, node: &str) -> SessionId {
    let session = enrol(table, node, 1);
    next(table, Command::Offer { session, kind: entities() }).unwrap();
    session
}

fn label(table: &mut Grants, session: SessionId, label: &str) {
    next(table, Command::Offer { session, kind: Kind::Actor(name(label)) }).unwrap();
}

fn note(table: &mut Grants, note: &str, value: &[u8]) {
    let session = enrol(table, "umbel-clerk", 0);
    let kind = format!("$umbel/clerk/{}", session.0);
    label(table, session, &kind);
    let (arguments, policy) = (value.to_vec(), Policy::default());
    next(table, Command::Spawn { name: name(note), kind: name(&kind), arguments, policy }).unwrap();
    next(table, Command::Close { session }).unwrap();
}

#[test]
fn a_raise_keeps_all_facts_and_grants_and_leaves_no_note_or_label() {
    let mut table = Grants::default();
    let [a, b] = ["a", "b"].map(|node| join(&mut table, node));
    next(&mut table, Command::Assign { key: shard(0), session: a }).unwrap();
    next(&mut table, Command::Assign { key: shard(1), session: b }).unwrap();
    let plain = table.clone();
    label(&mut table, a, &format!("{TYPES}/u64/$umbel/revocable/Pay"));
    label(&mut table, a, "$umbel/note/marks/1");
    note(&mut table, "$umbel/voter/floor", &[1, 253, 0, 0, 0, 0, 0, 0, 8, 0]);
    for flag in ["voter/removed/b", "voter/preferred/d", "balancing-paused"] {
        note(&mut table, &format!("$umbel/{flag}"), &[]);
    }
    enrol(&mut table, "umbel-clerk", 0);
    let index = table.index();

    raise(&mut table);
    let [removed, preferred] = ["b", "d"].map(|node| [node.parse().unwrap()].into());
    let settings = Settings { is_balancing_paused: true, removed, preferred, floor: 1 << 51 };
    assert_eq!((table.index(), table.settings()), (index, &settings));
    assert_eq!(table.rivals(&entities(), &signature("u8")), [(a, signature("u64"))]);
    assert_eq!(table.rivals(&entities(), &signature("u64")), []);
    assert_eq!([0, 1].map(|it| table.is_revocable(&shard(it))), [true, false]);
    assert!(table.database_checkers().map(|it| it.as_str()).eq(["a"]));
    assert_eq!((table.rows(), table.sessions()), (plain.rows(), plain.sessions()));
}

#[test]
fn before_the_raise_the_settings_follow_the_notes_also_through_a_snapshot() {
    let mut table = Grants::default();
    note(&mut table, "$umbel/voter/floor", &[1, 253, 0, 0, 0, 0, 0, 0, 8, 0]);
    note(&mut table, "$umbel/balancing-paused", &[]);
    assert_eq!((table.settings().floor, table.is_balancing_paused()), (1 << 51, true));
    assert_eq!(Grants::from(FirstSnapshot::from(table.clone())), table);

    let pause = name("$umbel/balancing-paused");
    let created = table.rows()[&Key::from(pause.clone())].created;
    next(&mut table, Command::Stop { name: pause, created }).unwrap();
    assert_eq!((table.settings().floor, table.is_balancing_paused()), (1 << 51, false));
}

#[test]
fn each_format_refuses_the_declarations_of_the_other() {
    let mut table = Grants::default();
    let session = enrol(&mut table, "a", 1);
    let declare = Command::Declare { session, kind: entities(), signature: signature("u64") };
    for command in [declare.clone(), Command::Set(Setting::BalancingPaused(true))] {
        assert_eq!(next(&mut table, command), Err(Refusal::Outdated));
    }
    raise(&mut table);
    let offer = Command::Offer { session, kind: entities() };
    assert_eq!(table.apply(table.index() + 1, offer), Err(Refusal::Outdated));
    assert!(table.rows().is_empty() && !table.is_balancing_paused());
    table.apply(table.index() + 1, declare).unwrap();
}

#[test]
fn only_format_1_makes_a_grant_to_a_session_that_has_withdrawn() {
    let mut table = Grants::default();
    let session = join(&mut table, "a");
    let withdrawal = OfferChange::Withdraw { session, kind: &entities() }.command_for(&table);
    next(&mut table, withdrawal.unwrap()).unwrap();
    next(&mut table, Command::Assign { key: shard(0), session }).unwrap();
    let epoch = table.index();
    next(&mut table, Command::Opened { key: shard(0), epoch, actor: 1 }).unwrap();
    let begin = Command::Move { key: shard(0), epoch, to: session };
    next(&mut table.clone(), begin.clone()).unwrap();

    raise(&mut table);
    assert!(table.has_withdrawn(session, &entities()));
    for command in [Command::Assign { key: shard(1), session }, begin] {
        assert_eq!(table.apply(table.index() + 1, command), Err(Refusal::Outdated));
    }
}
