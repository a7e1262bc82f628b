//! The stored format of the table.

use std::sync::Arc;
use std::time::Duration;

use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_grants::{Command, Ending, Enrolment, Key, Kind, Name, Policy, Restart, SessionId};
use umbel_protocol::{Incarnation, NodeId, Profile, Role};

use super::*;
use crate::quorum::{Quorum, VoterOptions, Wire};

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

/// The file has a snapshot of the table after the commands, and then the same commands as entries.
#[tokio::test(start_paused = true)]
async fn a_file_in_format_1_with_a_snapshot_and_every_command_opens_whole() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("log"), include_bytes!("format-1.journal")).unwrap();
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
    let last = Command::Voters { count: 1 };
    voter.propose(encode(&last)).await.unwrap();
    let (entries, mut expected) = ([commands(), vec![last]].concat(), Grants::default());
    for command in commands() {
        expected.apply(expected.index() + 1, command).unwrap();
    }
    for command in entries.clone() {
        // Most commands are refused the second time.
        let _ = expected.apply(expected.index() + 1, command);
    }
    voter.read(|table| {
        assert_eq!(table.grants, expected);
        assert_eq!(table.recent, entries.iter().map(encode).collect::<Vec<_>>());
    });
}
