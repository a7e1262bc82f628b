//! The error of an application's start or end.

use std::fmt::Display;

use thiserror::Error;
use umbel_actors::ShutdownReport;
use umbel_derive::DebugAsDisplay;

/// The reason why an application has not started, or has not ended in order. A `main` that returns it prints one
/// sentence.
#[derive(Clone, DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum AppError {
    /// A setting is wrong, or a part has failed to start. All other parts were stopped again.
    #[error("{0}")]
    Start(String),
    /// A signal or an operator has ended the application during its start. Nothing was lost.
    #[error("the application was stopped during its start")]
    Interrupted,
    /// The application has ended by a failure, or by a second signal.
    #[error("{0}")]
    Failed(String),
    /// The end has cut off the work that the report lists.
    #[error("the application has ended with losses: {0}")]
    Unclean(Box<ShutdownReport>),
    /// `check_changes` has found that the program does not fit its stored data. A start reports that as [`Start`](Self::Start).
    #[error("{0}")]
    Incompatible(String),
}

impl AppError {
    pub(crate) fn start(why: impl Display) -> Self {
        Self::Start(why.to_string())
    }
}
