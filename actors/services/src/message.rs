//! The messages of a service's actor.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use umbel_actors::{Message, Reply};

use crate::call::RequestId;
use crate::figures::Figures;
use crate::payload::Payload;
use crate::service::Outcome;

/// The messages of a service's actor, local and remote. Callers use a
/// [`ServiceHandle`](crate::ServiceHandle), which sends them.
#[derive(Debug, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.ServiceMessage", __addressee = Service)]
pub enum ServiceMessage {
    /// Executes a request.
    Call(Box<Request>),
    /// Asks for the service's figures.
    Figures(Reply<Figures>),
}

/// The method that asks for a remembered outcome. A host without that outcome answers that it has no such method.
pub(crate) const OUTCOME_OF: &str = "umbel.outcome_of";

impl ServiceMessage {
    pub(crate) fn outcome_of(id: RequestId, reply: Reply<Outcome>) -> Self {
        Self::Call(Box::new(Request {
            method: OUTCOME_OF.into(),
            id,
            attempt: 1,
            is_idempotent: true,
            is_repeatable: false,
            headers: BTreeMap::new(),
            payload: Payload::json(serde_json::Value::Null),
            reply,
        }))
    }
}

/// A request, as it is sent to a service.
#[derive(Serialize, Deserialize)]
pub struct Request {
    pub(crate) method: Cow<'static, str>,
    pub(crate) id: RequestId,
    pub(crate) attempt: u32,
    pub(crate) is_idempotent: bool,
    /// True if the request may be sent again, so that its outcome must be stored.
    pub(crate) is_repeatable: bool,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) payload: Payload,
    pub(crate) reply: Reply<Outcome>,
}

impl fmt::Debug for Request {
    /// Omits the payload and the headers, which may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("method", &self.method)
            .field("id", &self.id)
            .field("attempt", &self.attempt)
            .finish_non_exhaustive()
    }
}
