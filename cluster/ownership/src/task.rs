//! Work that ends with its owner.

use tokio::task::JoinHandle;

/// A task that is aborted when this handle is dropped.
pub(crate) struct Task(JoinHandle<()>);

impl Task {
    pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(work))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns a guard that calls `clean_up` when it is dropped, also by the cancellation of a future.
pub(crate) fn on_drop(clean_up: impl FnMut()) -> impl Sized {
    struct Guard<F: FnMut()>(F);
    impl<F: FnMut()> Drop for Guard<F> {
        fn drop(&mut self) {
            (self.0)();
        }
    }
    Guard(clean_up)
}
