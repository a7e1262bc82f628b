//! Places in the events of one durable actor.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The place of an event among those of its actor. It is short text, valid on all nodes and after restarts.
///
/// Any text converts to a position. The feed that begins after it refuses a false one.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Position {
    text: Arc<str>,
    #[serde(skip)]
    pub(super) provenance: Option<Arc<Provenance>>,
}

/// The place from which this process has a position. It is no part of the position's value.
#[derive(Debug)]
pub(super) enum Provenance {
    /// A feed. The address of this value tells a response which feed an item has come from.
    Feed,
    /// The last id of a client. The position's text is the entry of the main feed, or empty.
    Client {
        /// The entries of the further feeds, by their labels.
        further: Vec<(u32, Position)>,
        /// The start of a feed without an entry.
        otherwise: Start,
    },
}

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
        &self.text
    }

    /// Returns a client's id without its provenance, unless it has entries of further feeds.
    pub(super) fn as_plain(&self) -> Option<Self> {
        let Provenance::Client { further, .. } = self.provenance.as_deref()? else { return None };
        further.is_empty().then(|| self.with(None))
    }

    pub(super) fn with(&self, provenance: Option<Arc<Provenance>>) -> Self {
        Self { text: self.text.clone(), provenance }
    }
}

impl PartialEq for Position {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Position {}

impl Hash for Position {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl From<&str> for Position {
    fn from(text: &str) -> Self {
        Self { text: text.into(), provenance: None }
    }
}

impl From<String> for Position {
    fn from(text: String) -> Self {
        Self { text: text.into(), provenance: None }
    }
}

impl From<Position> for Start {
    fn from(position: Position) -> Self {
        Self::After(position)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Position").field(&self.text).finish()
    }
}

/// Returns a position from which each feed of a response takes its own entry, or else begins at `otherwise`.
#[must_use]
pub fn client_position(
    main: &Position,
    further: Vec<(u32, Position)>,
    otherwise: Start,
) -> Position {
    main.with(Some(Arc::new(Provenance::Client { further, otherwise })))
}

/// Returns the start of a feed without an entry, if a start has a [`client_position`].
#[must_use]
pub fn fallback_of(start: &Start) -> Option<&Start> {
    let Start::After(id) = start else { return None };
    match id.provenance.as_deref()? {
        Provenance::Client { otherwise, .. } => Some(otherwise),
        Provenance::Feed => None,
    }
}

/// Returns a feed's entry in a [`client_position`], unless that is empty. The main feed has no label.
#[must_use]
pub fn entry_of(id: &Position, label: Option<u32>) -> Option<Position> {
    let entry = match (label, id.provenance.as_deref()) {
        (None, _) => id,
        (Some(label), Some(Provenance::Client { further, .. })) => {
            &further.iter().find(|it| it.0 == label)?.1
        }
        (Some(_), _) => return None,
    };
    (!entry.text.is_empty()).then(|| entry.with(None))
}

/// Returns whether a [`client_position`] has an entry with this label, even an empty one.
#[must_use]
pub fn has_entry(id: &Position, label: u32) -> bool {
    let Some(Provenance::Client { further, .. }) = id.provenance.as_deref() else { return false };
    further.iter().any(|it| it.0 == label)
}

/// Returns a position of format 1 that each feed refuses.
#[must_use]
pub fn false_position() -> Position {
    format_position([0, 1, 0])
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
