//! The end of a command: its exit status and its errors.

use std::io;
use std::process::ExitCode;

/// The result of a command that has done its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// All invariants held.
    Well,
    /// An invariant was violated.
    Violated,
    /// The command was ended by Ctrl-C.
    Interrupted,
}

impl Ending {
    pub(crate) fn of(all_held: bool) -> Self {
        if all_held { Self::Well } else { Self::Violated }
    }

    /// Returns the exit status. After Ctrl-C it is the one that a shell reports (128 plus the
    /// signal's number).
    pub(crate) fn status(self) -> ExitCode {
        ExitCode::from(match self {
            Self::Well => 0,
            Self::Violated => 1,
            Self::Interrupted => 130,
        })
    }
}

/// The reason why a command cannot do its work.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Trouble {
    /// The arguments are wrong.
    #[error("{0}")]
    Usage(String),
    /// Standard output cannot be written.
    #[error("could not write to standard output: {0}")]
    Output(#[from] io::Error),
}

impl Trouble {
    /// Prints the error, and returns the exit status.
    pub(crate) fn tell(&self) -> ExitCode {
        match self {
            // The status that a shell reports for a process that SIGPIPE has ended (128 + 13).
            Self::Output(why) if why.kind() == io::ErrorKind::BrokenPipe => ExitCode::from(141),
            trouble => {
                eprintln!("umbel-sim: {trouble}");
                ExitCode::from(2)
            }
        }
    }
}
