//! Failures of commands: their messages and exit statuses.

use std::fmt;
use std::io::{self, Write};

use umbel_cluster::hosting::HostError;
use umbel_cluster::{CertsError, StartError, TransportError};

use crate::certs;
use crate::screens::Stop;

/// The exit status if the reader of standard output has closed it. It is the status that a shell
/// reports for a process killed by SIGPIPE (128 + 13).
const OUTPUT_GONE: u8 = 141;

/// The reason why a command ends early.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error with a message. The exit status is 2.
    Problem(Box<Problem>),
    /// An end without a message, with this exit status.
    Ended(u8),
    /// An end with a message and an exit status of its own.
    Stopped(Stop),
}

/// An error message, with advice and the line of a file if there is one.
#[derive(Debug)]
pub(crate) struct Problem {
    message: String,
    advice: Option<String>,
    /// The number of the line, and its text.
    line: Option<(usize, String)>,
}

impl Failure {
    /// Creates an error with advice on how to solve it.
    pub(crate) fn new(message: impl Into<String>, advice: impl Into<String>) -> Self {
        let (message, advice) = (message.into(), Some(advice.into()));
        Self::Problem(Box::new(Problem { message, advice, line: None }))
    }

    /// Creates an error without advice: it is unexpected, or its message already contains the
    /// advice.
    pub(crate) fn unexpected(why: impl fmt::Display) -> Self {
        let message = why.to_string();
        Self::Problem(Box::new(Problem { message, advice: None, line: None }))
    }

    /// Adds the line of a file that the error is in.
    pub(crate) fn at(self, number: usize, text: &str) -> Self {
        match self {
            Self::Problem(mut problem) => {
                problem.line = Some((number, text.to_owned()));
                Self::Problem(problem)
            }
            other => other,
        }
    }

    /// Returns the message in one line.
    pub(crate) fn line(&self) -> String {
        match self {
            Self::Ended(status) => format!("it ended with status {status}"),
            Self::Problem(problem) => problem.to_string(),
            Self::Stopped(stop) => stop.message.clone(),
        }
    }

    /// Prints the message to standard error, and returns the exit status.
    pub(crate) fn report(&self) -> u8 {
        match self {
            Self::Ended(status) => *status,
            Self::Stopped(Stop { status, message }) => {
                let _ = writeln!(io::stderr(), "umbel: {message}");
                *status
            }
            Self::Problem(problem) => {
                // `eprintln!` would panic if standard error has lost its reader.
                let _ = writeln!(io::stderr(), "umbel: {problem}");
                if let Some((number, text)) = &problem.line {
                    let _ = writeln!(io::stderr(), "{number:>5} | {text}");
                }
                2
            }
        }
    }
}

/// Formats the message and the advice in one line.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.advice {
            Some(advice) => write!(f, "; {advice}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Problem {}

/// Converts an error from writing to standard output.
impl From<io::Error> for Failure {
    fn from(why: io::Error) -> Self {
        if why.kind() == io::ErrorKind::BrokenPipe {
            return Self::Ended(OUTPUT_GONE);
        }
        Self::new(format!("could not write to standard output: {why}"), "is its disk full?")
    }
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        if stop.message.is_empty() { Self::Ended(stop.status) } else { Self::Stopped(stop) }
    }
}

impl From<CertsError> for Failure {
    fn from(why: CertsError) -> Self {
        match why {
            CertsError::Read { .. } => {
                Self::new(why.to_string(), "check the path, or make it with `umbel certs`")
            }
            CertsError::Write { .. } => {
                Self::new(why.to_string(), "choose a directory that you may write to")
            }
            CertsError::Unusable { .. } | CertsError::KeyMismatch { .. } => {
                Self::new(why.to_string(), "check that it is the right file, or issue a new one")
            }
            CertsError::Misplaced { .. } => Self::new(
                why.to_string(),
                "are two files swapped? `umbel certs show FILE` tells what is in a certificate",
            ),
            CertsError::NotAccepted { .. } => Self::new(
                why.to_string(),
                "issue it again with `umbel certs issue`, by the authority that the cluster trusts",
            ),
            why => Self::unexpected(why),
        }
    }
}

impl From<StartError> for Failure {
    fn from(why: StartError) -> Self {
        match why {
            StartError::Certs(why) => why.into(),
            StartError::DevNotLoopback(address) => Self::new(
                format!("a development node listens on loopback only, not on {address}"),
                "set listen = \"127.0.0.1:7401\", say, or, for a network, take out `dev` and `name` and \
                 set `certs`, which `umbel certs` makes",
            ),
            StartError::Transport(TransportError::Listen { address, source })
            | StartError::Address { address, source } => {
                let advice = match source.kind() {
                    io::ErrorKind::AddrInUse => {
                        "another process has that port: stop it, or set `listen` to another one"
                    }
                    io::ErrorKind::AddrNotAvailable => {
                        "set `listen` to an address of this machine, or to 0.0.0.0"
                    }
                    io::ErrorKind::PermissionDenied => {
                        "set `listen` to a port from 1024 on, or run as a user who may"
                    }
                    _ => "set `listen` to host:port, with port 0 for any free one",
                };
                Self::new(format!("could not listen on {address}: {source}"), advice)
            }
            why => Self::unexpected(why),
        }
    }
}

impl From<HostError> for Failure {
    fn from(why: HostError) -> Self {
        match why {
            HostError::Certs(why) => why.into(),
            HostError::Start(why) => why.into(),
            HostError::NotValidNow { file, validity } => {
                let [from, until] =
                    [validity.not_before, validity.not_after].map(|at| certs::date(at.as_secs()));
                let file = file.display();
                Self::new(
                    format!(
                        "the certificate {file} is not valid now, but from {from} until {until}"
                    ),
                    "issue a new one with `umbel certs issue`, or set the clock",
                )
            }
            HostError::Listen { address, source } => Self::new(
                format!("could not listen on {address}: {source}"),
                "set `observe.listen` to a free host:port",
            ),
            why => Self::unexpected(why),
        }
    }
}
