//! Errors of a start.

use std::{fmt, io};

use serde::{Deserialize, Serialize};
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

/// The error of a start, before the host has decided whether it can do without a part.
pub(crate) enum Unstarted {
    Reported(Fault),
    Other(StartError),
}

/// A failed step of a keeper or its worker.
#[derive(DebugAsDisplay, Error, Serialize, Deserialize)]
#[error("{text}")]
pub(crate) struct Fault {
    pub(crate) text: String,
    pub(crate) lack: Option<Lack>,
}

/// A part of the isolation that the host does not provide.
#[derive(Clone, Copy, Debug, Error, Serialize, Deserialize)]
pub(crate) enum Lack {
    #[error("no cgroup")]
    Cgroup,
    #[error("no namespaces")]
    Namespaces,
    #[error("no disk with a limit of bandwidth")]
    Disk,
}

impl From<io::Error> for Unstarted {
    fn from(why: io::Error) -> Self {
        Self::Other(why.into())
    }
}

impl Unstarted {
    pub(crate) fn into_error(self) -> StartError {
        match self {
            Self::Reported(Fault { text, lack: Some(Lack::Disk) }) => StartError::Invalid(text),
            Self::Reported(Fault { text, .. }) => StartError::Failed(text),
            Self::Other(why) => why,
        }
    }
}

impl Fault {
    pub(crate) fn of(why: &io::Error) -> Self {
        let lack = why.get_ref().and_then(|it| it.downcast_ref::<Self>()?.lack);
        Self { text: why.to_string(), lack }
    }
}

/// An extension that names the step, the file or the missing part in an error.
pub(crate) trait At<T> {
    fn at(self, step: impl fmt::Display) -> io::Result<T>;

    fn lacking(self, lack: Lack) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> At<T> for Result<T, E> {
    fn at(self, step: impl fmt::Display) -> io::Result<T> {
        self.map_err(|why| wrap(&why.into(), &step, None))
    }

    fn lacking(self, lack: Lack) -> io::Result<T> {
        self.map_err(|why| wrap(&why.into(), &lack, Some(lack)))
    }
}

fn wrap(why: &io::Error, step: &dyn fmt::Display, lack: Option<Lack>) -> io::Error {
    let inner = Fault::of(why);
    io::Error::new(
        why.kind(),
        Fault { text: format!("{step}: {inner}"), lack: lack.or(inner.lack) },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_survives_further_steps_and_no_text_can_claim_one() {
        let failed = || Err::<(), _>(io::Error::other("busy"));
        let error =
            |it: io::Result<()>| Unstarted::Reported(Fault::of(&it.unwrap_err())).into_error();
        let text = "root: no disk with a limit of bandwidth: busy";
        assert_eq!(
            error(failed().lacking(Lack::Disk).at("root")),
            StartError::Invalid(text.into())
        );
        assert_eq!(error(failed().at(Lack::Disk).at("root")), StartError::Failed(text.into()));
    }
}
