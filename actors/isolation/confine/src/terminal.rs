//! Pseudo-terminals for the programs of a worker. They need namespaces.

use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags};

use crate::sys;

/// Opens a terminal. Returns the end for the worker, and the end for its program.
///
/// # Errors
/// Returns an error if the worker has no `/dev/ptmx`, or all its terminals are in use.
pub fn open() -> io::Result<(OwnedFd, OwnedFd)> {
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let ours = rustix::fs::open("/dev/ptmx", flags, Mode::empty())?;
    let path = format!("/dev/pts/{}", sys::unlock_terminal(&ours)?);
    Ok((ours, rustix::fs::open(path, flags, Mode::empty())?))
}

/// Sets the size of a terminal.
///
/// # Errors
/// Returns an error if the descriptor is not a terminal.
pub fn resize(terminal: &OwnedFd, rows: u16, columns: u16) -> io::Result<()> {
    sys::resize_terminal(terminal, rows, columns)
}
