//! The warnings that are logged during a test.

use tempfile::NamedTempFile;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Level};

/// The warnings and errors of this thread, until it is dropped.
pub struct Warnings {
    file: NamedTempFile,
    _subscriber: DefaultGuard,
    /// With a single subscriber, `tracing` lets the first thread that reaches a log statement decide
    /// whether it is enabled. That thread may belong to another test.
    _second: Dispatch,
}

impl Warnings {
    pub fn record() -> Self {
        let file = NamedTempFile::new().unwrap();
        let second = Dispatch::new(NoSubscriber::new());
        let log = tracing_subscriber::fmt().with_max_level(Level::WARN).with_ansi(false);
        let log = log.with_writer(file.reopen().unwrap()).finish();
        Self { file, _subscriber: tracing::subscriber::set_default(log), _second: second }
    }

    pub fn text(&self) -> String {
        std::fs::read_to_string(self.file.path()).unwrap()
    }
}
