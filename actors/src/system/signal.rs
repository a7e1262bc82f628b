//! Signals of the operating system that ask the process to end.

use std::fmt;
use std::io;

/// A signal that asks a process to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signal {
    /// SIGINT: Ctrl-C at the terminal. Not in a background job of a shell script.
    Interrupt,
    /// SIGTERM, which service managers send. Unix only.
    Terminate,
    /// SIGHUP: the terminal was closed. Unix only, and not under `nohup`.
    Hangup,
}

impl Signal {
    /// Waits for the next signal.
    ///
    /// From the first call on, these signals no longer end the process by themselves. A signal that
    /// arrives between two calls can be missed: use [`Signals`] to avoid that.
    ///
    /// # Errors
    /// Returns an error if the operating system refuses to install a signal handler.
    pub async fn next() -> io::Result<Self> {
        Ok(Signals::new()?.next().await)
    }

    /// Returns whether the process ignores this signal, usually because its parent started it so.
    /// Always `false` without Unix signals.
    #[must_use]
    pub fn is_ignored(self) -> bool {
        #[cfg(unix)]
        {
            is_ignored(match self {
                Self::Interrupt => libc::SIGINT,
                Self::Terminate => libc::SIGTERM,
                Self::Hangup => libc::SIGHUP,
            })
        }
        #[cfg(not(unix))]
        false
    }

    /// Returns the status with which a shell reports a process that this signal ended: 128 plus the
    /// number of the signal.
    #[must_use]
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Interrupt => 130,
            Self::Terminate => 143,
            Self::Hangup => 129,
        }
    }
}

/// A stream of signals that misses none between two calls of [`next`](Self::next).
///
/// For a process that continues after a signal, such as a service that reloads its configuration on
/// SIGHUP.
#[derive(Debug)]
pub struct Signals {
    /// `None` if the process ignores it.
    #[cfg(unix)]
    interrupt: Option<tokio::signal::unix::Signal>,
    #[cfg(unix)]
    terminate: Terminate,
    /// `None` if the process ignores it.
    #[cfg(unix)]
    hangup: Option<tokio::signal::unix::Signal>,
}

/// The source of SIGTERM.
#[cfg(unix)]
#[derive(Debug)]
enum Terminate {
    Real(tokio::signal::unix::Signal),
    /// The wrapper keeps [`Signals`] from losing a marker trait by a feature.
    #[cfg(feature = "simulation")]
    Simulated(std::panic::AssertUnwindSafe<tokio::sync::watch::Receiver<bool>>),
}

#[cfg(unix)]
impl Terminate {
    async fn recv(&mut self) {
        match self {
            Self::Real(signal) => _ = signal.recv().await,
            #[cfg(feature = "simulation")]
            Self::Simulated(signal) => _ = signal.changed().await,
        }
    }
}

impl Signals {
    /// Starts to listen. From now on, these signals no longer end the process by themselves.
    ///
    /// SIGHUP and SIGINT stay ignored if the process already ignores them. `nohup` starts a process
    /// that way, so that it outlives its terminal. A shell script starts its background jobs that
    /// way, so that Ctrl-C does not reach them.
    ///
    /// # Errors
    /// Returns an error if the operating system refuses to install a signal handler.
    #[cfg(unix)]
    pub fn new() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        #[cfg(feature = "simulation")]
        if let Some(signals) = crate::testing::simulation::simulator().and_then(|it| it.signals()) {
            let terminate = Terminate::Simulated(std::panic::AssertUnwindSafe(signals));
            return Ok(Self { interrupt: None, terminate, hangup: None });
        }
        let unless_ignored =
            |which: Signal, kind| (!which.is_ignored()).then(|| signal(kind)).transpose();
        Ok(Self {
            interrupt: unless_ignored(Signal::Interrupt, SignalKind::interrupt())?,
            terminate: Terminate::Real(signal(SignalKind::terminate())?),
            hangup: unless_ignored(Signal::Hangup, SignalKind::hangup())?,
        })
    }

    /// Creates the stream. Without Unix signals, it starts to listen at the first call of
    /// [`next`](Self::next).
    ///
    /// # Errors
    /// Never returns an error on this platform.
    #[cfg(not(unix))]
    pub fn new() -> io::Result<Self> {
        Ok(Self {})
    }

    /// Waits for the next signal. Signals of the same kind that arrive between two calls are
    /// reported once.
    #[cfg(unix)]
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            biased;
            () = self.terminate.recv() => Signal::Terminate,
            Some(_) = async { self.interrupt.as_mut()?.recv().await } => Signal::Interrupt,
            Some(_) = async { self.hangup.as_mut()?.recv().await } => Signal::Hangup,
        }
    }

    /// Waits for the next Ctrl-C.
    #[cfg(not(unix))]
    pub async fn next(&mut self) -> Signal {
        match tokio::signal::ctrl_c().await {
            Ok(()) => Signal::Interrupt,
            Err(_) => std::future::pending().await,
        }
    }
}

/// Returns whether the process ignores `signal`.
#[cfg(unix)]
#[expect(unsafe_code, reason = "no safe interface reads a signal's action without replacing it")]
fn is_ignored(signal: libc::c_int) -> bool {
    let mut action = std::mem::MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: the new action is null, so nothing changes, and `action` has room for the current
    // one.
    let is_known = unsafe { libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) } == 0;
    // SAFETY: every field of `sigaction` may be zero.
    is_known && unsafe { action.assume_init() }.sa_sigaction == libc::SIG_IGN
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Interrupt => "SIGINT",
            Self::Terminate => "SIGTERM",
            Self::Hangup => "SIGHUP",
        })
    }
}
