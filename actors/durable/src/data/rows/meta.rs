//! The facts about mail that most mail lacks.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use umbel_actors::TraceContext;

/// Further facts about [`Mail`](super::Mail). It serializes as an object of those that apply, which a store can keep
/// in one column.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Meta {
    /// The trace context of the sender.
    pub trace: Option<Arc<TraceContext>>,
    /// True if serde buffers a part of the message.
    pub is_buffered: bool,
    /// True if the mail waits for a time of its handler's choice, and has used no attempt for that.
    pub is_postponed: bool,
    /// The number of its turns that have begun and not ended.
    pub crashes: u8,
}

/// The stored form. Its names never change.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Fields {
    #[serde(skip_serializing_if = "is_default")]
    traceparent: String,
    #[serde(skip_serializing_if = "is_default")]
    tracestate: String,
    #[serde(skip_serializing_if = "is_default")]
    buffered: bool,
    #[serde(skip_serializing_if = "is_default")]
    postponed: bool,
    #[serde(skip_serializing_if = "is_default")]
    crashes: u8,
}

impl Meta {
    /// Returns the facts of a further attempt or tick, which keeps only those about the message.
    pub(crate) fn renewed(&self) -> Self {
        Self { is_postponed: false, crashes: 0, ..self.clone() }
    }
}

impl Serialize for Meta {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let trace = self.trace.as_deref();
        let fields = Fields {
            traceparent: trace.map(TraceContext::to_string).unwrap_or_default(),
            tracestate: trace.map(TraceContext::state).unwrap_or_default().to_owned(),
            buffered: self.is_buffered,
            postponed: self.is_postponed,
            crashes: self.crashes,
        };
        fields.serialize(serializer)
    }
}

/// An invalid trace context or state is ignored, as W3C requires.
impl<'de> Deserialize<'de> for Meta {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = Fields::deserialize(deserializer)?;
        let parent = fields.traceparent.parse::<TraceContext>().ok();
        let trace = parent.map(|it| it.clone().with_state(&fields.tracestate).unwrap_or(it));
        Ok(Self {
            trace: trace.map(Arc::new),
            is_buffered: fields.buffered,
            is_postponed: fields.postponed,
            crashes: fields.crashes,
        })
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
