//! The first start of a cluster under faults, while nodes declare kinds and change settings. A new cluster has voters, and
//! one of an earlier release has left a shared log or the files of three voters, in format 1.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use serde::Serialize;
use tokio::time::sleep;
use umbel::Node;
use umbel::durable::StoreLog;
use umbel_actors::codec;
use umbel_actors::storage::{Journal, JournalOptions};
use umbel_cluster::protocol::{Incarnation, NodeId, Profile};
use umbel_ownership::__private::Write;
use umbel_ownership::__private::probe::{Probe, Safeguard};
use umbel_ownership::__private::quorum::Progress;
use umbel_ownership::grants::{
    self as grants, Command, Enrolment, Grants, Name, Policy, SessionId,
};
use umbel_ownership::{Kind, Ownership, SharedLog};
use umbel_sims::{Faults, Host, World};

use crate::sweep;

const PAUSE: Duration = Duration::from_millis(200);

const VOTERS: usize = 3;

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

struct Idle;

#[umbel::actor(remote)]
impl Idle {
    pub fn ping(&self) {}
}

/// The first copy of the table at each index, and the first broken rule.
#[derive(Default)]
struct Copies {
    tables: BTreeMap<u64, Grants>,
    violation: Option<String>,
}

/// The stored data with which a cluster starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Nothing,
    OldLog,
    OldFiles,
}

/// The machines that have got their old file.
#[derive(Default)]
struct HaveOldFile(BTreeSet<usize>);

/// True once the database has the old log.
#[derive(Default)]
struct HasOldLog(bool);

#[derive(Debug)]
struct Witness(Host);

impl Probe for Witness {
    fn applied(&self, table: &Grants, _: Option<Command>) {
        let copies = self.0.oracle::<Copies>();
        let Copies { tables, violation } = &mut *copies.lock();
        let mut offers = BTreeMap::new();
        let has_rivals = table.sessions().values().any(|session| {
            let node = &session.enrolment.node.name;
            session.kinds.iter().any(|kind| *offers.entry(kind).or_insert(node) != node)
        });
        if has_rivals {
            violation.get_or_insert(format!("a kind has two types: {table:?}"));
        }
        if tables.entry(table.index()).or_insert_with(|| table.clone()) != table {
            violation.get_or_insert(format!("two copies differ at {}", table.index()));
        }
    }

    fn voter(&self, _: Progress) {}

    fn planned(&self, _: &Grants, _: &mut Vec<Command>) {}

    fn omits(&self, _: Safeguard) -> bool {
        false
    }
}

async fn until_ok<T, E, F: Future<Output = Result<T, E>>>(step: impl Fn() -> F) -> T {
    loop {
        if let Ok(value) = step().await {
            return value;
        }
        sleep(PAUSE).await;
    }
}

/// Returns the commands of a log of format 1. A node offers the kind `a` with types of its own, and balancing is paused.
fn old_commands() -> Vec<Command> {
    let enrol = |node: &str, incarnation| {
        let node = NodeId { name: node.parse().unwrap(), incarnation: Incarnation(incarnation) };
        let lease = Duration::from_secs(5);
        Command::Enrol(Enrolment { node, profile: Profile::default(), lease, inbox: 0 })
    };
    let offer = |session, kind: &str| Command::Offer {
        session: SessionId(session),
        kind: grants::Kind::Actor(Name::cut(kind)),
    };
    let (name, kind) = (Name::cut("$umbel/balancing-paused"), Name::cut("$umbel/clerk/5"));
    vec![
        Command::Lead { group: 1 },
        enrol("old", 1),
        offer(2, "$umbel/type/1/aaf63dc4c8601ec8c/0000002a/u64/Old"),
        offer(2, "a"),
        enrol("umbel-clerk", 0),
        offer(5, "$umbel/clerk/5"),
        Command::Spawn { name, kind, arguments: Vec::new(), policy: Policy::default() },
    ]
}

/// Encodes a command or a record in version 1.
fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![1];
    codec::encode(value, &mut bytes, usize::MAX).unwrap();
    bytes
}

/// Returns the records of a voter with that log. The first voter has led, and the last one lacks the pause.
fn old_records(machine: usize) -> Vec<Vec<u8>> {
    // Each variant is a pair of its position and its fields.
    let nodes = BTreeMap::from([(1_u64, "n0"), (2, "n1"), (3, "n2")]);
    let (id, node) = nodes.iter().nth(machine).unwrap();
    let voters = vec![nodes.keys().collect::<Vec<_>>()];
    let mut records = vec![
        encode(&(0_u8, ("umbel quorum", "sim", node, id))),
        encode(&(1_u8, (1_u64, Some(1_u64), true))),
        encode(&(2_u8, ((0_u64, 0_u64), (2_u8, (&voters, &nodes))))),
        encode(&(2_u8, ((1_u64, 1_u64), 0_u8))),
    ];
    let count = if machine == 2 { 3 } else { usize::MAX };
    for (index, command) in (2_u64..).zip(old_commands()).take(count) {
        records.push(encode(&(2_u8, ((1_u64, index), (1_u8, vec![encode(&command)])))));
    }
    records
}

