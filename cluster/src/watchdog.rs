//! The task that watches the application's runtime from the control thread.
//!
//! It spawns an empty task there, the *canary*, and counts the time until that has run. The spawn also wakes an
//! idle worker, which polls timers and sockets while another one computes.

mod blocking;
mod lag;

use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::task;
use umbel_actors::Address;

use self::blocking::Blocking;
use self::lag::{INTERVAL, Lag, Sample};
use crate::context::NodeContext;
use crate::coordinator::Coordinate;
use crate::node::Node;
use crate::observe::observed::Lateness;

/// The name in logs and metrics for code that belongs to no actor.
const OTHER_TASKS: &str = "other tasks";

/// Time after which a hung node ends its links again. With the default lease, its owned actors have moved by then.
const END_LINKS_AGAIN: Duration = Duration::from_secs(10);

/// The figures of a runtime that show its progress, although the canary still waits in a long queue.
#[derive(Default)]
struct Counters {
    turns: u64,
    /// A worker adds to it only between two tasks, by default after every 61.
    busy: Duration,
    queued: usize,
    alive: usize,
}

/// Starts the watchdog, unless the node has only one runtime. It ends with the system.
pub(crate) fn start(
    context: Arc<NodeContext>,
    coordinator: Address<Coordinate>,
    hung_after: Duration,
    blocking_max: Duration,
) {
    let control = context.runtimes.control.clone();
    if control.id() == context.runtimes.application.id() {
        return;
    }
    task::spawn_on(
        &control,
        Box::pin(async move {
            tokio::select! {
                biased;
                () = context.system.stopped() => {}
                () = measure(&context, Lag::new(hung_after), Blocking::new(blocking_max)) => {}
                () = context.publish_stalls() => {}
                () = end_links(&context, &coordinator) => {}
            }
            context.lateness.send_replace(None).inspect(|last| export(last, 0.0));
        }),
    );
}

async fn measure(context: &NodeContext, mut lag: Lag, mut blocking: Blocking) {
    let application = &context.runtimes.application;
    let mut counters = Counters::default();
    let mut canary = application.spawn(async {});
    for is_hung in [false, true] {
        export(&Lateness { is_hung, ..Lateness::default() }, 0.0);
    }
    loop {
        gauge!("umbel_runtime_lag_seconds").set(lag.waited());
        let since = Instant::now();
        sleep(INTERVAL).await;
        let threads = context.system.read_threads(application);
        let blocked = blocking.step(since.elapsed(), &threads);
        let sample = if canary.is_finished() {
            canary = application.spawn(async {});
            Sample::Ran
        } else {
            let before =
                std::mem::replace(&mut counters, Counters::read(application, threads.progress));
            Sample::Waits {
                has_progress: counters.show_progress(&before),
                occupants: threads.occupants,
            }
        };
        let late = lag.step(since.elapsed(), sample);
        report(context, if is_hung(&blocked) { blocked } else { late.or(blocked) });
    }
}

/// Ends the links while the application is hung, so that no peer waits for ever for credit or for a watch.
///
/// The interval doubles, because the socket of each data lane stays open until the application drops its task.
async fn end_links(context: &NodeContext, coordinator: &Address<Coordinate>) {
    let mut lateness = context.lateness.subscribe();
    while lateness.wait_for(is_hung).await.is_ok() {
        let mut interval = END_LINKS_AGAIN;
        loop {
            if coordinator.tell(Coordinate::Hung).await.is_err() {
                return;
            }
            if timeout(interval, lateness.wait_for(|it| !is_hung(it))).await.is_ok() {
                break;
            }
            interval = interval.saturating_mul(2);
        }
    }
}

fn is_hung(lateness: &Option<Lateness>) -> bool {
    lateness.as_ref().is_some_and(|it| it.is_hung)
}

/// Publishes the state of the runtime, and logs each change between timely, late, blocked and hung.
fn report(context: &NodeContext, now: Option<Lateness>) {
    if *context.lateness.borrow() == now {
        return;
    }
    let before = context.lateness.send_replace(now.clone());
    let node = &context.identity.node;
    if let Some(before) = &before {
        export(before, 0.0);
    }
    let Some(now) = now else {
        return tracing::info!(target: "umbel", %node, "the application's runtime is no longer late");
    };
    export(&now, 1.0);
    let (actor, method) =
        now.occupants.first().map_or((OTHER_TASKS, ""), |it| (&it.actor, it.method));
    let before = before.filter(|it| now.is_hung || it.blocked.is_some() == now.blocked.is_some());
    match (before.map(|it| it.is_hung), now.is_hung) {
        (None | Some(false), true) => tracing::error!(
            target: "umbel", %node, actor, method, stalled = ?now.stalled,
            "the application is hung, so the node gives up what others can run, and fails `/healthz`: look for an endless loop or a deadlock"
        ),
        (None | Some(true), false) => tracing::warn!(
            target: "umbel", %node, actor, method, lag = ?now.blocked.unwrap_or(now.lag),
            "the application's runtime is late: move long computations and blocking calls to `spawn_blocking`"
        ),
        _ => {}
    }
}

/// Sets the gauge of a state. Its label is the actor's kind, because a recorder never forgets a label.
fn export(lateness: &Lateness, value: f64) {
    let (kind, method) =
        lateness.occupants.first().map_or((OTHER_TASKS, ""), |it| (&it.kind, it.method));
    let name = if lateness.is_hung { "umbel_runtime_hung" } else { "umbel_runtime_late" };
    gauge!(name, "actor" => kind.to_owned(), "method" => method).set(value);
}

impl Counters {
    fn read(runtime: &Handle, turns: u64) -> Self {
        let metrics = runtime.metrics();
        let busy = (0..metrics.num_workers())
            .map(|worker| metrics.worker_total_busy_duration(worker))
            .sum();
        Self { turns, busy, queued: metrics.global_queue_depth(), alive: metrics.num_alive_tasks() }
    }

    /// Returns whether the runtime has done anything. Other threads can add tasks to it, so only a fall counts.
    fn show_progress(&self, before: &Self) -> bool {
        self.turns != before.turns
            || self.busy != before.busy
            || self.queued < before.queued
            || self.alive < before.alive
    }
}

#[doc(hidden)]
impl Node {
    /// Returns the state of the application's runtime, which is `None` while that is on time.
    #[must_use]
    pub fn lateness(&self) -> watch::Receiver<Option<Lateness>> {
        self.context().lateness.subscribe()
    }

    /// Returns whether the application has made no progress for the time of `hung_after`.
    #[must_use]
    pub fn is_hung(&self) -> bool {
        is_hung(&self.context().lateness.borrow())
    }
}
