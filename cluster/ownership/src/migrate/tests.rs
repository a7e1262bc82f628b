//! The replay of a log across its raise, on voters that are at different places in it.

use std::assert_matches;
use std::time::Duration;

use umbel_cluster::protocol::{Incarnation, NodeId, Profile};

use crate::grants::{
    Command, Enrolment, Grants, Key, Kind, Name, Policy, SessionId, Setting, Signature,
};
use crate::log::quorum::Table;
use crate::table::encoding::{decode_snapshot, encode_command};
use crate::table::packet::Update;
use crate::table::replicated::Replicated;

/// The number of commands before the raise in the [`log`].
const OLD: usize = 9;

/// The session of the old node.
const SESSION: SessionId = SessionId(2);

fn singleton() -> Kind {
    Kind::Singleton(Name::cut("a"))
}

fn enrol(node: &str, incarnation: u64) -> Command {
    let node = NodeId { name: node.parse().unwrap(), incarnation: Incarnation(incarnation) };
    let lease = Duration::from_secs(4);
    Command::Enrol(Enrolment { node, profile: Profile::default(), lease, inbox: 0 })
}

/// Returns a log of format 1 with a label, a grant and the note of a floor. Two new leaders have continued it, and the
/// first one has ended after its raise.
fn log() -> Vec<Vec<u8>> {
    let label = Kind::Actor(Name::cut("$umbel/type/1/saf63dc4c8601ec8c/0000002a/u64/Pay"));
    let (writer, kind) = (SessionId(6), Name::cut("$umbel/clerk/6"));
    let (name, arguments) = (Name::cut("$umbel/voter/floor"), vec![1, 253, 0, 0, 0, 0, 1, 0, 0, 0]);
    let commands = [
        Command::Lead { group: 7 },
        enrol("old", 1),
        Command::Offer { session: SESSION, kind: label },
        Command::Offer { session: SESSION, kind: singleton() },
        Command::Assign { key: Name::cut("a").into(), session: SESSION },
        enrol("umbel-clerk", 0),
        Command::Offer { session: writer, kind: Kind::Actor(kind.clone()) },
        Command::Spawn { name, kind, arguments, policy: Policy::default() },
        Command::Close { session: writer },
        Command::Raise,
        Command::Raise,
        Command::Lead { group: 8 },
        Command::Set(Setting::BalancingPaused(true)),
    ];
    commands.iter().map(encode_command).collect()
}

fn after(mut table: Replicated, commands: &[Vec<u8>]) -> Replicated {
    for command in commands {
        assert_eq!(table.apply(table.grants.index() + 1, command), [1, 0], "{command:?}");
    }
    table
}

#[test]
fn an_old_table_keeps_its_sessions_grants_types_and_settings() {
    let table = after(Replicated::default(), &log()).grants;
    let (node, grant) = table.holder(&Key::from(Name::cut("a"))).unwrap();
    assert_eq!((node.name.as_str(), grant.epoch, table.rows().len()), ("old", 5, 1));
    assert_eq!((table.group(), table.reign(), table.settings().floor), (Some(7), 12, 1 << 32));
    let other = Signature { message: "Pay".to_owned(), fingerprint: 0x2a, shape: "u8".to_owned() };
    assert_matches!(table.rivals(&singleton(), &other)[..], [(SESSION, _)]);
}

#[test]
fn a_voter_that_takes_a_snapshot_at_any_place_of_the_log_reaches_the_same_table() {
    let log = log();
    let expected = after(Replicated::default(), &log).grants;
    for place in 0..=log.len() {
        let stopped = after(Replicated::default(), &log[..place]);
        let mut started = Replicated::default();
        started.restore(&stopped.snapshot()).unwrap();
        assert_eq!((started.is_raised(), &started.grants), (place > OLD, &stopped.grants));
        assert_eq!(after(started, &log[place..]).grants, expected, "{place}");
    }
}

#[test]
fn a_voter_behind_the_raise_knows_its_floor_and_continues_from_a_later_snapshot() {
    let log = log();
    let mut behind = after(Replicated::default(), &log[..OLD]);
    assert_eq!((behind.is_raised(), behind.grants.settings().floor), (false, 1 << 32));
    behind.restore(&after(Replicated::default(), &log[..=OLD]).snapshot()).unwrap();
    assert_eq!(after(behind, &log[OLD + 1..]).grants, after(Replicated::default(), &log).grants);
}

#[test]
fn a_follower_gets_no_command_from_before_the_raise() {
    let log = log();
    let old = after(Replicated::default(), &log);
    let (updates, _) = old.updates(0);
    let [Update::Snapshot { part, .. }] = &updates[..] else { panic!("{updates:?}") };
    assert_eq!(decode_snapshot(part).unwrap(), old.grants);

    let new = after(Replicated::default(), &log[OLD..]);
    let (updates, _) = new.updates(0);
    assert_matches!(&updates[..], [Update::Commands { commands, .. }] if commands[..] == log[OLD..]);
}

#[test]
fn an_old_table_without_its_log_is_raised_as_by_the_command() {
    let log = log();
    let mut raised: Grants = after(Replicated::default(), &log[..OLD]).into_raised();
    raised.apply(raised.index() + 1, Command::Raise).unwrap();
    assert_eq!(raised, after(Replicated::default(), &log[..=OLD]).into_raised());
}