/// Makes one attempt to store the file of this machine's voter. Returns whether it has succeeded.
async fn store_old_file(host: &Host) -> bool {
    let (storage, path) = (host.storage(), "ownership.journal".parse().unwrap());
    // An earlier attempt may have left a part.
    let _ = storage.remove(&path).await;
    let opened = Journal::open(&*storage, &path, JournalOptions::default(), |_| {}).await;
    let Ok(mut journal) = opened else { return false };
    let records = old_records(host.number());
    journal.replayed().records == 0 && journal.append_and_sync(&records).await.is_ok()
}

/// Makes one attempt to store the shared log. Returns whether it has succeeded.
async fn store_old_log(host: &Host, node: &Node) -> bool {
    let hex = |command: &Command| {
        encode(command).iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
    };
    let batch: Vec<_> = old_commands().iter().map(hex).collect();
    let (old, new) = (node.system().random().cast_signed(), node.system().random().cast_signed());
    let head = serde_json::json!({
        "format": 1, "cluster": node.cluster().as_str(), "stamp": new, "leader": "old",
        "reach": 1, "is_vacant": false, "index": batch.len(), "batches": 1,
    });
    let (batch, head) = (serde_json::json!(batch).to_string(), head.to_string());
    let records = vec![("0".into(), batch.into()), ("head".into(), head.into())];
    let (log, write) = (StoreLog::new(host.store()), Write { old, new, records });
    log.claim(old).await.is_ok() && log.write(&write).await.is_ok()
}

async fn join(host: &Host, node: &Node, origin: Origin) -> Ownership {
    let has_old_file = || host.oracle::<HaveOldFile>().lock().0.contains(&host.number());
    while origin == Origin::OldFiles && host.number() < VOTERS && !has_old_file() {
        if store_old_file(host).await {
            host.oracle::<HaveOldFile>().lock().0.insert(host.number());
        }
        sleep(PAUSE).await;
    }
    let has_old_log = || host.oracle::<HasOldLog>().lock().0;
    while origin == Origin::OldLog && !has_old_log() {
        if host.number() == 0 && store_old_log(host, node).await {
            host.oracle::<HasOldLog>().lock().0 = true;
        }
        sleep(PAUSE).await;
    }
    until_ok(|| {
        let builder = Ownership::builder(node).probe(Witness(host.clone()));
        if origin == Origin::OldLog {
            builder.shared_log(StoreLog::new(host.store())).start()
        } else {
            builder.start()
        }
    })
    .await
}

/// Competes for kinds, with another type on each node.
async fn compete(host: Host, node: Node, origin: Origin) {
    let owned = join(&host, &node, origin).await;
    for name in "abcdefghijklmnopqrstuvwxyz".matches(char::is_alphabetic) {
        let _ = match host.number() {
            0 => owned.offer(&Kind::new(name), |_: u8| Idle).await,
            1 => owned.offer(&Kind::new(name), |_: u16| Idle).await,
            _ => owned.offer(&Kind::new(name), |_: u32| Idle).await,
        };
        sleep(PAUSE).await;
    }
}

async fn operate(host: Host, node: Node, origin: Origin) -> Checked<()> {
    let owned = join(&host, &node, origin).await;
    sleep(PAUSE * (node.system().random() % 20) as u32).await;
    if origin == Origin::Nothing {
        until_ok(|| owned.pause_balancing()).await;
    }
    host.wait_for_end_of_faults().await;
    // Each node shows its copy after this command.
    until_ok(|| owned.set_voter_count(3)).await;
    sleep(PAUSE).await;
    assert!(owned.is_balancing_paused());
    Ok(())
}

fn raise(seed: u64, origin: Origin) {
    let world = World::new(seed).strict().nodes(VOTERS, move |host: Host| async move {
        let node = host.node().start().await?;
        let (system, competing) = (node.system().clone(), compete(host, node.clone(), origin));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = system.stopped() => {}
                () = competing => {}
            }
        });
        Checked::Ok(node)
    });
    let world =
        world.workload(move |host, node| operate(host, node, origin)).faults(Faults::Random(5));
    let world = world.invariant("table", |snapshot| {
        snapshot.oracle::<Copies>().lock().violation.clone().map_or(Ok(()), Err)
    });
    let outcome = world.run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_raise_under_faults_keeps_the_copies_equal_the_types_apart_and_the_settings() {
    for seed in sweep::seeds(umbel_testkit::size(10, 30)) {
        raise(seed, if seed.is_multiple_of(2) { Origin::Nothing } else { Origin::OldLog });
    }
}

#[test]
fn three_voters_with_old_files_of_different_lengths_raise_their_table_under_faults() {
    for seed in sweep::seeds(umbel_testkit::size(5, 15)) {
        raise(seed, Origin::OldFiles);
    }
}
