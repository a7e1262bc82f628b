//! The pause of the README's counter when the process that holds it is killed.
//!
//! `cargo bench -p umbel-cluster-durable --bench failover -- KILLS [voters]`
//!
//! Three processes share one SQLite file, and have the default settings. Each calls the counter every 10 ms. The trial
//! kills the holder, and measures the time until both others have an answer from another node. Each round has a new
//! cluster, and in every second one the holder is also the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::time::Instant;
use umbel::Node;
use umbel::durable::{Durables, Failure, SqlStore, StoreLog, Turn};
use umbel::ownership::Ownership;

const NODES: [&str; 3] = ["a", "b", "c"];

/// The minimum time for which a cluster counts before the kill.
const WARM_UP: Duration = Duration::from_secs(3);

/// The time for one round. A slow machine does not reach it.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
}

#[umbel::actor(durable)]
impl Counter {
    /// Returns the count, and the node that holds the counter.
    pub fn add(&mut self, step: u64, turn: &mut Turn<Self>) -> (u64, String) {
        self.count += step;
        (self.count, turn.system().name().into())
    }
}

/// An answer that a node has received.
#[derive(Serialize, Deserialize)]
struct Answer {
    caller: String,
    key: u32,
    count: u64,
    holder: String,
    leader: Option<String>,
}

/// A node in a process of its own, which is killed when this is dropped, and ends when the trial dies.
struct Process(Child);

fn main() -> Result<(), Failure> {
    let arguments: Vec<_> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => trial(4, "log"),
        [kills] => trial(kills.parse()?, "log"),
        [kills, "voters"] => trial(kills.parse()?, "voters"),
        ["node", name, table, victim, ref seeds @ ..] => count(name, table, victim, seeds),
        _ => Err("expected the number of kills, and perhaps `voters`".into()),
    }
}

fn trial(kills: u32, table: &str) -> Result<(), Failure> {
    let mut pauses = BTreeMap::<_, Vec<_>>::new();
    for number in 0..kills {
        // The kills fall on all phases of the heartbeats.
        let warm_up = WARM_UP + Duration::from_secs(1) * number / kills;
        let (victim, pause) = round(table, ["leader", "follower"][number as usize % 2], warm_up)?;
        println!("kill {}, of a {victim}: {} ms", number + 1, pause.as_millis());
        for group in ["all", victim] {
            pauses.entry(group).or_default().push(pause.as_millis());
        }
    }
    for (group, mut pauses) in pauses {
        pauses.sort_unstable();
        let (kills, median) = (pauses.len(), pauses[pauses.len() / 2]);
        println!("{group}: {kills} kills, median {median} ms, longest {} ms", pauses[kills - 1]);
    }
    Ok(())
}

/// Starts a cluster, and kills the holder of its counter. Returns the role that it had, and the pause.
fn round(
    table: &str,
    victim: &str,
    warm_up: Duration,
) -> Result<(&'static str, Duration), Failure> {
    let (folder, (sender, lines)) = (TempDir::new()?, channel());
    let (mut nodes, mut seeds) = (BTreeMap::new(), Vec::new());
    for name in NODES {
        let (process, address) =
            Process::start(folder.path(), [name, table, victim], &seeds, sender.clone())?;
        nodes.insert(name, process);
        seeds.push(address);
    }
    let (deadline, mut counts) = (Instant::now() + TIMEOUT, BTreeSet::new());
    let mut next = || -> Result<Answer, Failure> {
        let left =
            deadline.checked_duration_since(Instant::now()).ok_or("the round takes too long")?;
        let answer: Answer = serde_json::from_str(&lines.recv_timeout(left)?)?;
        if counts.insert((answer.key, answer.count)) {
            Ok(answer)
        } else {
            Err("a count has appeared twice".into())
        }
    };
    let (mut holders, mut since) = (BTreeMap::new(), Instant::now());
    let last = loop {
        let answer = next()?;
        holders.insert(answer.caller.clone(), answer.holder.clone());
        if holders.values().filter(|it| **it == answer.holder).count() < NODES.len() {
            since = Instant::now();
        } else if since.elapsed() >= warm_up {
            break answer;
        }
    };
    let killed = Instant::now();
    nodes.remove(last.holder.as_str()).ok_or("the holder is no node")?;
    let mut waiting: BTreeSet<_> = nodes.keys().copied().collect();
    while !waiting.is_empty() {
        let answer = next()?;
        if answer.holder != last.holder {
            waiting.remove(answer.caller.as_str());
        }
    }
    Ok((if last.leader == Some(last.holder) { "leader" } else { "follower" }, killed.elapsed()))
}

/// Runs a node. It prints its address, and then the answers of the first counter whose holder has the victim's role.
#[tokio::main]
async fn count(name: &str, table: &str, victim: &str, seeds: &[&str]) -> Result<(), Failure> {
    std::thread::spawn(|| std::process::exit(std::io::stdin().lines().count() as i32));
    let node = Node::dev(name).listen("127.0.0.1:0").join(seeds.iter().copied()).start().await?;
    println!("{}", node.address().ok_or("the node does not listen")?);
    let (store, mut owners) =
        (SqlStore::open("sqlite:counter.db").await?, Ownership::builder(&node));
    if table == "log" {
        owners = owners.shared_log(StoreLog::new(store.clone()));
    }
    let owners = owners.start().await?;
    let counters = Durables::start(&owners, store).await?.run::<Counter>().await?;
    let add =
        async |key: u32| counters.get(key.to_string()).add(1).once(node.system().random()).await;
    let has_role = |holder: String| {
        let Some(leader) = owners.leader() else { return false };
        NODES.into_iter().find(|it| (*it == leader) == (victim == "leader"))
            == Some(holder.as_str())
    };
    let mut key = 0;
    while !has_role(add(key).await?.1) {
        key = (key + 1) % 64;
    }
    loop {
        let (count, holder) = add(key).await?;
        let answer = Answer { caller: name.into(), key, count, holder, leader: owners.leader() };
        println!("{}", serde_json::to_string(&answer)?);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

impl Process {
    /// Starts a node, and returns it with its address. Its further lines go to `sender`.
    fn start(
        folder: &Path,
        arguments: [&str; 3],
        seeds: &[String],
        sender: Sender<String>,
    ) -> Result<(Self, String), Failure> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("node").args(arguments).args(seeds).current_dir(folder);
        command.env("UMBEL_STATE_DIR", folder.join("state"));
        command.env("UMBEL_RUN_DIR", folder.join("run"));
        let mut process = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let output = process.0.stdout.take().ok_or("the node has no output")?;
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        let address = lines.next().ok_or("the node has not started")?;
        std::thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
        Ok((process, address))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
