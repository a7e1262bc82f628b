//! The way from a turn to the simulator of its thread.

use std::any::Any;
use std::fmt::Display;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use pin_project_lite::pin_project;

use super::{About, Tables};

/// The scheduler and the recorder of all turns on one thread.
pub trait Simulator {
    /// Returns a number for a new turn.
    fn begin(&self, about: About) -> u64;

    /// Returns whether a turn is polled now. If not, the simulator wakes it.
    fn enter(&self, turn: u64, waker: &Waker) -> bool;

    /// Notes that a turn has ended or waits.
    fn leave(&self, turn: u64, has_ended: bool);

    /// Notes that a turn was dropped, before or after its end.
    fn dropped(&self, turn: u64);

    /// Returns a value that changes when the running process gets SIGTERM.
    fn signals(&self) -> Option<tokio::sync::watch::Receiver<bool>>;

    /// Returns whether the running task lets others go first.
    fn yields(&self) -> bool;

    /// Notes that the running turn calls a method.
    fn called(&self, method: Called, arguments: &dyn Fn() -> Vec<String>);

    /// Notes the answer of that method.
    fn answered(&self, answer: &dyn Fn() -> String);

    /// Notes that the caller of a method has got an error instead of an answer.
    fn failed(&self, method: &'static str, why: &dyn Display);

    /// Returns the observer of a store. A higher crate knows its type.
    fn database_probe(&self, tables: &Tables) -> Box<dyn Any>;
}

/// A method that a turn calls.
#[derive(Clone, Copy, Debug)]
pub struct Called {
    /// The names of all methods of its interface.
    pub methods: &'static [&'static str],
    /// Its position among these.
    pub index: usize,
    /// True if it takes `&mut self`.
    pub is_mutable: bool,
    /// True if it is `async`.
    pub is_async: bool,
}

/// The number of a turn, if its thread has a simulator.
#[derive(Debug)]
pub struct Number(Option<u64>);

pin_project! {
    /// The future of a turn, which a simulator may delay.
    pub struct Simulated<F> {
        #[pin]
        future: F,
        number: Number,
    }
}

scoped_tls::scoped_thread_local!(static SIMULATOR: Rc<dyn Simulator>);

/// Runs `work` with a simulator for this thread.
pub fn simulate<R>(simulator: &Rc<dyn Simulator>, work: impl FnOnce() -> R) -> R {
    SIMULATOR.set(simulator, work)
}

/// Returns the simulator of this thread.
#[must_use]
pub fn simulator() -> Option<Rc<dyn Simulator>> {
    SIMULATOR.is_set().then(|| SIMULATOR.with(Rc::clone))
}

/// Lets other tasks run, as often as the simulator wants.
pub(crate) fn poll_yield(cx: &mut Context<'_>) -> Poll<()> {
    if simulator().is_some_and(|it| it.yields()) {
        cx.waker().wake_by_ref();
        return Poll::Pending;
    }
    Poll::Ready(())
}

pub(crate) fn failed(method: &'static str, why: &dyn Display) {
    simulator().inspect(|it| it.failed(method, why));
}

impl Number {
    /// Begins a turn.
    pub fn new(about: &dyn Fn() -> About) -> Self {
        Self(simulator().map(|it| it.begin(about())))
    }

    /// Wraps the future of the turn.
    #[inline]
    pub fn wrap<F: Future>(self, future: F) -> Simulated<F> {
        Simulated { future, number: self }
    }

    #[inline]
    fn simulator(&self) -> Option<(u64, Rc<dyn Simulator>)> {
        Some((self.0?, simulator()?))
    }
}

impl Drop for Number {
    #[inline]
    fn drop(&mut self) {
        self.simulator().inspect(|(turn, it)| it.dropped(*turn));
    }
}

impl<F: Future> Future for Simulated<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Some((turn, simulator)) = this.number.simulator() else { return this.future.poll(cx) };
        if !simulator.enter(turn, cx.waker()) {
            return Poll::Pending;
        }
        let polled = this.future.poll(cx);
        simulator.leave(turn, polled.is_ready());
        polled
    }
}

/// Lets a simulation delay and record the future of a turn. It evaluates the [`About`] first, and only there.
#[doc(hidden)]
#[macro_export]
macro_rules! __simulated {
    // For a handler that may do its work before it returns its future.
    (lazy: $about:expr, $future:expr) => {
        $crate::__simulated!($about, async { $future.await })
    };
    ($about:expr, $future:expr $(,)?) => {{
        use $crate::__private::simulation::{About, Number};
        let number = Number::new(&|| $about);
        number.wrap($future)
    }};
}
