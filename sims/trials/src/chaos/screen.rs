//! The output of a run for people.

use std::io::{self, Write};
use std::time::Duration;

/// Prints events to the standard output as they happen, or prints nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Screen {
    pub(super) is_silent: bool,
}

impl Screen {
    /// # Errors
    /// Returns an error if the standard output is closed.
    pub(super) fn say(&self, now: Duration, what: &str) -> io::Result<()> {
        if self.is_silent {
            return Ok(());
        }
        writeln!(io::stdout().lock(), "{:>9.3}s {what}", now.as_secs_f64())
    }
}
