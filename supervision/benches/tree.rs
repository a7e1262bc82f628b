//! Benchmarks for starting and restarting supervised children, compared with plain ractor actors.
//!
//! Each round of each case has a new runtime with two workers. All cases use the same child actor.
//! The ractor cases link it to a parent by `Actor::spawn_linked`. Each caller spawns one child
//! after the other, in a task beside the parent, which processes the events of its children
//! meanwhile. The callers keep the started actors, as a supervisor does.
//!
//! In both libraries, a start counts as complete when the child has run its `post_start`. Otherwise
//! the result would depend on how many of the spawned tasks have run by chance when the clock
//! stops.
//!
//! Most of the measured time is spent on the memory of new actors, 11 KB each. Each round of starts
//! therefore runs in its own process. A round that reuses the pages of an earlier one is up to
//! three times as fast.
//!
//! `start_child` sends a request through the supervisor's mailbox. The caller therefore waits for
//! two task switches and the spawn. ractor's `spawn_linked` runs in the caller and never waits. One
//! supervisor starts one child at a time, whatever the number of callers, but ractor's callers
//! spawn concurrently. Declared children need no requests (`start_static`).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};
use serde_json::json;
use tokio::{
    runtime::Runtime,
    sync::{Notify, mpsc},
    time::Instant,
};
use umbel_supervision::{ChildSpec, EventKind, Observed, Shutdown, Strategy, Supervisor};
use umbel_testkit::harness::{self, Case, Latencies, Options, Sample, Stopwatch};

const CHILDREN: u64 = 100_000;
const RESTARTS: u64 = 20_000;
/// The number of restarts before the measurement, until the system is in a steady state.
const WARM_UP: u64 = 1_000;

fn main() {
    let options = Options::from_args(
        "Measures how fast supervisors start children, declared or on request, compared with ractor's \
         spawn_linked, and how fast they restart one child among few or many.",
        &[],
    );
    let mut cases = Vec::new();
    cases.extend([
        Case::new("start_static", "umbel", json!({}), CHILDREN, start_static).apart(),
        Case::new("start_static", "ractor", json!({}), CHILDREN, spawn_linked_static).apart(),
    ]);
    for callers in [1, 8] {
        let params = || json!({ "callers": callers });
        cases.extend([
            Case::new("start_child", "umbel", params(), CHILDREN, move |ops| {
                start_dynamic(ops, callers)
            })
            .apart(),
            Case::new("start_child", "ractor", params(), CHILDREN, move |ops| {
                spawn_linked(ops, callers)
            })
            .apart(),
        ]);
    }
    // The second case is the peer of the first one, so that they run alternately.
    cases.extend([10, 10_000].map(|among| {
        Case::new("restart", "umbel", json!({}), RESTARTS, move |ops| restart(ops, among))
            .variant(json!({ "among": among }))
    }));
    harness::run(&options, cases);
}

struct Child;

enum Order {
    Fail,
}

impl ractor::Message for Order {}

impl Actor for Child {
    type Msg = Order;
    type State = StartListener;
    type Arguments = StartListener;

    async fn pre_start(
        &self,
        myself: ActorRef<Order>,
        listener: StartListener,
    ) -> Result<StartListener, ActorProcessingErr> {
        if let StartListener::Incarnations(incarnations) = &listener {
            incarnations.send(myself)?;
        }
        Ok(listener)
    }

    async fn post_start(
        &self,
        _: ActorRef<Order>,
        listener: &mut StartListener,
    ) -> Result<(), ActorProcessingErr> {
        if let StartListener::Counter(counter) = listener {
            counter.count_one();
        }
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Order>,
        Order::Fail: Order,
        _: &mut StartListener,
    ) -> Result<(), ActorProcessingErr> {
        Err("test failure".into())
    }
}

/// The receiver of a notification that a child has started.
#[derive(Clone)]
enum StartListener {
    Incarnations(mpsc::UnboundedSender<ActorRef<Order>>),
    Counter(Arc<StartCounter>),
}

/// Counts down the children that have not started yet.
struct StartCounter {
    missing: AtomicU64,
    complete: Notify,
}

impl StartCounter {
    fn of(children: u64) -> Arc<Self> {
        Arc::new(Self { missing: AtomicU64::new(children), complete: Notify::new() })
    }

    fn count_one(&self) {
        if self.missing.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.complete.notify_one();
        }
    }
}

/// The parent of ractor's children.
struct Parent;

