//! SIGINT for the processes that a test starts.

/// Lets child processes receive SIGINT, even if the tests run as a background job that ignores it.
/// A child inherits an ignored signal, but not a handler.
pub(crate) fn allow_sigint() {
    use tokio::signal::unix::{SignalKind, signal};
    if umbel_actors::Signal::Interrupt.is_ignored() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let _entered = runtime.enter();
        drop(signal(SignalKind::interrupt()).unwrap());
    }
}
