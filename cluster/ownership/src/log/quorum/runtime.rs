//! The runtime of openraft: tokio, with the random numbers of a [`System`].
//!
//! So a simulation determines the timeouts of elections, and repeats a run exactly.
//!
//! openraft 0.9 gives a voter only one interval of the heartbeats to answer. This runtime extends that
//! time, so that distant voters and slow disks do not need rare heartbeats.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt, OptionFuture, Shared, join};
use openraft::async_runtime::TokioOneShotSender;
use openraft::{AsyncRuntime, TokioInstant, TokioRuntime};
use parking_lot::Mutex;
use rand_core_06::{Error, RngCore, impls};
use tokio::task::AbortHandle;
use tokio::task::futures::TaskLocalFuture;
use umbel_actors::System;

tokio::task_local! {
    /// The scope of the voter whose task is running. openraft's functions have no argument for it.
    static SCOPE: Scope;

    /// The event before which no sleep of this task ends.
    static AWAITED: RefCell<Option<Shared<BoxFuture<'static, ()>>>>;
}

/// Makes the sleeps of the running task last at least until `event`. openraft's back-off is only a duration.
pub(super) fn extend_sleep(event: impl Future<Output = ()> + Send + 'static) {
    // In any other task the back-off keeps its length, which only makes the log longer.
    let _ = AWAITED.try_with(|it| it.replace(Some(event.boxed().shared())));
}

/// The system of one voter, and the tasks that openraft has started for it.
#[derive(Clone)]
pub(super) struct Scope {
    system: System,
    /// The minimum of openraft's timeouts. All that its tasks have are for answers of other voters.
    election_timeout: Duration,
    tasks: Arc<Mutex<Vec<AbortHandle>>>,
}

impl Scope {
    pub(super) fn new(system: &System, election_timeout: Duration) -> Self {
        Self { system: system.clone(), election_timeout, tasks: Arc::default() }
    }

    /// Runs `future` in this scope. All code that starts tasks of openraft needs one.
    pub(super) fn run<F: Future>(&self, future: F) -> TaskLocalFuture<Self, F> {
        SCOPE.scope(self.clone(), future)
    }

    /// Aborts all tasks. openraft's shutdown leaves some, such as a sender of a snapshot in its back-off.
    pub(super) fn abort(&self) {
        self.tasks.lock().drain(..).for_each(|task| task.abort());
    }

    fn current() -> Self {
        SCOPE.try_with(Self::clone).expect("openraft's tasks run in the scope of a voter")
    }
}

/// The runtime of all voters.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SystemRuntime;

impl AsyncRuntime for SystemRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: Send + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;
    type Instant = TokioInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = tokio::time::Timeout<T>;
    type ThreadLocalRng = SystemRandom;
    type OneshotSender<T: Send> = TokioOneShotSender<T>;
    type OneshotReceiver<T: Send> = tokio::sync::oneshot::Receiver<T>;
    type OneshotReceiverError = tokio::sync::oneshot::error::RecvError;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let scope = Scope::current();
        let task = tokio::spawn(scope.run(AWAITED.scope(RefCell::default(), future)));
        let mut tasks = scope.tasks.lock();
        tasks.retain(|task| !task.is_finished());
        tasks.push(task.abort_handle());
        task
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        let event = AWAITED.try_with(|it| it.borrow().clone()).unwrap_or_default();
        Box::pin(join(TokioRuntime::sleep(duration), OptionFuture::from(event)).map(drop))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Box::pin(TokioRuntime::sleep_until(deadline))
    }

    fn timeout<R, F: Future<Output = R> + Send>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        let election_timeout = SCOPE.try_with(|scope| scope.election_timeout).unwrap_or_default();
        TokioRuntime::timeout(duration.max(election_timeout), future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SystemRandom(Scope::current().system)
    }

    fn oneshot<T: Send>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        TokioRuntime::oneshot()
    }
}

/// The random numbers of a system, as openraft asks for them.
pub(super) struct SystemRandom(System);

impl RngCore for SystemRandom {
    fn next_u32(&mut self) -> u32 {
        self.next_u64() as u32
    }

    fn next_u64(&mut self) -> u64 {
        self.0.random()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        impls::fill_bytes_via_next(self, bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}
