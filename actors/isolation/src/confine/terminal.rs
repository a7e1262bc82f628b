//! Pseudo-terminals for the programs of a worker. They need namespaces.

use std::io;
use std::os::fd::OwnedFd;
use std::process::Command;

use rustix::fs::{Mode, OFlags};
use rustix::process::{WaitOptions, waitpid};

use crate::confine::sys;

const FLAGS: OFlags = OFlags::RDWR.union(OFlags::NOCTTY).union(OFlags::CLOEXEC);

/// The special keys of a terminal at one moment. A key that has no effect is `None`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys {
    /// The key for SIGINT, usually Ctrl-C.
    pub(crate) interrupt: Option<u8>,
    /// The key for SIGQUIT.
    pub(crate) quit: Option<u8>,
    /// The key that ends the input, usually Ctrl-D.
    pub(crate) end: Option<u8>,
    /// Whether the terminal echoes its input.
    pub(crate) echoes: bool,
}

/// Opens a terminal. Returns the end for the worker, and the end for its program.
///
/// # Errors
/// Returns an error if the worker has no `/dev/ptmx`, or all its terminals are in use.
pub(crate) fn open() -> io::Result<(OwnedFd, OwnedFd)> {
    let ours = rustix::fs::open("/dev/ptmx", FLAGS, Mode::empty())?;
    open_program_end(&ours).map(|theirs| (ours, theirs))
}

/// Opens the program's end of a terminal once more.
///
/// # Errors
/// Returns an error if the descriptor is not the worker's end of a terminal.
pub(crate) fn open_program_end(ours: &OwnedFd) -> io::Result<OwnedFd> {
    let path = format!("/dev/pts/{}", sys::unlock_terminal(ours)?);
    Ok(rustix::fs::open(path, FLAGS, Mode::empty())?)
}

/// Sets the size of a terminal.
///
/// # Errors
/// Returns an error if the descriptor is not a terminal.
pub(crate) fn resize(terminal: &OwnedFd, rows: u16, columns: u16) -> io::Result<()> {
    sys::resize_terminal(terminal, rows, columns)
}

/// Returns the special keys of a terminal.
///
/// # Errors
/// Returns an error if the descriptor is not a terminal.
pub(crate) fn keys(terminal: &OwnedFd) -> io::Result<Keys> {
    let settings = sys::terminal_settings(terminal)?;
    let has = |flag: libc::tcflag_t| settings.c_lflag & flag != 0;
    let key = |index: usize, flag| Some(settings.c_cc[index]).filter(|key| *key != 0 && has(flag));
    Ok(Keys {
        interrupt: key(libc::VINTR, libc::ISIG),
        quit: key(libc::VQUIT, libc::ISIG),
        end: key(libc::VEOF, libc::ICANON),
        echoes: has(libc::ECHO),
    })
}

/// Stores a byte that programs can read in the control character 18, which no kernel uses.
///
/// # Errors
/// Returns an error if the descriptor is not a terminal.
pub(crate) fn label(terminal: &OwnedFd, label: u8) -> io::Result<()> {
    let mut settings = sys::terminal_settings(terminal)?;
    settings.c_cc[18] = label;
    sys::set_terminal(terminal, settings)
}

/// Adds a process to a command's session, after [`Inside::mark_in_terminal`](crate::confine::Inside::mark_in_terminal).
///
/// It sends each byte from the socket as a signal to the terminal's foreground, and answers with
/// that byte. It ends when the socket closes. gVisor shows the foreground only inside the session.
pub(crate) fn add_signal_relay(command: &mut Command, socket: OwnedFd) {
    sys::before_exec(command, move || {
        // After a second fork, the program has no child that it has not started.
        let Some(child) = sys::fork(0)? else {
            match sys::fork(0) {
                Ok(None) => sys::relay_signals(&socket),
                forked => sys::exit(forked.is_err().into()),
            }
        };
        let ended = rustix::io::retry_on_intr(|| waitpid(Some(child), WaitOptions::empty()))?;
        match ended.and_then(|(_, status)| status.exit_status()) {
            Some(0) => Ok(()),
            _ => Err(rustix::io::Errno::AGAIN.into()),
        }
    });
}
