//! The places where the code of a language can run.

mod embedded;
mod execution;
mod faas;
mod python;
mod wrapper;

use futures_util::future::BoxFuture;

pub(crate) use self::embedded::Embedded;
pub(crate) use self::faas::Faas;
use crate::{Done, Files, Run, RunError, Streams, SyntaxError};

type Answer<'a, T> = BoxFuture<'a, Result<T, RunError>>;

/// A runner for one language. Requests are already checked and admitted.
pub(crate) trait Backend: Send + Sync {
    fn run(&self, run: Run, streams: Streams) -> Answer<'_, (Done, Files)>;

    fn validate(&self, run: Run) -> Answer<'_, Option<SyntaxError>>;

    /// Runs the code of a health check.
    fn check(&self, run: Run) -> Answer<'_, (Done, Files)> {
        self.run(run, Streams::default())
    }
}
