//! The stored format of the table.

use std::sync::Arc;
use std::time::Duration;

use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_cluster::protocol::{Incarnation, NodeId, Profile, Role};

use super::*;
use crate::grants::{
    Command, Ending, Enrolment, Key, Kind, Name, Policy, Restart, SessionId, Setting, Signature,
};
use crate::log::quorum::{Quorum, VoterOptions, Wire};
use crate::table::encoding::encode_command;

struct Alone;

impl Wire for Alone {
    fn send(&self, _: &str, _: Vec<u8>) -> bool {
        false
    }
}

/// Returns commands of every kind, which leave a table with every kind of row.
fn commands() -> Vec<Command> {
    let name = |text: &str| Name::new(text).unwrap();
    let (key, time) = (|text| Key::from(name(text)), Duration::from_secs(4));
    let node = NodeId { name: "a".parse().unwrap(), incarnation: Incarnation(7) };
    let profile = Profile::default().version("1.2").unwrap().role("r").unwrap();
    let enrol = || {
        Command::Enrol(Enrolment {
            node: node.clone(),
            profile: profile.clone(),
            lease: time,
            inbox: 9,
        })
    };
    let (session, role) = (SessionId(2), Role::new("r").ok());
    let policy = Policy { restart: Restart::Transient, intensity: Some((3, time)), role };
    vec![
        Command::Lead { group: 42 },
        enrol(),
        enrol(),
        enrol(),
        Command::Offer { session, kind: Kind::Actor(name("k")) },
        Command::Offer { session, kind: Kind::Singleton(name("one")) },
        Command::Offer { session, kind: Kind::Entities(name("e"), 2) },
        Command::Claim { name: name("lock"), session, token: 5 },
        Command::Stop { name: name("lock"), created: 8 },
        Command::Spawn { name: name("job"), kind: name("k"), arguments: vec![1, 2], policy },
        Command::Assign { key: key("job"), session },
        Command::Ended { key: key("job"), epoch: 11, ending: Ending::Failed { at: time } },
        Command::Assign { key: key("one"), session },
        Command::Opened { key: key("one"), epoch: 13, actor: 1 },
        Command::Move { key: key("one"), epoch: 13, to: session },
        Command::Yield { key: key("one"), epoch: 13 },
        Command::Opened { key: key("one"), epoch: 16, actor: 2 },
        Command::Move { key: key("one"), epoch: 16, to: session },
        Command::Close { session: SessionId(3) },
        Command::Expire { session: SessionId(4), reign: 1 },
        Command::Drain { session },
        Command::Voters { count: 5 },
    ]
}

/// Starts the only voter of a group from the content of its file.
async fn open(file: &[u8]) -> (Quorum<Replicated>, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("log"), file).unwrap();
    let options = VoterOptions {
        storage: Arc::new(DirStorage::open(directory.path()).await.unwrap()),
        path: "log".parse().unwrap(),
        cluster: "test".to_owned(),
        node: "a".to_owned(),
        lease: Duration::from_secs(5),
        log_bytes_max: u64::MAX,
        entries_kept: 0,
    };
    let voter =
        Quorum::start(&System::new("a"), options, Replicated::default(), Alone).await.unwrap();
    voter.leadership().wait_for(|it| it.is_here).await.unwrap();
    (voter, directory)
}

/// The file has a snapshot of the table after the commands, and then the same commands as entries.
#[tokio::test(start_paused = true)]
async fn a_file_in_format_1_with_a_snapshot_and_every_command_opens_whole() {
    let file = include_bytes!("format-1.journal");
    let (voter, _directory) = open(file).await;
    voter.propose(encode_command(&Command::Raise)).await.unwrap();
    let mut expected = table_after(&[]);
    for entry in commands().iter().map(encode_command) {
        assert!(file.windows(entry.len()).any(|it| it == entry), "{entry:?}");
        // Most commands are refused the second time.
        expected.apply(expected.grants.index() + 1, &entry);
    }
    expected.apply(expected.grants.index() + 1, &encode_command(&Command::Raise));
    voter.read(|table| assert_eq!((table.is_raised(), &table.grants), (true, &expected.grants)));
}

/// Returns commands of every kind that format 2 has added, for the table that [`commands`] leave.
fn commands_v2() -> Vec<Vec<u8>> {
    let signature =
        Signature { message: "Pay".to_owned(), fingerprint: 42, shape: "u64".to_owned() };
    let session = SessionId(2);
    let commands = [
        Command::Raise,
        Command::Set(Setting::BalancingPaused(true)),
        Command::Set(Setting::Removed("b".parse().unwrap(), true)),
        Command::Set(Setting::Preferred("c".parse().unwrap(), true)),
        Command::Set(Setting::Floor(1 << 51)),
        Command::Declare { session, kind: Kind::Actor(Name::cut("k")), signature },
        Command::CheckDatabases { session },
    ];
    commands.iter().map(encode_command).collect()
}

fn table_after(later: &[Vec<u8>]) -> Replicated {
    let mut table = Replicated::default();
    for command in commands().iter().map(encode_command).chain(later.iter().cloned()) {
        assert_eq!(table.apply(table.grants.index() + 1, &command), encode(&None::<Refusal>));
    }
    table
}

/// The file has a snapshot after the commands of both formats, and then those of format 2 as entries.
#[tokio::test(start_paused = true)]
async fn a_file_in_format_2_with_a_snapshot_and_every_command_opens_whole() {
    let (voter, _directory) = open(include_bytes!("format-2.journal")).await;
    voter.confirm().await.unwrap();
    let expected = table_after(&[commands_v2(), commands_v2()].concat());
    voter.read(|table| {
        assert_eq!(table.grants, expected.grants);
        assert_eq!(table.recent, commands_v2());
    });
}

#[test]
fn a_command_has_the_version_of_its_format_and_an_unknown_one_is_skipped() {
    let rejoin = Command::Rejoin { session: SessionId(2), incarnation: Incarnation(8) };
    for (command, bytes) in [
        (Command::Voters { count: 5 }, vec![1, 14, 5]),
        (Command::Raise, vec![2, 0]),
        (rejoin, vec![2, 4, 2, 8]),
    ] {
        assert_eq!(encode_command(&command), bytes);
        assert_eq!(decode_command(&bytes), Some(command));
    }
    let mut table = table_after(&commands_v2());
    for unknown in [vec![], vec![1], vec![1, 15], vec![2, 5], vec![2, 255], vec![3, 0]] {
        let index = table.grants.index() + 1;
        assert_eq!(table.apply(index, &unknown), encode(&Some(Refusal::Invalid)));
        assert_eq!(table.grants.index(), index);
    }
}

#[test]
fn a_snapshot_stores_a_revocable_offer_as_release_0_1_1_does() {
    let stored =
        Signature { message: "$umbel/revocable/Pay".into(), fingerprint: 42, shape: "u64".into() };
    let kind = Kind::Entities(Name::cut("e"), 2);
    let declare = Command::Declare { session: SessionId(2), kind, signature: stored };
    let table = table_after(&[Command::Raise, declare].map(|it| encode_command(&it)));
    assert!(table.snapshot().ends_with(b"\x01\x14$umbel/revocable/Pay\x2a\x03u64\x00"));
    assert_eq!(decode_snapshot(&table.snapshot()).unwrap(), table.grants);
}
