//! The events that a node prints.

use std::cell::Cell;
use std::io::{self, Write};

use serde_json::{Value, json};
use umbel_actors::WallClock;
use umbel_cluster::observe::schema::Time;

/// Prints a node's events to standard output, as sentences or as one JSON object per line.
///
/// If the reader of the output closes it, the node continues without printing.
#[derive(Debug)]
pub(super) struct Events {
    json: bool,
    /// False once the reader of the output has closed it.
    is_read: Cell<bool>,
}

impl Events {
    pub(super) fn new(json: bool) -> Self {
        Self { json, is_read: Cell::new(true) }
    }

    /// Prints `sentence`, or `event` with the current time.
    ///
    /// # Errors
    /// The output cannot be written although it has a reader.
    pub(super) fn print(&self, sentence: &str, mut event: Value) -> io::Result<()> {
        if !self.is_read.get() {
            return Ok(());
        }
        event["time"] = json!(Time::of(&WallClock).to_string());
        let mut out = io::stdout().lock();
        let written = match self.json {
            true => writeln!(out, "{event}"),
            false => writeln!(out, "{sentence}"),
        };
        match written.and_then(|()| out.flush()) {
            Err(why) if why.kind() == io::ErrorKind::BrokenPipe => {
                self.is_read.set(false);
                tracing::warn!(
                    target: "umbel",
                    "the reader of the events has closed the output; the node continues without printing them"
                );
                Ok(())
            }
            written => written,
        }
    }
}
