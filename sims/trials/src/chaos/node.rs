//! One node in a process of its own, which the run starts.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::runtime::{Builder, Handle};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use umbel_actors::System;
use umbel_cluster::protocol::NodeName;
use umbel_cluster::{CertsError, Node};
use umbel_harness::node::{attach, credentials, report};
use umbel_sims::__private::{Record, Recorder, tap};
use umbel_sims::Standing;

use super::bounds::{GOODBYE, TASKS_GONE_WITHIN, TELLS_EVERY, TICK};
use super::events::{NodeEvent, Order};
use super::owned::Owned;
use super::transport::ProxiedTransport;
use crate::scenarios::actors::{self, Calm, CastError, Staging};
use crate::scenarios::all_answer;

/// The command with which the run starts its own program, followed by [`NodeArgs`].
pub const NODE_COMMAND: &str = "internal-chaos-node";

/// Maximum number of waiting orders. The run sends few, and waits for their results.
const ORDERS_WAITING_MAX: usize = 16;

/// Maximum number of attempts to report the state of a node that constantly reports other things,
/// before it waits for the next interval.
const LOOKS_MAX: usize = 16;

/// The smallest number of threads with which things happen at the same time.
const WORKERS: usize = 2;

/// The arguments of the command that starts a node of `umbel-sim chaos`.
#[derive(Args, Clone, Debug)]
pub struct NodeArgs {
    #[arg(value_parser = plan)]
    plan: NodePlan,
}

/// The configuration of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct NodePlan {
    /// The number of its machine.
    pub(super) machine: usize,
    /// The seed of its system.
    pub(super) seed: u64,
    /// The directory of its credentials. The node removes it after reading them.
    pub(super) credentials: PathBuf,
    /// The address at which other nodes reach it.
    pub(super) advertise: String,
    /// The proxies from this node, by the address that the other node advertises.
    pub(super) routes: BTreeMap<String, String>,
    /// The addresses through which it joins.
    pub(super) join: Vec<String>,
    /// True if its talker starts in a quiet period.
    pub(super) calm: bool,
    /// The number of the process in its run.
    pub(super) process: u32,
    /// The directory of the run, if the node runs owned actors.
    pub(super) owned: Option<PathBuf>,
}

fn plan(text: &str) -> Result<NodePlan, String> {
    serde_json::from_str(text).map_err(|why| format!("only `umbel-sim chaos` calls this: {why}"))
}

/// Returns the name of the node on this machine.
pub(super) fn name(machine: usize) -> NodeName {
    format!("n{machine}").parse().expect("a letter and a number are a name")
}

