//! Nodes in processes of their own, over TLS on loopback.

pub(crate) mod node;
pub(crate) mod ractor_node;
mod tls;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};

use self::node::{CALLER, DEADLINE, HOLDERS};
use crate::comparison::Comparison;
use crate::erlang;
use crate::options::Options;
use crate::process::Process;
use crate::table::Figure;

const CALLERS: [(&str, u64); 2] = [("1 caller", 1), ("64 callers", 64)];

pub(crate) async fn run(options: &Options) -> Result<Vec<Comparison<'_>>> {
    // The key in this folder lets its reader run code on Erlang's nodes.
    let folder = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir()?;
    let path = folder.path();
    erlang::compile(path)?;
    tls::write_files(path)?;
    let mut clusters = [
        Cluster::start(|name, seeds| Process::start(path, &[&["node", name], seeds].concat()))
            .await?,
        Cluster::start(|name, _| erlang::node(path, name)).await?,
    ];
    let mut erlang = Comparison::new("cluster", "across nodes", &["Umbel", "Erlang"], options);
    for (callers, count) in CALLERS {
        let turn = async |it: usize| ask(&mut clusters[it].caller, "order 5", count, options).await;
        erlang.measure(&format!("ask with an order, {callers}"), turn).await?;
    }
    let turn = async |it: usize| ask(&mut clusters[it].caller, "bytes 100000", 1, options).await;
    erlang.measure("ask with 100 KB, 1 caller", turn).await?;
    topics(&mut clusters, &mut erlang, options).await?;
    let entities = entities(&mut clusters, &mut erlang, options).await?;

    let mut server = Process::start(path, &["ractor-server"])?;
    let mut client = Process::start(path, &["ractor-client", &server.answer::<String>().await?])?;
    let both = [&mut clusters[0].caller, &mut client];
    let contenders = ["Umbel", "ractor_cluster"];
    let mut ractor = Comparison::new("ractor_cluster", "asks across nodes", &contenders, options);
    for (callers, count) in CALLERS {
        let turn = async |it: usize| ask(both[it], "bytes 100", count, options).await;
        ractor.measure(&format!("ask with 100 B, {callers}"), turn).await?;
    }
    Ok(vec![erlang, ractor, entities])
}

async fn ask(node: &mut Process, subject: &str, callers: u64, options: &Options) -> Result<Figure> {
    let order = format!("ask {subject} {callers} {}", options.duration().as_millis());
    node.order(&order).await.map(Figure::PerSecond)
}

async fn topics(
    clusters: &mut [Cluster; 2],
    erlang: &mut Comparison<'_>,
    options: &Options,
) -> Result<()> {
    let many = options.size(100, 10_000);
    // The number of topics, the subscribers of one topic on each holder, and the number of posts.
    for (row, topics, readers, posts) in [
        ("1 topic with 10,000 subscribers", 1, [many / 2; 2], 100),
        ("10,000 topics with 5 subscribers each", many, [3, 2], 4 * many),
    ] {
        if !options.selects(row) {
            continue;
        }
        let each: u64 = readers.iter().sum();
        for cluster in &mut *clusters {
            for (holder, readers) in cluster.holders.iter_mut().zip(readers) {
                holder.order::<()>(&format!("subscribe {topics} {}", topics * readers)).await?;
            }
            cluster.deliver(&format!("publish {topics} {topics}"), topics * each).await?;
        }
        let order = format!("publish {topics} {posts}");
        erlang.measure(row, async |it| clusters[it].rate(&order, posts * each).await).await?;
    }
    Ok(())
}

/// Adds the rows of entities beside Erlang, and returns their comparison with plain actors.
async fn entities<'a>(
    clusters: &mut [Cluster; 2],
    erlang: &mut Comparison<'_>,
    options: &'a Options,
) -> Result<Comparison<'a>> {
    let keys = options.size(1000, 100_000);
    let subject = format!("entities {keys}");
    for cluster in &mut *clusters {
        cluster.await_balance().await?;
        cluster.deliver(&format!("tell {subject} {keys}"), keys).await?;
    }
    for (callers, count) in CALLERS {
        let turn = async |it: usize| ask(&mut clusters[it].caller, &subject, count, options).await;
        erlang.measure(&format!("ask of entities, {callers}"), turn).await?;
    }
    let tells = 3 * keys;
    let order = format!("tell {subject} {tells}");
    erlang.measure("tell to entities", async |it| clusters[it].rate(&order, tells).await).await?;

    let tells = 10 * keys;
    let orders = [format!("tell {subject} {tells}"), format!("tell actors {tells}")];
    let mut plain = Comparison::new("entities", "Umbel", &["entities", "plain actors"], options);
    plain.measure("remote tell", async |it| clusters[0].rate(&orders[it], tells).await).await?;
    Ok(plain)
}

/// One node that calls and publishes, and two that hold the actors. So each message crosses a link.
struct Cluster {
    caller: Process,
    holders: [Process; 2],
}

impl Cluster {
    /// Starts each node by its name and its seeds. A node reports its address when it is ready.
    async fn start(node: impl Fn(&str, &[&str]) -> Result<Process>) -> Result<Self> {
        let mut first = node(HOLDERS[0], &[])?;
        let seed: String = first.answer().await?;
        let mut second = node(HOLDERS[1], &[&seed])?;
        second.answer::<String>().await?;
        let mut caller = node(CALLER, &[&seed])?;
        caller.answer::<String>().await?;
        caller.order::<f64>("ask order 5 1 100").await?;
        Ok(Self { caller, holders: [first, second] })
    }

    /// Waits until each holder has about half of the entities.
    async fn await_balance(&mut self) -> Result<()> {
        let began = Instant::now();
        while self.deliver("tell entities 1000 1000", 1000).await?.iter().any(|it| *it < 430) {
            ensure!(began.elapsed() < DEADLINE, "the entities do not spread over both nodes");
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    async fn rate(&mut self, order: &str, messages: u64) -> Result<Figure> {
        let began = Instant::now();
        self.deliver(order, messages).await?;
        Ok(Figure::PerSecond(messages as f64 / began.elapsed().as_secs_f64()))
    }

    /// Lets the caller send, and waits until all messages are handled. Returns each holder's share.
    async fn deliver(&mut self, order: &str, messages: u64) -> Result<[u64; 2]> {
        self.caller.order::<()>(order).await?;
        let began = Instant::now();
        let mut shares = [0; 2];
        loop {
            for (holder, share) in self.holders.iter_mut().zip(&mut shares) {
                *share += holder.order::<u64>("handled").await?;
            }
            let handled: u64 = shares.iter().sum();
            if handled == messages {
                return Ok(shares);
            }
            let may_follow = handled < messages && began.elapsed() < DEADLINE;
            ensure!(may_follow, "`{order}` has delivered {handled} of {messages} messages");
            sleep(Duration::from_millis(2)).await;
        }
    }
}
