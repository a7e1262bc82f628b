//! The messages between a world and one backend of PostgreSQL. Times are microseconds.
//!
//! Both the simulator and the [shim](super) compile this file.

#![allow(dead_code, reason = "each side sends one message, and receives the other")]

use std::io::{self, Read, Write};

/// The variable that has the path of the world's socket.
pub(crate) const SOCKET_VARIABLE: &str = "UMBEL_CONTROL_SOCKET";

/// Lets a backend run until it waits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Resume {
    /// The monotonic time.
    pub(crate) now: u64,
    /// The wall clock at the monotonic time zero.
    pub(crate) epoch: u64,
    pub(crate) seed: u64,
}

/// Says that a backend waits, and what it has done since it was resumed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Report {
    /// The monotonic time, which each reading advances.
    pub(crate) now: u64,
    /// The time of its next timeout.
    pub(crate) deadline: u64,
    /// False if it has found no reason to end its wait.
    pub(crate) has_run: bool,
    /// True if it may have woken another backend.
    pub(crate) has_signalled: bool,
    pub(crate) has_committed: bool,
}

impl Resume {
    pub(crate) fn send(self, to: impl Write) -> io::Result<()> {
        send([self.now, self.epoch, self.seed], to)
    }

    pub(crate) fn receive(from: impl Read) -> io::Result<Self> {
        receive(from).map(|[now, epoch, seed]| Self { now, epoch, seed })
    }
}

impl Report {
    pub(crate) fn send(self, to: impl Write) -> io::Result<()> {
        let [run, signalled, committed] =
            [self.has_run, self.has_signalled, self.has_committed].map(u64::from);
        send([self.now, self.deadline, run, signalled, committed], to)
    }

    pub(crate) fn receive(from: impl Read) -> io::Result<Self> {
        let [now, deadline, flags @ ..] = receive::<5>(from)?;
        let [has_run, has_signalled, has_committed] = flags.map(|it| it != 0);
        Ok(Self { now, deadline, has_run, has_signalled, has_committed })
    }
}

fn send<const N: usize>(words: [u64; N], mut to: impl Write) -> io::Result<()> {
    to.write_all(words.map(u64::to_ne_bytes).as_flattened())
}

fn receive<const N: usize>(mut from: impl Read) -> io::Result<[u64; N]> {
    let mut words = [[0; 8]; N];
    from.read_exact(words.as_flattened_mut())?;
    Ok(words.map(u64::from_ne_bytes))
}
