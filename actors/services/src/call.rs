//! Calls, as middleware and methods see them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_actors::System;

use crate::host::Batch;
use crate::payload::Payload;
use crate::services::CallPlan;

/// The id of a request. All attempts of one call have the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u128);

impl RequestId {
    /// Returns a new unique id from the system's seeded random generator.
    #[must_use]
    pub fn new(system: &System) -> Self {
        Self(u128::from(system.random()) << 64 | u128::from(system.random()))
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The metadata of a call.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CallContext {
    /// The name of the called service.
    pub service: Arc<str>,
    /// The name of the called method.
    pub method: Cow<'static, str>,
    /// The id of the request.
    pub id: RequestId,
    /// The number of this attempt, starting at 1. Middleware around the whole call always sees 1.
    pub attempt: u32,
    /// The time at which the caller stops waiting for the answer.
    pub deadline: Instant,
    /// The time at which the call started on this node. At the caller, that is when the call was
    /// made; at the service, when the request arrived.
    pub begun: Instant,
    /// True if the request may be executed more than once.
    pub is_idempotent: bool,
    /// Headers that are sent with the request, such as a tenant or a token.
    pub headers: BTreeMap<String, String>,
}

impl CallContext {
    /// Returns the time until the deadline.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// A call, as middleware sees it.
#[derive(Debug)]
pub struct Call {
    /// The call's metadata.
    pub context: CallContext,
    /// The request.
    pub request: Payload,
    /// The batch that the request is executed in.
    pub(crate) batch: Option<Arc<Batch>>,
    /// True if the called service already waits for this call.
    pub(crate) is_reentrant: bool,
    /// How the caller routes and retries the call.
    pub(crate) plan: Option<CallPlan>,
}

impl Call {
    pub(crate) fn new(context: CallContext, request: Payload) -> Self {
        Self { context, request, is_reentrant: false, batch: None, plan: None }
    }
}
