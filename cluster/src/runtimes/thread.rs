//! A thread with a runtime that the application's load cannot delay.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tracing::dispatcher::{self, Dispatch};
use tracing::subscriber::NoSubscriber;
use umbel_actors::Backoff;

/// Maximum time for which a drop waits until the thread has closed its sockets and files.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// The pauses between two counts of the tasks that are left.
const COUNTS: Backoff = Backoff::exponential(Duration::from_millis(2), Duration::from_secs(10));

/// A thread with a runtime of its own. Dropping it cancels its tasks.
#[derive(Debug)]
pub(crate) struct RuntimeThread {
    /// `None` only during the drop.
    runtime: Option<Runtime>,
}

impl RuntimeThread {
    /// Returns whether another thread would have the caller's clock and its recorder of metrics. Tests and
    /// simulations replace these for their only thread.
    #[must_use]
    pub(crate) fn suits_caller() -> bool {
        !has_one_thread() || !(can_pause_clocks() || has_local_recorder())
    }

    /// Starts the thread. Logs a failure, after which the caller uses its own runtime.
    #[must_use]
    pub(crate) fn start(name: &str) -> Option<Self> {
        // Only this flavour allows `block_in_place`, which a program's transport or storage may call.
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).thread_name(name).enable_all();
        let subscriber = dispatcher::get_default(Dispatch::clone);
        if has_one_thread() && !subscriber.is::<NoSubscriber>() {
            share_subscriber(&mut builder, subscriber);
        }
        let runtime = builder.build().inspect_err(|why| {
            tracing::warn!(target: "umbel", name, %why, "cannot start a thread: busy actors can delay its work");
        });
        Some(Self { runtime: Some(runtime.ok()?) })
    }

    /// Returns the thread's runtime.
    #[must_use]
    pub(crate) fn handle(&self) -> &Handle {
        self.runtime.as_ref().expect("a thread has its runtime until it is dropped").handle()
    }

    /// Waits until all tasks have ended.
    pub(super) async fn until_unused(&self) {
        let mut counts = 0_u32;
        while self.handle().metrics().num_alive_tasks() > 0 {
            counts = counts.saturating_add(1);
            tokio::time::sleep(COUNTS.ceiling(counts)).await;
        }
    }
}

impl Drop for RuntimeThread {
    /// Waits for the tasks, so that the next node finds its port and its directory free.
    fn drop(&mut self) {
        // tokio refuses that wait on a thread of another runtime.
        thread::scope(|scope| {
            let stop = || self.runtime.take().map(|runtime| runtime.shutdown_timeout(STOP_WITHIN));
            drop(thread::Builder::new().spawn_scoped(scope, stop));
        });
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Makes `subscriber` the default of each thread of the runtime. A guard must be dropped on its own thread.
fn share_subscriber(builder: &mut Builder, subscriber: Dispatch) {
    let guards = Arc::new(Mutex::new(Vec::new()));
    let started = guards.clone();
    builder.on_thread_start(move || {
        started.lock().push((thread::current().id(), dispatcher::set_default(&subscriber)));
    });
    builder.on_thread_stop(move || guards.lock().retain(|(id, _)| *id != thread::current().id()));
}

fn has_one_thread() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

/// Returns whether the program has tokio's feature `test-util`. It can then pause its clock at any time.
fn can_pause_clocks() -> bool {
    /// The builder's own method takes precedence over this one, and exists only with that feature.
    #[allow(dead_code, reason = "the features of tokio decide whether it is used")]
    trait Fallback {
        fn start_paused(&mut self, _: bool) -> [u8; 0] {
            []
        }
    }
    impl Fallback for Builder {}
    fn has_size<T>(_: T) -> bool {
        size_of::<T>() > 0
    }
    has_size(Builder::new_current_thread().start_paused(false))
}

fn has_local_recorder() -> bool {
    let recorder = || metrics::with_recorder(|it| std::ptr::from_ref(it).addr());
    let of_others = thread::Builder::new().spawn(recorder).ok().and_then(|it| it.join().ok());
    of_others != Some(recorder())
}
