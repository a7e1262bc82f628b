//! The primitives of [`crate::runtime::sync`], as steps that loom can interleave.

use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::thread::panicking;

use futures_util::future::{AbortHandle, abortable};
pub(super) use loom::sync::MutexGuard;
use loom::sync::atomic::fence;
use tokio::time::Instant;

use super::threads::block_on;

/// Leaves out the unit tests of a file, because these primitives work only inside a check.
macro_rules! unit_tests {
    ($tests:item) => {};
}
pub(super) use unit_tests;

/// loom's mutex with the interface of parking_lot's.
#[derive(Default)]
pub(super) struct Mutex<T>(loom::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(super) fn new(value: T) -> Self {
        Self(loom::sync::Mutex::new(value))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("a panic ends the whole check")
    }
}

/// Defines one of loom's atomics, with a fence after each `SeqCst` write. loom treats that ordering
/// as `AcqRel` except in fences, and would report races that cannot happen.
macro_rules! atomic {
    ($name:ident($value:ty): $($update:ident),*) => {
        #[derive(Debug, Default)]
        pub(super) struct $name(loom::sync::atomic::$name);

        #[allow(dead_code, reason = "the atomics have the same methods, whichever are in use")]
        impl $name {
            pub(super) fn new(value: $value) -> Self {
                Self(loom::sync::atomic::$name::new(value))
            }

            pub(super) fn load(&self, order: Ordering) -> $value {
                self.0.load(order)
            }

            pub(super) fn store(&self, value: $value, order: Ordering) {
                write(order, || self.0.store(value, order));
            }

            $(pub(super) fn $update(&self, value: $value, order: Ordering) -> $value {
                write(order, || self.0.$update(value, order))
            })*

            pub(super) fn compare_exchange(
                &self,
                old: $value,
                new: $value,
                success: Ordering,
                failure: Ordering,
            ) -> Result<$value, $value> {
                let result = self.0.compare_exchange(old, new, success, failure);
                result.map(|old| write(success, || old))
            }

            pub(super) fn compare_exchange_weak(
                &self,
                old: $value,
                new: $value,
                success: Ordering,
                failure: Ordering,
            ) -> Result<$value, $value> {
                self.compare_exchange(old, new, success, failure)
            }
        }
    };
}

atomic!(AtomicBool(bool): swap);
atomic!(AtomicU64(u64): swap, fetch_add, fetch_sub, fetch_or);
atomic!(AtomicUsize(usize): swap, fetch_add, fetch_sub, fetch_or);

fn write<R: Default>(order: Ordering, write: impl FnOnce() -> R) -> R {
    // After a failure, a step in a destructor would panic again and abort all tests.
    if panicking() {
        return R::default();
    }
    let result = write();
    if order == Ordering::SeqCst {
        fence(order);
    }
    result
}

/// tokio's `Notify`. Each call begins with a write that loom sees, so loom tries the calls in each
/// order.
#[derive(Debug, Default)]
pub(super) struct Notify {
    notify: tokio::sync::Notify,
    steps: AtomicUsize,
}

impl Notify {
    pub(super) fn new() -> Self {
        Self::default()
    }

    pub(super) fn notify_one(&self) {
        self.step().notify_one();
    }

    pub(super) fn notify_waiters(&self) {
        self.step().notify_waiters();
    }

    pub(super) fn notified(&self) -> Notified<'_> {
        Notified { of: self, notified: Box::pin(self.step().notified()), is_done: false }
    }

    fn step(&self) -> &tokio::sync::Notify {
        self.steps.fetch_add(1, Ordering::AcqRel);
        &self.notify
    }
}

/// The future of [`Notify::notified`].
pub(super) struct Notified<'a> {
    of: &'a Notify,
    notified: Pin<Box<tokio::sync::futures::Notified<'a>>>,
    is_done: bool,
}

impl Notified<'_> {
    pub(super) fn enable(mut self: Pin<&mut Self>) {
        self.of.step();
        self.notified.as_mut().enable();
    }
}

impl Future for Notified<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.of.step();
        self.notified.as_mut().poll(cx).map(|()| self.is_done = true)
    }
}

impl Drop for Notified<'_> {
    fn drop(&mut self) {
        // A cancelled wait passes its notification on.
        if !self.is_done {
            self.of.step();
        }
    }
}

/// A runtime that runs each task on a thread of its own.
#[derive(Clone, Default)]
pub(super) struct Handle(Arc<parking_lot::Mutex<Vec<AbortHandle>>>);

impl Handle {
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let (task, handle) = abortable(task);
        self.0.lock().push(handle);
        loom::thread::spawn(|| block_on(task));
    }

    /// Cancels all tasks. A check must not end while one of its threads is blocked.
    pub(super) fn shut_down(self) {
        let tasks = std::mem::take(&mut *self.0.lock());
        tasks.iter().for_each(AbortHandle::abort);
    }
}

/// Waits for ever, unless `until` has passed.
pub(super) async fn sleep_until(until: Instant) {
    if until > Instant::now() {
        pending().await
    }
}
