//! The work that the shutdown of a runtime has cut off.

use parking_lot::Mutex;

/// The lines for the report. `None` until a shutdown begins.
#[derive(Default)]
pub(crate) struct Losses(Mutex<Option<Vec<String>>>);

impl Losses {
    pub(crate) fn begin(&self) {
        self.0.lock().get_or_insert_default();
    }

    /// Keeps a line if a shutdown has begun.
    pub(crate) fn add(&self, line: String) {
        if let Some(lines) = &mut *self.0.lock()
            && !lines.contains(&line)
        {
            lines.push(line);
        }
    }

    pub(crate) fn all(&self) -> Vec<String> {
        self.0.lock().clone().unwrap_or_default()
    }
}
