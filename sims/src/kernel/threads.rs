//! The threads of a process. They are real, but each runs only while the world waits for it, and until it blocks.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
// A thread may come here from within a lock of parking_lot, which is not reentrant.
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use libc::pthread_t;
use umbel_actors::tracing::dispatcher::{self, Dispatch};

use super::{Caller, Entered, Kernel, TICK, set_caller, unsimulated};
use crate::ambient;
use crate::assertions::with_panics;
use crate::context::Handover;

/// Maximum number of switches to each thread at the end of a run. A thread that has not ended then waits for ever.
const LAST_SWITCHES: usize = 200;

/// The threads of a process, apart from that of its runtime.
#[derive(Default)]
pub(super) struct Threads {
    living: Vec<(pthread_t, Arc<Thread>)>,
    /// The addresses of futexes that only threads of this process wake.
    own_futexes: BTreeSet<usize>,
}

/// One thread.
pub(crate) struct Thread {
    state: Mutex<(State, Handover)>,
    changed: Condvar,
    log: Dispatch,
}

enum State {
    Waits(Wait),
    Runs,
    Ended,
}

/// The reason why a thread is blocked.
pub(crate) struct Wait {
    /// The deadline, by the monotonic clock.
    until: Option<Duration>,
    is_met: Box<dyn Fn() -> bool + Send>,
}

/// Ends its thread for the kernel. Thread-local values are dropped in reverse order, so this one is the last.
struct Exit(Arc<Thread>);

thread_local! {
    /// Apart from the context, because it exists for its destructor.
    static EXIT: Cell<Option<Exit>> = const { Cell::new(None) };
}

impl Kernel {
    /// Adds a thread that was started. It runs after a later switch.
    pub(crate) fn add_thread(&self, id: pthread_t, thread: Arc<Thread>) {
        self.has_had_threads.store(true, Ordering::Relaxed);
        self.threads.lock().living.push((id, thread));
    }

    /// Runs one of the threads that can run, until it blocks. Returns `false` if there is none.
    pub(super) fn switch(&self) -> bool {
        let _entered = Entered(set_caller(None));
        let now = now();
        let threads = self.threads.lock();
        let can_run =
            |it: &&Arc<Thread>| matches!(&it.state().0, State::Waits(it) if it.has_ended(now));
        let ready: Vec<_> = threads.living.iter().map(|(_, it)| it).filter(can_run).collect();
        if ready.is_empty() {
            return false;
        }
        let thread = ready[self.chance.lock().below(ready.len())].clone();
        drop(threads);
        thread.hand_over(State::Runs);
        thread.take_over(|state| !matches!(state, State::Runs));
        if thread.has_ended() {
            self.threads.lock().living.retain(|(_, it)| !Arc::ptr_eq(it, &thread));
        }
        true
    }

    /// Returns whether a thread no longer has to wait, although its deadline may not have come.
    pub(crate) fn has_woken_thread(&self) -> bool {
        let is_woken = |it: &Thread| matches!(&it.state().0, State::Waits(wait) if (wait.is_met)());
        self.threads.lock().living.iter().any(|(_, it)| is_woken(it))
    }

    /// Returns the time until the next deadline of a thread.
    pub(super) fn until_deadline(&self) -> Option<Duration> {
        let threads = self.threads.lock();
        let deadlines = threads.living.iter().filter_map(|(_, it)| match &it.state().0 {
            State::Waits(wait) => wait.until,
            State::Runs | State::Ended => None,
        });
        deadlines.min().map(|it| it.saturating_sub(now()))
    }

    /// Advances the clock to the next deadline, of a thread or `own`. Returns `false` if there is none.
    fn advance(&self, own: Option<Duration>) -> bool {
        let own = own.map(|it| it.saturating_sub(now()));
        self.until_deadline().into_iter().chain(own).min().map(ambient::advance).is_some()
    }

    /// Lets the threads of a process end, after its runtime was dropped and the run was judged. Returns the number
    /// of those that did not.
    pub(crate) fn end_threads(&self) -> usize {
        let most = self.threads.lock().living.len() * LAST_SWITCHES;
        if most > 0 {
            with_panics(|| (0..most).all(|_| self.switch() || self.advance(None)));
        }
        self.threads.lock().living.len()
    }
}

impl Caller {
    /// Returns whether this thread runs the runtime of its process.
    pub(crate) fn is_runtime(&self) -> bool {
        self.thread.is_none()
    }

