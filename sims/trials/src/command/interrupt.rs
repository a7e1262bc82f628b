//! Ctrl-C: the first one ends the work with the results so far, the second one ends the process.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::signal::ctrl_c;
use umbel_actors::Signal;

/// Maximum time until Ctrl-C is noticed during another wait.
const LOOK: Duration = Duration::from_millis(50);

/// Detects whether Ctrl-C was pressed.
#[derive(Clone, Debug)]
pub(crate) struct Interrupt(Arc<AtomicBool>);

/// The result of a wait.
#[derive(Debug)]
pub(crate) enum Received<T> {
    /// The awaited value.
    This(T),
    /// All senders are gone.
    End,
    /// Ctrl-C was pressed.
    Interrupted,
}

impl Interrupt {
    /// Starts to listen for Ctrl-C, unless the process ignores it.
    pub(crate) fn listen() -> io::Result<Self> {
        let interrupt = Self(Arc::default());
        if Signal::Interrupt.is_ignored() {
            return Ok(interrupt);
        }
        let pressed = interrupt.0.clone();
        let (listens, ready) = sync_channel(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        std::thread::Builder::new().name("interrupt".to_owned()).spawn(move || {
            runtime.block_on(async {
                let mut first = Box::pin(ctrl_c());
                // The first poll registers the listener.
                let already = first.as_mut().now_or_never();
                let _ = listens.send(());
                let pressed_first = match already {
                    Some(already) => already,
                    None => first.await,
                };
                if pressed_first.is_err() {
                    return;
                }
                pressed.store(true, Ordering::Relaxed);
                if ctrl_c().await.is_ok() {
                    std::process::exit(130);
                }
            });
        })?;
        // If the thread has ended, Ctrl-C has its default effect.
        let _ = ready.recv();
        Ok(interrupt)
    }

    fn is_pressed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Waits for the next value or for Ctrl-C.
    pub(crate) fn wait_for<T>(&self, coming: &Receiver<T>) -> Received<T> {
        loop {
            if self.is_pressed() {
                return Received::Interrupted;
            }
            match coming.recv_timeout(LOOK) {
                Ok(this) => return Received::This(this),
                Err(RecvTimeoutError::Disconnected) => return Received::End,
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }
}
