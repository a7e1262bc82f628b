//! The reasons why an actor ends.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The reason why an actor ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Exit {
    /// The actor stopped, by itself or on request.
    Stopped,
    /// The actor returned an error or panicked. The text gives the reason, in at most
    /// [`Exit::REASON_BYTES_MAX`]. Over a link, it is shortened further, as the documentation of
    /// the cluster describes.
    Failed(String),
    /// The actor was killed, or its task was cancelled.
    Killed,
    /// There was no such actor when the watch began.
    NoSuchActor,
    /// The link to the actor's node was lost. Whether the actor is still running is unknown.
    NodeDown,
    /// The actor's node does not accept more watches from this node. Whether the actor is running
    /// is unknown.
    TooManyWatches,
}

impl Exit {
    /// Maximum length of the text in [`Exit::Failed`], in bytes. Each watcher gets a copy of it.
    pub const REASON_BYTES_MAX: usize = 4096;

    /// Shortens the text to its maximum length.
    pub(crate) fn cut(mut self) -> Self {
        if let Self::Failed(why) = &mut self
            && why.len() > Self::REASON_BYTES_MAX
        {
            why.truncate(why.floor_char_boundary(Self::REASON_BYTES_MAX));
            why.shrink_to_fit();
        }
        self
    }

    /// Returns whether the actor ended as planned, as OTP's reasons `normal` and `shutdown` do.
    #[must_use]
    pub fn is_normal(&self) -> bool {
        matches!(self, Self::Stopped)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("stopped"),
            Self::Failed(why) => write!(f, "failed: {why}"),
            Self::Killed => f.write_str("killed"),
            Self::NoSuchActor => f.write_str("no such actor"),
            Self::NodeDown => f.write_str("its node is down"),
            Self::TooManyWatches => f.write_str("its node takes no more watches"),
        }
    }
}
