//! A message with its receiver, before it is stored.

use std::sync::Arc;

use umbel_actors::Traces;

use crate::DurableError;
use crate::data::json;
use crate::data::limits;
use crate::durable::Durable;
use crate::store::{Mail, Posted};

/// A message for a durable actor, which [`Turn::send`](crate::Turn::send) and similar functions store.
///
/// A call through a handle converts to it: `turn.send(turn.to::<Stock>("tea").reserve(3))`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a letter is not sent until you pass it to `Turn::send`"]
pub struct Letter(pub(crate) Result<Posted, String>);

impl Letter {
    /// Creates a letter for an actor that implements [`Durable`] by hand.
    pub fn to<A: Durable>(key: &str, message: &A::Message) -> Self {
        Self::new(A::KIND, key, json::encode_message(message))
    }

    pub(super) fn new(kind: &'static str, key: &str, message: Result<Arc<str>, String>) -> Self {
        Self(
            limits::name("key", key)
                .and_then(|key| Ok(Posted { kind, mail: Mail::plain(key, message?) })),
        )
    }

    /// Creates a letter that fails the turn or the call that sends it.
    #[doc(hidden)]
    pub fn invalid(why: String) -> Self {
        Self(Err(why))
    }

    /// Adds the trace context of the calling code, for a store that inserts the letter outside a turn.
    #[doc(hidden)]
    pub fn traced(mut self, traces: Option<&Arc<dyn Traces>>) -> Self {
        if let Ok(posted) = &mut self.0 {
            posted.mail.meta.trace = traces.and_then(|it| it.current()).map(Arc::new);
        }
        self
    }

    /// Returns the row of the letter, for a store that inserts it outside a turn.
    ///
    /// # Errors
    /// Returns [`DurableError::Invalid`] if the key or the message cannot be stored.
    pub fn into_posted(self, id: i64, sent: i64) -> Result<Posted, DurableError> {
        let Posted { kind, mail } = self.0.map_err(DurableError::Invalid)?;
        Ok(Posted { kind, mail: Mail { id, sent, ..mail } })
    }
}
