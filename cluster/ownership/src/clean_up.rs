//! Cleaning up after work that may be cancelled.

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