/// The reason why a node did not start or did not continue.
#[derive(Debug, Error)]
enum NodeError {
    #[error(transparent)]
    Certs(#[from] CertsError),
    #[error(transparent)]
    Cast(#[from] CastError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the node's system has ended by itself")]
    Ended,
}

impl NodeArgs {
    /// Runs a node until it is told to leave, or until the process of the run has ended.
    pub fn run(self) -> ExitCode {
        // The run keeps the last lines of each node.
        if std::env::var_os("RUST_LOG").is_some() {
            tracing_subscriber::fmt().with_ansi(false).with_writer(io::stderr).init();
        }
        let runtime = Builder::new_multi_thread().worker_threads(WORKERS).enable_all().build();
        match runtime.map_err(NodeError::from).and_then(|runtime| runtime.block_on(be(self.plan))) {
            Ok(()) => ExitCode::SUCCESS,
            Err(why) => {
                eprintln!("{why}");
                ExitCode::FAILURE
            }
        }
    }
}

/// A writer of reports to the run, with the number of those that it has written.
#[derive(Clone, Default)]
struct Reporter(Arc<Mutex<u64>>);

impl Reporter {
    /// Writes a report, and returns when it is written. The run reads all the time. What it does
    /// not receive cannot be judged.
    fn report(&self, event: &NodeEvent) {
        let mut written = self.0.lock();
        report(event);
        *written += 1;
    }

    /// Reports what `look` returns, unless another report was written since the start of `look`. A
    /// state must not be older than the record before it. Returns `false` if nothing was written.
    fn report_at_once(&self, look: impl FnOnce() -> NodeEvent) -> bool {
        let before = *self.0.lock();
        let event = look();
        let mut written = self.0.lock();
        let at_once = *written == before;
        if at_once {
            report(&event);
            *written += 1;
        }
        at_once
    }
}

async fn be(plan: NodePlan) -> Result<(), NodeError> {
    let (orders, mut ordered) = mpsc::channel(ORDERS_WAITING_MAX);
    // An error means that this process is about to end.
    attach(move |order: Order| _ = orders.blocking_send(order))?;
    let reporter = Reporter::default();
    let me = name(plan.machine);
    let credentials = credentials(me.as_str(), &plan.credentials)?;
    // A key that is nowhere on the disk cannot be left there.
    std::fs::remove_dir_all(&plan.credentials)?;

    let reporting = reporter.clone();
    let recorder = Recorder::new(move |record| reporting.report(&record.into()));
    let reporting = reporter.clone();
    let listens = move |address| reporting.report(&NodeEvent::Listens(address));
    let builder = Node::builder()
        .transport(ProxiedTransport::new(&credentials, plan.routes, listens))
        .system(System::builder(me.as_str()).seed(plan.seed).start())
        .listen("127.0.0.1:0")
        .advertise(plan.advertise)
        .join(plan.join);
    let calm = Calm::default();
    calm.set(plan.calm);
    let staging = Staging { calm: calm.clone(), ..Staging::default() };
    let node = actors::start(builder, recorder.clone(), staging).await?;
    recorder.record(Record::Started { node: node.id() });
    let mut tasks = JoinSet::new();
    tasks.spawn(tap(node.clone(), recorder.clone(), None));
    tasks.spawn(stand(node.clone(), plan.machine, reporter.clone()));
    let mut owned = None;
    if let Some(directory) = &plan.owned {
        let opened = Owned::open(directory, (plan.machine, plan.process)).await?;
        tasks.spawn(owned.insert(opened).clone().run(node.clone()));
    }
    let stopped = node.system().stopped();
    tokio::pin!(stopped);
    loop {
        let order = tokio::select! {
            biased;
            () = &mut stopped => return Err(NodeError::Ended),
            order = ordered.recv() => order,
        };
        match order {
            Some(Order::Ask { number, players }) => {
                let (node, reporter, owned) = (node.clone(), reporter.clone(), owned.clone());
                tasks.spawn(async move {
                    let mut trouble = all_answer(&node, players).await.err();
                    if let (None, Some(owned)) = (&trouble, owned) {
                        trouble = owned.trouble().await;
                    }
                    reporter.report(&NodeEvent::Asked { number, trouble });
                });
            }
            Some(Order::Calm(on)) => calm.set(on),
            Some(Order::Leave) => break,
            // The receiving thread has ended this process, or is about to.
            None => std::future::pending().await,
        }
    }
    node.leave(GOODBYE).await;
    tasks.shutdown().await;
    let left = remaining(TASKS_GONE_WITHIN).await;
    recorder.record(Record::Left { node: node.id(), tasks: left });
    Ok(())
}

async fn stand(node: Node, machine: usize, reporter: Reporter) {
    let mut tick = tokio::time::interval(TELLS_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        for _ in 0..LOOKS_MAX {
            let look = || NodeEvent::Standing(Box::new(Standing::of(&node, machine)));
            if reporter.report_at_once(look) {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
}

/// Waits until all tasks are gone, for `within` at most. Returns the number of remaining tasks.
async fn remaining(within: Duration) -> usize {
    let since = Instant::now();
    loop {
        let left = Handle::current().metrics().num_alive_tasks();
        if left == 0 || since.elapsed() >= within {
            return left;
        }
        tokio::time::sleep(TICK).await;
    }
}
