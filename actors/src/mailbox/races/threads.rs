//! The threads of a check, and their tasks.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

/// Runs `scenario` in each interleaving that has at most `preemptions`, on a paused clock.
pub(super) fn check(preemptions: usize, scenario: fn()) {
    let clock =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let clock = clock.expect("a runtime without I/O needs no resources");
    let _entered = clock.enter();
    let mut model = loom::model::Builder::new();
    model.preemption_bound.get_or_insert(preemptions);
    model.check(scenario);
}

/// A thread of a check.
pub(super) struct Thread<R>(loom::thread::JoinHandle<R>);

/// Starts a thread that works with a clone of `shared`.
pub(super) fn spawn<S: Clone + 'static, R: 'static>(
    shared: &S,
    work: impl FnOnce(S) -> R + 'static,
) -> Thread<R> {
    let shared = shared.clone();
    Thread(loom::thread::spawn(move || work(shared)))
}

impl<R> Thread<R> {
    pub(super) fn join(self) -> R {
        self.0.join().expect("a panic ends the whole check")
    }
}

/// Runs a task on this thread, which is blocked until the task is woken.
pub(super) fn block_on<R>(task: impl Future<Output = R>) -> R {
    let alarm = Arc::new(Alarm(loom::sync::Notify::new()));
    let (waker, mut task) = (Waker::from(alarm.clone()), pin!(task));
    loop {
        match task.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => alarm.0.wait(),
        }
    }
}

/// A waker whose clones are no steps for loom, unlike those of loom's own `block_on`.
struct Alarm(loom::sync::Notify);

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.0.notify();
    }
}
