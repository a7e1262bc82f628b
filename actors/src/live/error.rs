//! The reasons why a feed ends early.

use std::fmt::Display;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use super::position::Position;

/// The reason why a [`Feed`](super::Feed) has ended before its source. It is the last item.
///
/// The one exception is a feed of events in an HTTP response, which goes on after an old event that it cannot decode.
// This crosses nodes, so variants are only ever appended.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Serialize, Deserialize, Error)]
#[non_exhaustive]
pub enum FeedError {
    /// The source, its node or this node has stopped or is overloaded. A new feed may succeed.
    #[error("the feed was interrupted: {0}")]
    Interrupted(String),
    /// The source cannot give this feed, or cannot encode an item. A new feed would fail, too.
    #[error("the feed has failed: {0}")]
    Failed(String),
    /// The text is no position, or the position belongs to another actor.
    #[error("this is no position in the events of this actor")]
    InvalidPosition,
    /// Events after the reader's position may have expired, or were purged.
    #[error("events after the position have expired; begin again without a position")]
    Expired,
    /// The database lacks an event that the reader has seen, because it was restored from a backup.
    #[error("the database has gone back before the position; begin again without a position")]
    Restored,
    /// A stored event has another type than the reader expects.
    #[error("the event at {position} cannot be decoded ({why}); begin after it to skip it")]
    #[non_exhaustive]
    Undecodable {
        /// The position of the event.
        position: Position,
        /// The error of the decoder.
        why: String,
        /// True if the event is less than 10 minutes old. A newer node may have written it during
        /// an upgrade, so try another node before you skip it.
        is_recent: bool,
    },
}

impl FeedError {
    #[doc(hidden)]
    #[must_use]
    pub fn undecodable(position: Position, why: String, is_recent: bool) -> Self {
        Self::Undecodable { position, why, is_recent }
    }

    pub(super) fn interrupted(why: impl Display) -> Self {
        Self::Interrupted(why.to_string())
    }

    pub(super) fn failed(why: impl Display) -> Self {
        Self::Failed(why.to_string())
    }

    pub(super) fn panicked(text: String) -> Self {
        Self::Failed(format!("its stream or an item has panicked: {text}"))
    }
}

/// Returns the error of a feed whose system has stopped.
#[must_use]
pub fn stopped() -> FeedError {
    FeedError::interrupted("the system has stopped")
}
