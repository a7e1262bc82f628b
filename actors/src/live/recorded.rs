//! An event with its position.

use std::time::SystemTime;

use serde::Serialize;

use super::position::Position;

/// An event that a durable actor has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recorded<E> {
    /// The event.
    pub event: E,
    /// The position after which a later feed can begin.
    pub position: Position,
    /// The time of the turn, by its holder's clock.
    pub at: SystemTime,
}

/// An item that can be sent to a client: a serde value, or a [`Recorded`] one with its position.
pub trait Item {
    /// Returns the value, and its position if it has one.
    fn parts(&self) -> (&impl Serialize, Option<&Position>);
}

impl<E> Recorded<E> {
    #[doc(hidden)]
    pub fn new(event: E, position: Position, at: SystemTime) -> Self {
        Self { event, position, at }
    }

    /// Converts the event, and keeps its position and time.
    pub fn map<T>(self, convert: impl FnOnce(E) -> T) -> Recorded<T> {
        Recorded { event: convert(self.event), position: self.position, at: self.at }
    }
}

impl<T: Serialize> Item for T {
    fn parts(&self) -> (&impl Serialize, Option<&Position>) {
        (self, None)
    }
}

impl<E: Serialize> Item for Recorded<E> {
    fn parts(&self) -> (&impl Serialize, Option<&Position>) {
        (&self.event, Some(&self.position))
    }
}