    /// Blocks this thread, and lets others run. Returns `None` if only a thread outside the world can end the wait.
    pub(crate) fn wait(&self, wait: Wait) -> Option<()> {
        if let Some(thread) = &self.thread {
            thread.hand_over(State::Waits(wait));
            thread.take_over(|state| matches!(state, State::Runs));
            return Some(());
        }
        (self.kernel.has_had_threads() || self.kernel.shared.fleet().is_checked).then_some(())?;
        while !wait.has_ended(now()) {
            (self.kernel.switch() || self.kernel.advance(wait.until)).then_some(())?;
        }
        Some(())
    }

    pub(crate) fn sleep(&self, time: Duration) -> Option<()> {
        self.wait(Wait::new(Some(time), || false))
    }

    /// Waits until a thread has ended, if it is one of this process.
    pub(crate) fn join(&self, id: pthread_t) -> Option<()> {
        let (_, thread) = self.kernel.threads.lock().living.iter().find(|it| it.0 == id)?.clone();
        self.wait(Wait::new(None, move || thread.has_ended()))
    }

    /// Repeats an attempt in each tick for as long as it would block, or until the time has passed.
    pub(crate) fn retry<R>(
        &self,
        within: Option<Duration>,
        attempt: impl Fn() -> io::Result<R>,
    ) -> io::Result<R> {
        let deadline = Wait::new(within, || false);
        loop {
            match attempt() {
                Err(why)
                    if why.kind() == io::ErrorKind::WouldBlock && !deadline.has_ended(now()) =>
                {
                    if self.is_runtime() {
                        let why = "a task has waited for the lock of a file: use `spawn_blocking`";
                        return Err(self.kernel.refuse(libc::EDEADLK, why.into()));
                    }
                    self.sleep(TICK);
                }
                result => return result,
            }
        }
    }

    /// Returns whether a thread outside the world has ended the wait for a lock.
    ///
    /// Other tests take the locks of statics too, and a switch at such a lock would change the run. Nothing tells
    /// the holder of a futex. So `really_wait` gets some real time first, until it has failed once at this address.
    pub(crate) fn is_woken_from_outside(
        &self,
        futex: usize,
        really_wait: impl Fn() -> bool,
    ) -> bool {
        if self.kernel.is_alone || self.kernel.threads.lock().own_futexes.contains(&futex) {
            return false;
        }
        // The runtime's thread seldom waits for one of its own, and a mistake there would pause the process.
        let attempts = if self.is_runtime() { 10 } else { 1 };
        (0..attempts).any(|_| really_wait())
            || !self.kernel.threads.lock().own_futexes.insert(futex)
    }
}

impl Thread {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new((State::Waits(Wait::new(None, || true)), Handover::default())),
            changed: Condvar::new(),
            log: dispatcher::get_default(Dispatch::clone),
        })
    }

    /// Waits for the first switch to this thread, and runs its code.
    pub(crate) fn run<R>(self: Arc<Self>, kernel: Arc<Kernel>, main: impl FnOnce() -> R) -> R {
        self.take_over(|state| matches!(state, State::Runs));
        EXIT.set(Some(Exit(self.clone())));
        set_caller(Some(Caller { kernel, thread: Some(self.clone()) }));
        dispatcher::with_default(&self.log, main)
    }

    /// Lets the other side run: this thread for the world, and the world for this thread.
    fn hand_over(&self, state: State) {
        *self.state() = (state, Handover::take());
        self.changed.notify_one();
    }

    fn take_over(&self, may_run: impl Fn(&State) -> bool) {
        let state = self.changed.wait_while(self.state(), |(state, _)| !may_run(state));
        std::mem::take(&mut state.unwrap_or_else(PoisonError::into_inner).1).resume();
    }

    fn has_ended(&self) -> bool {
        matches!(self.state().0, State::Ended)
    }

    /// Locks the state. The thread also takes this lock on its way to a wait, while the world runs. So the kernel
    /// must not answer a wait for it.
    fn state(&self) -> MutexGuard<'_, (State, Handover)> {
        unsimulated(|| self.state.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wait {
    /// A timeout of this length stands for none.
    const FOR_EVER: Duration = Duration::from_secs(1 << 29);

    pub(crate) fn new(
        within: Option<Duration>,
        is_met: impl Fn() -> bool + Send + 'static,
    ) -> Self {
        let until = within.filter(|it| *it < Self::FOR_EVER).map(|it| now() + it);
        Self { until, is_met: Box::new(is_met) }
    }

    fn has_ended(&self, now: Duration) -> bool {
        self.until.is_some_and(|until| until <= now) || (self.is_met)()
    }
}

impl Drop for Exit {
    fn drop(&mut self) {
        set_caller(None);
        self.0.hand_over(State::Ended);
    }
}

fn now() -> Duration {
    ambient::read_monotonic_clock().unwrap_or_default()
}

#[cfg(test)]
mod tests;
