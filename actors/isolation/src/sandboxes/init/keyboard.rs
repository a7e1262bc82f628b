//! Ctrl-C and Ctrl-D for the `runsc` of Debian 12, whose terminals have neither.
//!
//! A relay in the command's session sends the signals. These terminals can neither discard a line
//! nor return an empty one. So such a line ends with a marker, on which `level/preload.rs` acts.

use std::cell::Cell;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use std::{future, io};

use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::descriptor::Descriptor;
use crate::confine::terminal::{self, Keys};
use crate::sandboxes::link::{Item, Stream};

/// The label of a terminal with markers, and these markers. `level/preload.rs` has the same values.
const LABEL: u8 = b'U';
const END: u8 = 0;
const DISCARD: u8 = 3;

/// The longest wait for the relay, which a command may have stopped.
const RELAY_WITHIN: Duration = Duration::from_secs(5);

/// The input of a terminal whose kernel ignores its special keys.
pub(super) struct Keyboard<'a> {
    input: Descriptor,
    program_end: OwnedFd,
    relay: Descriptor,
    echoes: &'a Echoes,
    is_within_line: bool,
}

impl<'a> Keyboard<'a> {
    /// Returns whether the kernel ignores Ctrl-D in a new terminal.
    pub(super) fn is_needed() -> io::Result<bool> {
        let (ours, theirs) = terminal::open()?;
        rustix::io::ioctl_fionbio(&theirs, true)?;
        rustix::io::write(&ours, b"\x04")?;
        Ok(rustix::io::read(&theirs, &mut [0]).is_err())
    }

    /// Returns the keyboard of a terminal, and the socket for its relay.
    pub(super) fn new(ours: &OwnedFd, echoes: &'a Echoes) -> io::Result<(Self, OwnedFd)> {
        terminal::label(ours, LABEL)?;
        let program_end = terminal::open_program_end(ours)?;
        rustix::io::ioctl_fionbio(&program_end, true)?;
        let (relay, socket) = UnixStream::pair()?;
        let input = Descriptor::new(ours.try_clone()?)?;
        let relay = Descriptor::new(relay.into())?;
        Ok((Self { input, program_end, relay, echoes, is_within_line: false }, socket.into()))
    }

    /// Writes the input. Never returns.
    pub(super) async fn feed(mut self, stream: &Stream) -> io::Result<()> {
        while let Some(Item::Data(bytes)) = stream.receive().await
            && self.press(&bytes).await.is_ok()
        {}
        future::pending().await
    }

    async fn press(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let keys = terminal::keys(&self.program_end)?;
        let is_special = |key: &u8| [keys.interrupt, keys.quit, keys.end].contains(&Some(*key));
        loop {
            let length = bytes.iter().position(is_special).unwrap_or(bytes.len());
            let (text, rest) = bytes.split_at(length);
            if let Some(last) = text.last() {
                self.input.write_all(text).await?;
                self.is_within_line = keys.end.is_some() && !b"\r\n".contains(last);
            }
            let Some((&key, rest)) = rest.split_first() else { return Ok(()) };
            if Some(key) != keys.end {
                self.interrupt(key, keys).await?;
            } else if self.is_within_line {
                self.input.write_all(&[key]).await?;
            } else {
                self.end_line(END, keys).await?;
            }
            self.is_within_line = false;
            bytes = rest;
        }
    }

    /// Discards the unread input, and signals the foreground before it can read any further input.
    async fn interrupt(&mut self, key: u8, keys: Keys) -> io::Result<()> {
        if self.is_within_line {
            self.end_line(DISCARD, keys).await?;
        }
        while let Ok(1..) = rustix::io::read(&self.program_end, &mut [0; 4096]) {}
        if keys.echoes {
            let _ = rustix::io::write(&self.program_end, &[b'^', key ^ 0x40]);
        }
        let signal = if Some(key) == keys.interrupt { Signal::INT } else { Signal::QUIT };
        let relayed = async {
            self.relay.write_u8(signal.as_raw() as u8).await?;
            self.relay.read_u8().await
        };
        // If a command has killed the relay, all other keys still work.
        let _ = tokio::time::timeout(RELAY_WITHIN, relayed).await;
        Ok(())
    }

    async fn end_line(&mut self, marker: u8, keys: Keys) -> io::Result<()> {
        let Some(end) = keys.end else { return Ok(()) };
        self.echoes.0.update(|count| count + usize::from(keys.echoes));
        self.input.write_all(&[marker, end]).await
    }
}

/// The number of markers that a terminal is going to echo.
#[derive(Default)]
pub(super) struct Echoes(Cell<usize>);

impl Echoes {
    /// Returns a terminal's output without these markers.
    pub(super) fn strip(&self, output: &[u8]) -> Vec<u8> {
        let mut output = output.to_vec();
        while self.0.get() > 0
            && let Some(at) = output.iter().position(|byte| [END, DISCARD].contains(byte))
        {
            output.remove(at);
            self.0.update(|count| count - 1);
        }
        output
    }
}
