//! Voters on simulated disks, connected in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use umbel::System;
use umbel_ownership::__private::quorum::{
    PACKET_BYTES_MAX, Quorum, StartError, Voter, VoterOptions, Wire,
};
use umbel_sims::Disk;

use super::Numbers;
use super::pace::{Pace, Paced};

pub(super) type Member = Arc<Quorum<Numbers>>;

pub(super) const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The default lease.
pub(super) const LEASE: Duration = Duration::from_millis(5500);

/// The network between the voters.
#[derive(Default)]
pub(super) struct Switch {
    /// The running voters, by the names of their nodes.
    voters: BTreeMap<String, Weak<Quorum<Numbers>>>,
    pub(super) round_trip: Duration,
    /// The senders and receivers between which packets vanish.
    cuts: BTreeSet<(String, String)>,
}

/// The connection of one voter.
struct Port(Arc<Mutex<Switch>>, String);

impl Wire for Port {
    fn send(&self, node: &str, packet: Vec<u8>) -> bool {
        assert!(packet.len() <= PACKET_BYTES_MAX, "a packet has {} bytes", packet.len());
        let (switch, from) = (self.0.lock(), self.1.clone());
        if switch.cuts.contains(&(from.clone(), node.to_owned())) {
            return true;
        }
        let Some(receiver) = switch.voters.get(node).cloned() else { return false };
        let delay = switch.round_trip / 2;
        tokio::spawn(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            receiver.upgrade().inspect(|receiver| receiver.heard(&from, &packet));
        });
        true
    }
}

/// The disks of a group's nodes.
#[derive(Default)]
pub(super) struct Group {
    pub(super) switch: Arc<Mutex<Switch>>,
    pub(super) disks: BTreeMap<String, Disk>,
    /// The speed of all disks.
    pub(super) pace: Arc<Mutex<Pace>>,
    pub(super) lease: Option<Duration>,
    /// The seed of the voter that was started last.
    pub(super) started: u64,
}

impl Group {
    pub(super) async fn try_start(&mut self, node: &str) -> Result<Member, StartError> {
        self.started += 1;
        let system = System::builder(node).seed(self.started).start();
        let disk = self.disks.entry(node.to_owned()).or_default();
        let options = VoterOptions {
            storage: Arc::new(Paced(disk.storage(), self.pace.clone())),
            path: "quorum".parse().unwrap(),
            cluster: "test".to_owned(),
            node: node.to_owned(),
            lease: self.lease.unwrap_or(LEASE),
            log_bytes_max: 64 * 1024,
            entries_kept: 10,
        };
        let port = Port(self.switch.clone(), node.to_owned());
        let voter = Arc::new(Quorum::start(&system, options, Numbers::default(), port).await?);
        self.switch.lock().voters.insert(node.to_owned(), Arc::downgrade(&voter));
        Ok(voter)
    }

    pub(super) async fn start(&mut self, node: &str) -> Member {
        self.try_start(node).await.expect("it starts")
    }

    /// Starts three voters, and forms a group of them.
    pub(super) async fn formed(&mut self) -> [Member; 3] {
        let voters = [self.start("a").await, self.start("b").await, self.start("c").await];
        voters[0].form(all(&voters)).await.expect("it is formed");
        voters
    }

    /// Forms a group of this many voters, whose first one leads and has executed a command.
    pub(super) async fn led(&mut self, count: usize) -> Vec<Member> {
        let mut voters = Vec::new();
        for node in &NODES[..count] {
            voters.push(self.start(node).await);
        }
        voters[0].form(all(&voters)).await.expect("it is formed");
        assert_eq!(leader(&voters).await.id(), voters[0].id());
        let index = propose(&voters[0], 1).await;
        for voter in &voters {
            has(voter, index).await;
        }
        voters
    }

    /// Lets the packets from one node to another vanish.
    pub(super) fn cut(&self, from: &str, to: &str) {
        self.switch.lock().cuts.insert((from.to_owned(), to.to_owned()));
    }

    /// Lets the packets from and to a node vanish.
    pub(super) fn isolate(&self, node: &str) {
        for other in NODES {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Lets all packets arrive again.
    pub(super) fn heal(&self) {
        self.switch.lock().cuts.clear();
    }

    /// Ends a voter as a power cut does.
    pub(super) async fn cut_power(&mut self, node: &str, voter: Member) {
        self.lose_power(node);
        drop(voter);
    }

    /// Cuts the power of a node, whose voter may still be starting.
    pub(super) fn lose_power(&self, node: &str) {
        self.switch.lock().voters.remove(node);
        self.disks[node].power_loss(&mut StdRng::seed_from_u64(self.started));
    }
}

pub(super) fn all<'a>(voters: impl IntoIterator<Item = &'a Member>) -> Vec<Voter> {
    let names = NODES.into_iter();
    names.zip(voters).map(|(node, voter)| Voter { id: voter.id(), node: node.to_owned() }).collect()
}

/// Waits until one of the voters leads all of them.
pub(super) async fn leader(voters: &[Member]) -> &Member {
    let mut changes: Vec<_> = voters.iter().map(|voter| voter.leadership()).collect();
    loop {
        let now: Vec<_> = changes.iter_mut().map(|it| it.borrow_and_update().clone()).collect();
        let agree = now.iter().all(|it| it.leader.is_some() && it.leader == now[0].leader);
        if let Some(leader) = now.iter().position(|it| it.is_here).filter(|_| agree) {
            return &voters[leader];
        }
        let changes = changes.iter_mut().map(|it| Box::pin(it.changed()));
        futures_util::future::select_all(changes).await.0.expect("they are running");
    }
}

pub(super) async fn propose(leader: &Member, number: u64) -> u64 {
    leader.propose(number.to_le_bytes().to_vec()).await.expect("there is a majority").0
}

pub(super) fn term(voter: &Member) -> u64 {
    voter.leadership().borrow().term
}

/// Makes the table about 16 bytes longer for each of `count` commands. Returns the last index.
pub(super) async fn fill(leader: &Member, count: u64) -> u64 {
    let commands = (0..count).map(|number| propose(leader, number));
    futures_util::future::join_all(commands).await.into_iter().max().expect("there are commands")
}

/// Waits until a voter has executed a command.
pub(super) async fn has(voter: &Member, index: u64) {
    while !voter.read(|table| table.0.contains_key(&index)) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Runs a test with a clock that advances when all tasks wait.
pub(super) fn run(test: impl AsyncFnOnce(&mut Group)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let limit = Duration::from_secs(600);
        tokio::time::timeout(limit, test(&mut Group::default())).await.expect("it ends");
    });
}
