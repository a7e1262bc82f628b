//! Places in the events of one durable actor.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The place of an event among those of its actor. It is short text, valid on all nodes and after restarts.
///
/// Any text converts to a position. The feed that begins after it refuses a false one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Position(Arc<str>);

/// The place at which a feed of events begins.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest event that is still stored.
    Oldest,
    /// With up to this many of the newest stored events.
    Latest(usize),
    /// After this event.
    After(Position),
}

impl Position {
    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Position {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl From<String> for Position {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<Position> for Start {
    fn from(position: Position) -> Self {
        Self::After(position)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns a position of format 1, which has the version and three hexadecimal numbers.
#[must_use]
pub fn format_position([number, checksum, binding]: [u64; 3]) -> Position {
    format!("1.{number:x}.{checksum:x}.{binding:x}").into()
}

/// Returns the numbers of a position of format 1.
#[must_use]
pub fn parse_position(text: &str) -> Option<[u64; 3]> {
    let mut parts = text.strip_prefix("1.")?.splitn(3, '.');
    let mut next = || u64::from_str_radix(parts.next()?, 16).ok();
    Some([next()?, next()?, next()?])
}
