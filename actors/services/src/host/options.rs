//! Options of a hosted service.

use std::time::Duration;

use crate::chain::Chain;

/// Options of a hosted service. A value of 0 for `workers`, `queue` or `health_failures` counts as
/// 1.
#[derive(Clone, Debug)]
pub struct HostOptions {
    /// Number of requests that are executed at the same time; a batch counts as one. Default: 10.
    ///
    /// While a method waits for a call to another service, its worker accepts reentrant requests.
    /// These are requests that a method of this service has caused, directly or through other
    /// services, on any node. A service may therefore call itself, or a service that calls back, up
    /// to 32 calls deep. Each worker has at most 10,000 such requests at a time. Even with one
    /// worker, state that a method reads before such a call may have changed after it.
    ///
    /// All other requests wait for a free worker. Two services can therefore still block each other
    /// until the deadlines of their calls:
    /// * if all workers of both execute requests of other callers that need the other service, or
    /// * if a method makes its call in a task that it spawned, or through
    ///   [`BlockingServices`](crate::BlockingServices), where the origin of the call is unknown.
    ///
    /// To avoid this, let services call each other in one direction only, or configure more workers
    /// than there are concurrent requests. A service is stalled if all its workers wait for their
    /// own calls, other requests are waiting, and no worker becomes free. It then logs a warning,
    /// and after [`HostOptions::health_failures`] checks it counts as unhealthy until a worker
    /// accepts a request.
    pub workers: usize,
    /// Maximum number of waiting requests; further ones are answered
    /// [`Busy`](crate::CallError::Busy). Reentrant requests (see [`HostOptions::workers`]) have a
    /// separate queue of the same length. When a queue is full, requests whose callers have stopped
    /// waiting are removed. Default: 10,000.
    pub queue: usize,
    /// Maximum total size in bytes of the waiting requests that came from other nodes. A request
    /// that exceeds it is answered [`Busy`](crate::CallError::Busy), unless no other request waits.
    /// Default: 64 MiB.
    pub queue_bytes: usize,
    /// Maximum time that a request waits in the queue. After that it is answered
    /// [`Expired`](crate::CallError::Expired). Default: 30 s.
    pub queue_wait: Duration,
    /// Deadline of requests for which the caller has set none. Default: 30 s.
    pub deadline: Duration,
    /// Time for which the outcome of a request is stored, so that a retry of the request is not
    /// executed again. A restart of the service discards all stored outcomes. Default: 60 s, twice
    /// the default deadline.
    pub remember: Duration,
    /// Maximum number of stored outcomes, whatever their size; the oldest is removed first.
    /// Default: 10,000.
    pub remembered: usize,
    /// Maximum number of restarts of the service's actor within [`HostOptions::restart_period`]. If it is
    /// killed once more, the service stops for good. Failed health checks and starts do not count. Default: 3.
    pub max_restarts: u32,
    /// Period over which restarts are counted. Default: 5 minutes.
    pub restart_period: Duration,
    /// Interval between calls of [`Service::health`](crate::Service::health), after the first one
    /// at the start. Default: 5 s.
    pub health_interval: Duration,
    /// Maximum time of a health check. The start of a service waits for the first check. Default:
    /// 1 s.
    pub health_timeout: Duration,
    /// Number of failed health checks in a row after which the service is restarted. After the
    /// first one, it gets no requests while other instances are healthy. Default: 3.
    pub health_failures: u32,
    /// Maximum time for which accepted requests may continue when the service is stopped. Default:
    /// 5 s. The shutdown of a system extends that value, and no other, to half of its deadline.
    pub drain: Duration,
    /// Middleware that each request passes through before it is executed.
    pub middleware: Chain,
}

impl Default for HostOptions {
    fn default() -> Self {
        Self {
            workers: 10,
            queue: 10_000,
            queue_bytes: 64 << 20,
            queue_wait: Duration::from_secs(30),
            deadline: Duration::from_secs(30),
            remember: Duration::from_secs(60),
            remembered: 10_000,
            max_restarts: 3,
            restart_period: Duration::from_secs(300),
            health_interval: Duration::from_secs(5),
            health_timeout: Duration::from_secs(1),
            health_failures: 3,
            drain: Duration::from_secs(5),
            middleware: Chain::new(),
        }
    }
}

impl HostOptions {
    /// Raises the values that must not be zero.
    pub(crate) fn sane(mut self) -> Self {
        let some = |span: &mut Duration| *span = (*span).max(Duration::from_millis(1));
        self.workers = self.workers.max(1);
        self.queue = self.queue.max(1);
        self.health_failures = self.health_failures.max(1);
        some(&mut self.health_interval);
        some(&mut self.health_timeout);
        self
    }
}
