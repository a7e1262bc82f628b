//! The count on several nodes, one of which is killed.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::Address;
use umbel_cluster::{Instance, Node, RoundRobin};

use crate::demo::tally::Tally;
use crate::demo::worker::{COUNTERS, Count, Workers};
use crate::demo::{DemoArgs, Report, Screen};
use crate::failure::Failure;

/// Number of batches that each counter has at a time, so that it need not wait for the next one.
const BATCHES_PER_COUNTER: usize = 4;

/// Delay before a batch is sent again. The registry may list a dead node for a moment.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Number of attempts to count a batch, after which the demo fails.
const ATTEMPTS_MAX: usize = 20;

/// Maximum time for a node to join, or for the registry to remove a dead one.
const CHANGE_DEADLINE: Duration = Duration::from_secs(60);

/// Sends batches to the counters of all nodes, and merges their answers.
pub(crate) struct Cluster<'a> {
    args: &'a DemoArgs,
    screen: &'a Screen,
    workers: Workers<'a>,
    /// Number of counters of all nodes together.
    counters: usize,
    /// One task for each batch that is not merged yet, however often it is sent. So no batch is
    /// counted twice.
    asks: JoinSet<Result<Answer, Failure>>,
    report: Report,
}

/// The counts of a batch, the node that counted it, and the number of failed attempts before.
pub(super) type Answer = (Tally, String, usize);

impl<'a> Cluster<'a> {
    /// Starts all nodes, and waits until they have joined.
    pub(crate) async fn start(args: &'a DemoArgs, screen: &'a Screen) -> Result<Self, Failure> {
        let mut cluster = Self {
            args,
            screen,
            workers: Workers::start(args, screen).await?,
            counters: usize::from(args.nodes * args.counters),
            asks: JoinSet::new(),
            report: Report::default(),
        };
        cluster.until_complete().await?;
        screen.say("all nodes have joined")?;
        Ok(cluster)
    }

    async fn until_complete(&mut self) -> Result<Instant, Failure> {
        let all = self.counters;
        self.until(move |found| found.len() == all).await
    }

    /// Waits until the registry lists the right counters, and returns the time.
    async fn until(
        &mut self,
        is_right: impl Fn(&[Instance<Count>]) -> bool + Send + 'static,
    ) -> Result<Instant, Failure> {
        let mut counters = self.workers.node.discovery(COUNTERS);
        // A task of its own, so that the time is right although another node is being started.
        let right = tokio::spawn(timeout(CHANGE_DEADLINE, async move {
            while !is_right(counters.instances()) {
                counters.changed().await;
            }
            Instant::now()
        }));
        let right = self.workers.replace_during(right).await?.map_err(Failure::unexpected)?;
        right.map_err(|_| Failure::new("no node joined in time", "see why with RUST_LOG=debug"))
    }

    /// Has all batches counted, and kills a node in the middle of `bytes`.
    pub(crate) async fn count(
        mut self,
        bytes: u64,
        mut batches: mpsc::Receiver<Arc<str>>,
    ) -> Result<Report, Failure> {
        let node = self.workers.node.clone();
        let (mut counters, mut turns) = (node.discovery::<Count>(COUNTERS), RoundRobin::default());
        let mut sent = 0..0;
        while let Some(text) = self.workers.replace_during(batches.recv()).await? {
            sent = sent.end..sent.end + text.len() as u64;
            if sent.contains(&(bytes / 2))
                && let Some(victim) = self.victim()
            {
                self.kill(victim, text).await?;
                continue;
            }
            let counter = counters.pick(&mut turns).map(|counter| counter.address.clone());
            self.asks.spawn(ask(node.clone(), text, counter));
            self.merge(BATCHES_PER_COUNTER * self.counters).await?;
        }
        self.merge(0).await?;
        self.screen.say("all batches are counted")?;
        Ok(self.report)
    }

    /// Returns a counter on the node to kill.
    fn victim(&self) -> Option<Instance<Count>> {
        let counters = self.workers.node.discovery(COUNTERS);
        counters.instances().iter().find(|counter| self.args.may_kill(&counter.node.name)).cloned()
    }

    /// Kills the node of a counter that is about to get a text, and waits for the recovery.
    async fn kill(&mut self, victim: Instance<Count>, text: Arc<str>) -> Result<(), Failure> {
        let Instance { node: killed, address, .. } = victim;
        let (name, killed_at) = (killed.name.clone(), Instant::now());
        let milliseconds = |at: Instant| (at - killed_at).as_micros() as f64 / 1e3;
        self.workers.kill(&name);
        self.screen.say(format!("killed {name} with SIGKILL"))?;
        // Send the text all the same, as a sender would that does not know of the failure yet.
        self.asks.spawn(ask(self.workers.node.clone(), text, Some(address)));

        let removed = self.until(move |found| found.iter().all(|one| one.node != killed)).await?;
        let detected_in = milliseconds(removed);
        self.screen.say(format!("the registry has removed {name} after {detected_in} ms"))?;
        self.merge(0).await?;
        self.screen.say(format!("other nodes have counted the batches of {name}"))?;
        let recovered_in = milliseconds(self.until_complete().await?);
        self.screen.say(format!("recovered after {recovered_in} ms, with a new node"))?;

        self.report.killed = Some(name);
        self.report.detected_in_ms = Some(detected_in);
        self.report.recovered_in_ms = Some(recovered_in);
        Ok(())
    }

    /// Merges answers until at most `open_max` batches are left.
    async fn merge(&mut self, open_max: usize) -> Result<(), Failure> {
        while self.asks.len() > open_max
            && let Some(answer) = self.workers.replace_during(self.asks.join_next()).await?
        {
            self.report.add(answer.map_err(Failure::unexpected)??);
        }
        Ok(())
    }
}

/// Asks a counter to count a text, and others if it does not answer.
pub(super) async fn ask(
    node: Node,
    text: Arc<str>,
    mut counter: Option<Address<Count>>,
) -> Result<Answer, Failure> {
    let mut failures = 0;
    loop {
        let address = match counter.take() {
            Some(counter) => counter,
            None => node.resolve(COUNTERS).await.map_err(Failure::unexpected)?,
        };
        match address.ask(|reply| Count(text.clone(), reply)).await {
            Ok(tally) => return Ok((tally, address.node().unwrap_or_default().into(), failures)),
            Err(why) if failures == ATTEMPTS_MAX => return Err(Failure::unexpected(why)),
            Err(_) => failures += 1,
        }
        sleep(RETRY_AFTER).await;
    }
}
