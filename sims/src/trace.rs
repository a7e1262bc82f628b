//! The trace of a run: a hash, and optionally its lines.

use std::fmt::{self, Write};
use std::time::Duration;

/// Records every event, in order. Two runs are equal if their hashes are.
#[derive(Debug)]
pub struct Trace {
    hash: Fnv,
    events: u64,
    lines: Option<Vec<String>>,
}

/// FNV-1a with 64 bits (Fowler, Noll, Vo), of formatted text.
#[derive(Debug)]
struct Fnv(u64);

impl Write for Fnv {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(())
    }
}

/// The mark of lines about arriving packets. The connection's number and end precede it, the
/// content follows.
const ARRIVES: &str = "<-";

impl Trace {
    /// Creates an empty trace.
    pub fn new(keep_lines: bool) -> Self {
        let lines = keep_lines.then(Vec::new);
        Self { hash: Fnv(0xcbf2_9ce4_8422_2325), events: 0, lines }
    }

    /// Records an event.
    pub fn note(&mut self, at: Duration, what: fmt::Arguments<'_>) {
        self.events += 1;
        writeln!(self.hash, "{} {what}", at.as_micros()).expect("hashing does not fail");
        if let Some(lines) = &mut self.lines {
            lines.push(line(at, what));
        }
    }

    /// Records a packet that arrives at a machine. There are many, so these lines are printed only
    /// in a full trace.
    pub(crate) fn arrives(&mut self, at: Duration, machine: usize, what: fmt::Arguments<'_>) {
        self.note(at, format_args!("m{machine} {ARRIVES} {what}"));
    }

    /// Returns whether a line is about an arriving packet.
    pub(crate) fn is_of_network(line: &str) -> bool {
        line.split_whitespace().nth(2) == Some(ARRIVES)
    }

    /// Returns the hash of all events.
    pub fn hash(&self) -> u64 {
        self.hash.0
    }

    /// Returns the number of events.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns the lines that were kept, and keeps no further ones.
    pub fn take_lines(&mut self) -> Vec<String> {
        self.lines.take().unwrap_or_default()
    }
}

pub(crate) fn line(at: Duration, what: fmt::Arguments<'_>) -> String {
    format!("{:>11.6}s {what}", at.as_secs_f64())
}

/// Returns the time of a line.
pub(crate) fn at_seconds(line: &str) -> f64 {
    let seconds = line.split_once("s ").map(|(seconds, _)| seconds);
    seconds.and_then(|seconds| seconds.trim().parse().ok()).unwrap_or_default()
}
