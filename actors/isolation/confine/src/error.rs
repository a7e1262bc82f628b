//! Errors of a start.

use std::{fmt, io};

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Error returned when an isolated process did not start. No untrusted code was executed.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The host does not permit the least isolation, which is Landlock and seccomp.
    #[error("cannot isolate a process: {0}; use Linux 5.13 or later, with Landlock and seccomp")]
    NoIsolation(String),
    /// The application's binary was started again, and did not become a worker.
    #[error("the program did not start as a worker: call {0}::enter() first in main")]
    WorkerMissing(&'static str),
    /// An option or an environment variable is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The operating system refused a step.
    #[error("cannot start an isolated process: {0}")]
    Failed(String),
}

impl From<io::Error> for StartError {
    fn from(why: io::Error) -> Self {
        let is_full = why.raw_os_error() == Some(libc::EMFILE);
        Self::Failed(format!("{why}{}", if is_full { "; raise `ulimit -n`" } else { "" }))
    }
}

/// An extension that names the step or the file in an error.
pub(crate) trait At<T> {
    fn at(self, step: impl fmt::Display) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> At<T> for Result<T, E> {
    fn at(self, step: impl fmt::Display) -> io::Result<T> {
        self.map_err(Into::into).map_err(|why| io::Error::new(why.kind(), format!("{step}: {why}")))
    }
}
