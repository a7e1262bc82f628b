//! An event for a page, and its forms on the wire.

use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};

use serde_json::Value;
use umbel_actors::live::{FeedError, Item, Position};

/// The name of the main feed's events.
pub(crate) const MESSAGE: &str = "message";

/// The names that browsers or Umbel give to their own events.
const RESERVED: &[&str] = &[
    MESSAGE,
    "open",
    "error",
    "start",
    "reset",
    "skipped",
    "failed",
    "end",
    "unavailable",
    "handled",
    "refused",
];

/// An event for a page. No field contains a line break.
pub(crate) struct Event {
    pub(crate) name: &'static str,
    pub(crate) id: Option<Position>,
    pub(crate) json: String,
    pub(crate) retry: Option<Retry>,
}

/// The time that a browser waits after the end of a response.
#[derive(Clone, Copy)]
pub(crate) enum Retry {
    Now,
    Soon,
    Later,
    /// A page that has not closed a complete feed should not begin it again.
    Tomorrow,
}

impl Retry {
    /// Appends the field. Its value is random, so that clients do not all return at once.
    pub(crate) fn write(self, text: &mut String) {
        let (least_ms, spread_ms) = match self {
            Self::Now => (50, 100),
            Self::Soon => (500, 2500),
            Self::Later => (15_000, 15_000),
            Self::Tomorrow => (86_400_000, 1),
        };
        let _ = writeln!(text, "retry: {}", least_ms + RandomState::new().hash_one(()) % spread_ms);
    }
}

/// Returns whether a further feed may have this name.
pub(crate) fn is_free_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(char::is_control) && !RESERVED.contains(&name)
}

impl Event {
    pub(crate) fn new(name: &'static str, data: Value) -> Self {
        Self { name, id: None, json: data.to_string(), retry: None }
    }

    /// Encodes an item. Its id is the position in its own feed.
    pub(crate) fn of(item: &impl Item) -> Result<Self, FeedError> {
        let (value, position) = item.parts();
        Self::of_json(serde_json::to_string(value), position.cloned())
    }

    fn of_json(json: serde_json::Result<String>, id: Option<Position>) -> Result<Self, FeedError> {
        match (json, id) {
            (Ok(mut json), id) => {
                // A `RawValue` keeps its white space. In strings, line breaks are always escaped.
                if json.contains('\r') || json.contains('\n') {
                    json = json.replace(['\r', '\n'], " ");
                }
                Ok(Self { name: MESSAGE, id: None, json, retry: None }.at(id))
            }
            (Err(why), Some(position)) => {
                Err(FeedError::undecodable(position, why.to_string(), false))
            }
            (Err(why), None) => Err(FeedError::Failed(format!("an item is no JSON: {why}"))),
        }
    }

    /// Sets the id. One that a header cannot carry is replaced by a position that feeds refuse.
    pub(crate) fn at(self, id: Option<Position>) -> Self {
        let safe =
            |id: Position| if id.as_str().contains(char::is_control) { "?".into() } else { id };
        Self { id: id.map(safe), ..self }
    }

    pub(crate) fn retry(self, retry: Retry) -> Self {
        Self { retry: Some(retry), ..self }
    }

    /// Appends the event in the format `text/event-stream`.
    pub(crate) fn write(&self, text: &mut String) {
        text.reserve(self.json.len() + 96);
        if self.name != MESSAGE {
            text.extend(["event: ", self.name, "\n"]);
        }
        text.extend(["data: ", &self.json, "\n"]);
        // The id follows the data, so that no client keeps the id of an event that was cut off.
        if let Some(id) = &self.id {
            text.extend(["id: ", id.as_str(), "\n"]);
        }
        if let Some(retry) = self.retry {
            retry.write(text);
        }
        text.push('\n');
    }

    /// Returns the event as one JSON object.
    pub(crate) fn to_json(&self) -> String {
        let mut text = format!(r#"{{"event":{},"data":{}"#, Value::from(self.name), self.json);
        if let Some(id) = &self.id {
            let _ = write!(text, r#","id":{}"#, Value::from(id.as_str()));
        }
        text + "}"
    }
}
