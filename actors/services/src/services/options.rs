//! Options of calls.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::call::RequestId;
use crate::chain::Chain;
use crate::policy::{Placement, Policy};

/// Options with which a service is called.
#[derive(Clone, Debug)]
pub struct ServiceOptions {
    /// Maximum time of a call, including its retries and the waits between them. Default: 30 s.
    pub deadline: Duration,
    /// Maximum time of one attempt. After that, it is unknown whether the attempt was executed.
    /// Default: the remaining time of the call.
    pub attempt_deadline: Option<Duration>,
    /// Maximum number of retries. Default: 3.
    pub retries: u32,
    /// Wait between a failed attempt and the next one. Default: 1 s. If an instance has stopped or
    /// is unreachable, another instance is tried without a wait.
    pub retry_after: Duration,
    /// Time after which a call that has no answer yet is also sent to a second instance, if the
    /// method is idempotent. The first success counts, and a failure waits for the other attempt.
    ///
    /// By default, such a call is sent to one more instance after a third of its time, and again after
    /// two thirds. Each of these attempts counts as a retry. At most four calls are repeated in this
    /// way at once, unless their instance has stopped answering. Setting `attempt_deadline` turns this
    /// default off.
    pub hedge_after: Option<Duration>,
    /// Maximum time to wait for an available instance. Default: 5 s, the same as
    /// [`ASK_DEADLINE`](umbel_actors::ASK_DEADLINE).
    pub resolve_within: Duration,
    /// Policy by which an instance is chosen. Default: the instances take turns.
    pub policy: Policy,
    /// Nodes on which the service may be called. Default: all.
    pub placement: Placement,
    /// Middleware that each call passes through once, around all its attempts. Default: none.
    pub middleware: Chain,
}

impl Default for ServiceOptions {
    fn default() -> Self {
        Self {
            deadline: Duration::from_secs(30),
            attempt_deadline: None,
            retries: 3,
            retry_after: Duration::from_secs(1),
            hedge_after: None,
            resolve_within: umbel_actors::ASK_DEADLINE,
            policy: Policy::default(),
            placement: Placement::default(),
            middleware: Chain::new(),
        }
    }
}

/// Options of a single call, which override those of the service.
///
/// ```
/// use std::time::Duration;
/// use umbel::services::CallOptions;
///
/// let options = CallOptions::new().deadline(Duration::from_secs(2)).retries(0).key("ada");
/// # let _ = options;
/// ```
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    pub(crate) deadline: Option<Duration>,
    pub(crate) retries: Option<u32>,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) hedge_after: Option<Duration>,
    pub(crate) is_idempotent: Option<bool>,
    pub(crate) id: Option<RequestId>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) headers: BTreeMap<String, String>,
}

impl CallOptions {
    /// Creates options that change nothing.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the maximum time of the call, including retries.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Sets the maximum number of retries.
    #[must_use]
    pub fn retries(mut self, retries: u32) -> Self {
        self.retries = Some(retries);
        self
    }

    /// Sets the wait between a failed attempt and the next one.
    #[must_use]
    pub fn retry_after(mut self, retry_after: Duration) -> Self {
        self.retry_after = Some(retry_after);
        self
    }

    /// Sets the time after which a call that has no answer yet is also sent to a second instance.
    #[must_use]
    pub fn hedge_after(mut self, hedge_after: Duration) -> Self {
        self.hedge_after = Some(hedge_after);
        self
    }

    /// Sets whether the request may be executed more than once. This overrides
    /// [`Method::IDEMPOTENT`](crate::Method::IDEMPOTENT). Calls with JSON count as not idempotent
    /// by default.
    #[must_use]
    pub fn idempotent(mut self, is_idempotent: bool) -> Self {
        self.is_idempotent = Some(is_idempotent);
        self
    }

    /// Sets the id of the request. An instance does not execute a second request with the same id,
    /// but answers it with the outcome of the first, for as long as it
    /// [stores](crate::HostOptions::remember) that outcome. If the second request is for another method,
    /// it fails with [`CallError::BadRequest`](crate::CallError::BadRequest).
    ///
    /// A repeated id gets the stored answer without passing the service's middleware, whatever its arguments
    /// and headers are. So an id that comes from a client's input must also contain that client's identity.
    #[must_use]
    pub fn id(mut self, id: RequestId) -> Self {
        self.id = Some(id);
        self
    }

    /// Sets the key by which [`Policy::ByKey`] chooses an instance.
    #[must_use]
    pub fn key(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header for middleware and the method.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }
}