impl Actor for Parent {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        _: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

fn measure<F>(work: F) -> Sample
where
    F: Future<Output = Sample> + Send + 'static,
{
    let runtime: Runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_time()
        .build()
        .expect("the runtime can be built");
    runtime.block_on(async { tokio::spawn(work).await.expect("no bench panics") })
}

fn child(name: String, listener: StartListener) -> ChildSpec {
    ChildSpec::actor(name, move || (Child, listener.clone())).shutdown(Shutdown::BrutalKill)
}

fn start_static(ops: u64) -> Sample {
    measure(async move {
        let counter = StartCounter::of(ops);
        let mut root = Supervisor::new("root", Strategy::OneForOne);
        for n in 0..ops {
            root = root.child(child(format!("c{n}"), StartListener::Counter(counter.clone())));
        }
        let watch = Stopwatch::start();
        let root = root.start().await.expect("they start");
        counter.complete.notified().await;
        let reading = watch.stop();
        root.cell().kill();
        reading.sample(ops, Latencies::new())
    })
}

fn spawn_linked_static(ops: u64) -> Sample {
    measure(async move {
        let counter = StartCounter::of(ops);
        let (parent, _) = Actor::spawn(None, Parent, ()).await.expect("it starts");
        let mut kept = Vec::with_capacity(ops as usize);
        let watch = Stopwatch::start();
        for _ in 0..ops {
            kept.push(spawn_one(StartListener::Counter(counter.clone()), parent.get_cell()).await);
        }
        counter.complete.notified().await;
        let reading = watch.stop();
        parent.kill();
        reading.sample(ops, Latencies::new())
    })
}

async fn spawn_one(listener: StartListener, parent: ActorCell) -> ActorCell {
    let (actor, _) = Actor::spawn_linked(None, Child, listener, parent).await.expect("it starts");
    actor.get_cell()
}

fn start_dynamic(ops: u64, callers: u64) -> Sample {
    measure(async move {
        let counter = StartCounter::of(ops);
        let pool = Supervisor::dynamic("pool").start().await.expect("it starts");
        let (cell, listener) = (pool.cell(), StartListener::Counter(counter.clone()));
        let watch = Stopwatch::start();
        let latencies = from_callers(callers, ops, move |caller, n| {
            let (pool, listener) = (pool.clone(), listener.clone());
            async move {
                let child = child(format!("c{caller}/{n}"), listener);
                pool.start_child(child).await.expect("it starts")
            }
        });
        let latencies = latencies.await;
        counter.complete.notified().await;
        let reading = watch.stop();
        cell.kill();
        reading.sample(ops, latencies)
    })
}

fn spawn_linked(ops: u64, callers: u64) -> Sample {
    measure(async move {
        let counter = StartCounter::of(ops);
        let (parent, _) = Actor::spawn(None, Parent, ()).await.expect("it starts");
        let (cell, listener) = (parent.get_cell(), StartListener::Counter(counter.clone()));
        let watch = Stopwatch::start();
        let latencies =
            from_callers(callers, ops, move |_, _| spawn_one(listener.clone(), cell.clone()));
        let latencies = latencies.await;
        counter.complete.notified().await;
        let reading = watch.stop();
        parent.kill();
        reading.sample(ops, latencies)
    })
}

/// Runs the operation in `callers` tasks. Each task executes its share one after the other.
async fn from_callers<F>(
    callers: u64,
    ops: u64,
    operation: impl Fn(u64, u64) -> F + Clone + Send + 'static,
) -> Latencies
where
    F: Future<Output = ActorCell> + Send,
{
    let (results, mut all) = mpsc::unbounded_channel();
    for caller in 0..callers {
        let (results, operation) = (results.clone(), operation.clone());
        tokio::spawn(async move {
            let share = ops / callers;
            let (mut latencies, mut kept) = (Latencies::new(), Vec::with_capacity(share as usize));
            for n in 0..share {
                let begun = Instant::now();
                kept.push(operation(caller, n).await);
                latencies.record(begun.elapsed());
            }
            let _ = results.send((latencies, kept));
        });
    }
    drop(results);
    let (mut latencies, mut kept) = (Latencies::new(), Vec::new());
    while let Some((others, theirs)) = all.recv().await {
        latencies.add(&others);
        kept.push(theirs);
    }
    latencies
}

/// Measures the time from the message that makes a child fail to the event that it is running
/// again.
fn restart(ops: u64, among: u64) -> Sample {
    measure(async move {
        let mut root = Supervisor::new("root", Strategy::OneForOne);
        root = root.intensity(u32::MAX, Duration::from_secs(3600));
        let (listener, mut incarnations) = mpsc::unbounded_channel();
        let counter = StartCounter::of(among - 1);
        for n in 0..among {
            root = root.child(match n == among / 2 {
                false => child(format!("c{n}"), StartListener::Counter(counter.clone())),
                true => {
                    let listener = StartListener::Incarnations(listener.clone());
                    ChildSpec::actor("victim", move || (Child, listener.clone()))
                }
            });
        }
        let root = root.start().await.expect("they start");
        // Wait for the starts to complete. With ten thousand children, they take longer than all
        // restarts.
        counter.complete.notified().await;
        root.count_children().await.expect("the tree is running");
        let mut events = root.events();
        let mut latencies = Latencies::new();
        let mut watch = Stopwatch::start();
        for round in 0..WARM_UP + ops {
            if round == WARM_UP {
                (watch, latencies) = (Stopwatch::start(), Latencies::new());
            }
            let victim = incarnations.recv().await.expect("it was started");
            let begun = Instant::now();
            victim.send_message(Order::Fail).expect("it is running");
            loop {
                match events.next().await.expect("the tree is running") {
                    Observed::Event(event) if matches!(event.what, EventKind::Restarted { .. }) => {
                        break;
                    }
                    _ => {}
                }
            }
            latencies.record(begun.elapsed());
        }
        let reading = watch.stop();
        root.cell().kill();
        reading.sample(ops, latencies)
    })
}
