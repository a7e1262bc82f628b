//! A simulated machine with a voter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use umbel::{Actor, ActorResult, Context, Message, Node, Reply};
use umbel_ownership::__private::quorum::{Quorum, StartError, Voter, VoterOptions, Wire};
use umbel_sims::Host;

use super::{Numbers, copy};

/// A copy of the table.
pub(super) type Copy = BTreeMap<u64, u64>;

/// The messages to the actor in front of a voter.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Mail {
    /// A packet from the voter on the named node.
    Packet(String, Vec<u8>),
    /// Proposes a number. Returns its index if it is acknowledged.
    Propose(u64, Reply<Option<u64>>),
    /// Returns the newest index in the table if the voter is the confirmed leader.
    Newest(Reply<Option<u64>>),
    /// Returns the voter's copy of the table.
    Read(Reply<Copy>),
}

/// The leaders of all terms, as the voters have seen themselves.
#[derive(Default)]
pub(super) struct Leaders {
    by_term: BTreeMap<u64, u64>,
    pub(super) conflict: Option<String>,
}

/// The first voters, by the numbers of their machines.
type First = BTreeMap<usize, Voter>;

/// The voter of a machine, while it is running.
type Running = Arc<Mutex<Option<Arc<Quorum<Numbers>>>>>;

/// Returns the registered name of a node's voter.
pub(super) fn name(node: &str) -> String {
    format!("voter-{node}")
}

/// Starts a node with a voter.
pub(super) async fn run(host: Host) -> Result<Node, String> {
    let node = host.node().start().await.map_err(|why| why.to_string())?;
    let name = name(host.name().as_str());
    let running = Running::default();
    let mut keeper = JoinSet::new();
    keeper.spawn(keep(host, node.clone(), running.clone()));
    let door =
        node.system().start(Door { running, keeper }).await.map_err(|why| why.to_string())?;
    node.register(&name, &door).await.map_err(|why| why.to_string())?;
    Ok(node)
}

/// Starts the voter again and again, because faults of its disk stop it.
async fn keep(host: Host, node: Node, running: Running) {
    loop {
        match start(&host, &node).await {
            Ok(quorum) => {
                let quorum = Arc::new(quorum);
                *running.lock() = Some(quorum.clone());
                let fault = follow(&host, &quorum).await;
                host.note(format_args!("voter failed: {fault}"));
                *running.lock() = None;
                quorum.stop().await;
            }
            Err(why) => host.note(format_args!("voter does not start: {why}")),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn start(host: &Host, node: &Node) -> Result<Quorum<Numbers>, StartError> {
    let options = VoterOptions {
        storage: host.storage(),
        path: "quorum".parse().expect("a path"),
        cluster: "sim".to_owned(),
        node: host.name().to_string(),
        lease: Duration::from_millis(5500),
        log_bytes_max: 4 * 1024,
        entries_kept: 10,
    };
    let wire = Post { node: node.clone(), boxes: Mutex::default() };
    Quorum::start(node.system(), options, Numbers::default(), wire).await
}

/// Forms the group on the first machine, and notes each change of the leader. Returns the fault that
/// stops the voter.
async fn follow(host: &Host, quorum: &Quorum<Numbers>) -> String {
    let first = host.oracle::<First>();
    let me = Voter { id: quorum.id(), node: host.name().to_string() };
    host.note(format_args!("is voter {}", me.id));
    first.lock().insert(host.number(), me);
    while host.number() == 0 && quorum.voters().is_empty() {
        let voters: Vec<_> = first.lock().values().cloned().collect();
        if voters.len() == 3 {
            host.note(format_args!("formed: {:?}", quorum.form(voters).await));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let mut leadership = quorum.leadership();
    loop {
        let now = leadership.borrow_and_update().clone();
        host.note(format_args!("{now:?}"));
        if let Some(fault) = now.fault {
            return fault;
        }
        if now.is_here {
            let leaders = host.oracle::<Leaders>();
            let mut leaders = leaders.lock();
            let leader = *leaders.by_term.entry(now.term).or_insert(quorum.id());
            if leader != quorum.id() {
                let conflict = format!("{leader} and {} lead in term {}", quorum.id(), now.term);
                leaders.conflict = Some(conflict);
            }
        }
        if leadership.changed().await.is_err() {
            return "it stopped without a reason".to_owned();
        }
    }
}

/// The actor that passes messages to the voter, and stops it when the node leaves.
struct Door {
    running: Running,
    keeper: JoinSet<()>,
}

impl Actor for Door {
    type Message = Mail;

    async fn handle(&mut self, mail: Mail, _: &mut Context<Self>) -> ActorResult {
        // Without an answer, the client tries another voter.
        let Some(quorum) = self.running.lock().clone() else { return Ok(()) };
        match mail {
            Mail::Packet(from, packet) => quorum.heard(&from, &packet),
            Mail::Read(reply) => reply.send(quorum.read(copy)),
            Mail::Propose(number, reply) => {
                tokio::spawn(async move {
                    // Long enough to need snapshots.
                    let mut command = number.to_le_bytes().to_vec();
                    command.resize(50, 0);
                    let decided = quorum.propose(command).await;
                    reply.send(decided.ok().map(|(index, _)| index));
                });
            }
            Mail::Newest(reply) => {
                tokio::spawn(async move {
                    let newest = |table: &Numbers| table.0.keys().last().copied();
                    let is_leader = quorum.confirm().await.is_ok();
                    reply.send(if is_leader { quorum.read(newest) } else { None });
                });
            }
        }
        Ok(())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        self.keeper.shutdown().await;
        let running = self.running.lock().take();
        if let Some(quorum) = running {
            quorum.stop().await;
        }
        Ok(())
    }
}

/// Sends packets as messages between actors, through a queue for each node.
struct Post {
    node: Node,
    boxes: Mutex<BTreeMap<String, mpsc::Sender<Vec<u8>>>>,
}

impl Wire for Post {
    fn send(&self, node: &str, packet: Vec<u8>) -> bool {
        let mut boxes = self.boxes.lock();
        let queue = boxes.entry(node.to_owned()).or_insert_with(|| {
            let (queue, packets) = mpsc::channel(64);
            tokio::spawn(deliver(self.node.clone(), node.to_owned(), packets));
            queue
        });
        queue.try_send(packet).is_ok()
    }
}

async fn deliver(node: Node, to: String, mut packets: mpsc::Receiver<Vec<u8>>) {
    let within = Duration::from_millis(500);
    while let Some(packet) = packets.recv().await {
        if let Ok(door) = node.resolve_within::<Mail>(within, &name(&to)).await {
            let mail = Mail::Packet(node.id().name.to_string(), packet);
            // Lost packets are repeated by their senders.
            let _ = tokio::time::timeout(within, door.tell(mail)).await;
        }
    }
}
