//! The stored format of an event.

use serde::{Deserialize, Serialize};
use umbel_actors::{System, TraceContext};
use umbel_durable::__private::encode_message;
use umbel_durable::VALUE_BYTES_MAX;

use super::event::StoredEvent;

/// Maximum length of an event's JSON with its quotes escaped. The rest of a value is for the other fields.
const EVENT_BYTES_MAX: usize = VALUE_BYTES_MAX - 4096;

/// The beginning of the key under which a topic records an event that has none. Subscribers use its id instead.
pub(super) const NO_KEY: &str = "$umbel/";

/// An event of a topic's kind, and a message to a subscriber's kind.
#[derive(Serialize, Deserialize)]
pub(super) struct Entry<B = Body> {
    /// The id of the publisher's mail. The subscriber's mail has it too.
    pub(super) id: i64,
    /// The time of the publication, in milliseconds since 1970.
    pub(super) at: u64,
    pub(super) body: B,
    pub(super) trace: Option<Trace>,
}

/// The content of an entry. The tag has the version of its format.
#[derive(Serialize, Deserialize)]
pub(super) enum Body {
    /// The JSON as a text, which a node with another version of the event's type passes on unchanged.
    #[serde(rename = "event-1")]
    Event(String),
    /// The number of events that had expired before the subscriber read them.
    #[serde(rename = "expired-1")]
    Expired(u64),
}

/// A `traceparent` and a `tracestate`.
#[derive(Serialize, Deserialize)]
pub(super) struct Trace(String, String);

/// Returns the JSON of an event, or the reason why it cannot be stored.
pub(super) fn encode(event: &impl StoredEvent) -> Result<String, String> {
    let json = encode_message(event)?.trim().to_owned();
    let bytes = serde_json::to_string(&json).map_err(|why| why.to_string())?.len();
    if bytes > EVENT_BYTES_MAX {
        return Err(format!("the event needs {bytes} bytes, and may have {EVENT_BYTES_MAX}"));
    }
    Ok(json)
}

impl Trace {
    pub(super) fn current(system: &System) -> Option<Self> {
        let context = system.traces()?.current()?;
        Some(Self(context.to_string(), context.state().to_owned()))
    }

    pub(super) fn context(&self) -> Option<TraceContext> {
        self.0.parse::<TraceContext>().ok()?.with_state(&self.1).ok()
    }
}
