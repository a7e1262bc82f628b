//! The pause of the README's counter when the process that holds it is killed.
//!
//! Three processes share one SQLite file, and have the default settings. The killed one also leads
//! the table of grants, which is the slower case. Each round has a new cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};
use umbel::Node;
use umbel::durable::{Durables, SqlStore, StoreLog, Turn};
use umbel::ownership::Ownership;

use crate::comparison::Comparison;
use crate::http::Status;
use crate::options::Options;
use crate::process::{Process, answer, orders};
use crate::table::Figure;

const SHARED_LOG: &str = "shared log";

/// The minimum time for which a cluster counts before the kill.
const WARM_UP: Duration = Duration::from_secs(3);

/// The time for one round. A slow machine does not reach it.
const DEADLINE: Duration = Duration::from_secs(120);

pub(crate) async fn run(options: &Options) -> Result<Vec<Comparison<'_>>> {
    let mut pauses = Comparison::new("failover", "table of grants", &["pause"], options);
    for table in [SHARED_LOG, "voters"] {
        let mut warm_up = WARM_UP;
        let turn = async |_| {
            // The kills fall on all phases of the heartbeats.
            warm_up += Duration::from_secs(1) / options.rounds as u32;
            timeout(DEADLINE, round(table, warm_up)).await.context("the round takes too long")?
        };
        pauses.measure(table, turn).await?;
    }
    Ok(vec![pauses])
}

/// Kills the holder of a counter. Returns the time until both other nodes have an answer from it.
async fn round(table: &str, warm_up: Duration) -> Result<Figure> {
    let folder = TempDir::new()?;
    let mut nodes = BTreeMap::new();
    let mut seeds = Vec::<String>::new();
    for name in ["a", "b", "c"] {
        let mut arguments = vec!["failover", name, table];
        arguments.extend(seeds.iter().map(String::as_str));
        let mut node = Process::start(folder.path(), &arguments)?;
        seeds.push(node.answer().await?);
        nodes.insert(name.to_owned(), node);
    }
    let mut key = 0;
    let mut count = 0;
    let mut since = Instant::now();
    let victim = loop {
        let last = add(&mut nodes, key, &mut count).await?;
        if last.leader.as_ref() != Some(&last.holder) {
            key += 1;
            count = 0;
        }
        if count <= nodes.len() as u64 {
            since = Instant::now();
        } else if since.elapsed() >= warm_up {
            break last.holder;
        }
        sleep(Duration::from_millis(10)).await;
    };
    let killed = Instant::now();
    nodes.remove(&victim).context("the holder is no node")?;
    add(&mut nodes, key, &mut count).await?;
    Ok(Figure::Seconds(killed.elapsed().as_secs_f64()))
}

/// Lets all nodes call a counter at once, and checks that it counts on. Returns its last answer.
async fn add(nodes: &mut BTreeMap<String, Process>, key: u64, count: &mut u64) -> Result<Answer> {
    for node in nodes.values_mut() {
        node.send(&key.to_string()).await?;
    }
    let mut answers = Vec::<Answer>::new();
    for node in nodes.values_mut() {
        answers.push(node.answer().await?);
    }
    answers.sort_by_key(|it| it.count);
    for answer in &answers {
        *count += 1;
        ensure!(answer.count == *count, "the counter has {} after {count} calls", answer.count);
    }
    answers.pop().context("no node is left")
}

/// Runs a node. It reports its address, and then calls the counter that each order names.
#[tokio::main]
pub(crate) async fn child(name: &str, table: &str, seeds: &[&str]) -> Result<()> {
    let mut orders = orders();
    let node = Node::dev(name).listen("127.0.0.1:0").join(seeds.iter().copied()).start().await?;
    answer(node.address());
    let store = SqlStore::open("sqlite:counter.db").await?;
    let mut owners = Ownership::builder(&node);
    if table == SHARED_LOG {
        owners = owners.shared_log(StoreLog::new(store.clone()));
    }
    let owners = owners.start().await?;
    let counters = Durables::start(&owners, store).await?.run::<Counter>().await?;
    while let Some(key) = orders.recv().await {
        let (count, holder) = counters.get(key).add(1).once(node.system().random()).await?;
        answer(Answer { count, holder, leader: owners.leader() });
    }
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Answer {
    count: u64,
    holder: String,
    leader: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
    status: Status,
}

#[umbel::actor(durable)]
impl Counter {
    /// Returns the count, and the node that holds the counter.
    pub fn add(&mut self, step: u64, turn: &mut Turn<Self>) -> (u64, String) {
        self.count += step;
        self.status = Status::Counting { last_step: step };
        (self.count, turn.system().name().into())
    }
}
