//! Limits and timeouts of a server.

use std::time::Duration;

/// Limits and timeouts of an [`HttpServer`](crate::HttpServer). A limit of zero counts as one, a
/// duration of zero as one millisecond.
///
/// Request bodies are limited by axum: extractors read at most 2 MiB, unless the router sets
/// another [`DefaultBodyLimit`](axum::extract::DefaultBodyLimit). A handler that reads the body
/// itself has to limit it itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpOptions {
    /// Maximum number of open connections, including axum's own WebSockets. Default: 4,096.
    ///
    /// A further connection makes the server warn, and close the one that has been idle for the longest
    /// time, at least 1 s. If no slot is free after 3 s, its request gets status 503, unless it is for
    /// `/healthz` or `/metrics`. At most 1,024 connections wait in this way, and others in the system's backlog.
    /// `GET /healthz` over HTTP/1 does not wait.
    ///
    /// There is no separate limit per client, so a single one can use all connections.
    /// A connection also counts while a write whose client has left is still running.
    /// The [readers of feeds](crate::HttpServerBuilder::readers) do not count.
    ///
    /// The process needs a file descriptor for each connection, see `ulimit -n`.
    pub connections: usize,
    /// Maximum time to receive a request's headers, counted from their first byte, or from the
    /// start of the connection for its first request. Slower connections are closed. Default: 10 s.
    pub head_wait: Duration,
    /// Maximum size of a request line and its headers, at least 8 KiB. Larger ones get status 431,
    /// and so do more than 100 headers in HTTP/1. Default: 64 KiB.
    pub head_bytes_max: usize,
    /// Maximum time that a connection stays open without a request. Default: 75 s.
    ///
    /// Behind a proxy or load balancer this must be longer than the proxy keeps idle connections
    /// open. Otherwise the proxy sometimes sends a request while the server closes the connection,
    /// and its client gets status 502. nginx and the AWS load balancers keep idle connections for
    /// 60 s, those of Google Cloud for 10 minutes.
    pub idle: Duration,
    /// Maximum time until a handler returns its response, including the time to read the request's
    /// body. A slower handler is dropped. The client gets status 408 if the handler was waiting for
    /// the body, otherwise 504. A streamed response may take longer. A route can have its own
    /// [`RouteDeadline`](crate::RouteDeadline). Default: 30 s.
    pub deadline: Duration,
    /// Maximum time that a client may stop reading its response. After that the connection is
    /// closed, or with HTTP/2 that one stream. Default: 30 s.
    ///
    /// TCP reports the reading in steps of 100 KiB or more, so raise this for clients that read
    /// only a few kilobytes a second.
    pub stall: Duration,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            connections: 4096,
            head_wait: Duration::from_secs(10),
            head_bytes_max: 64 << 10,
            idle: Duration::from_secs(75),
            deadline: Duration::from_secs(30),
            stall: Duration::from_secs(30),
        }
    }
}

/// The smallest buffer size that hyper accepts.
const HEAD_BYTES_LEAST: usize = 8192;

impl HttpOptions {
    /// Replaces zeros and values that are too large by the nearest valid ones.
    pub(crate) fn sane(mut self) -> Self {
        for span in [&mut self.head_wait, &mut self.idle, &mut self.deadline, &mut self.stall] {
            *span = (*span).max(Duration::from_millis(1));
        }
        self.connections = self.connections.clamp(1, tokio::sync::Semaphore::MAX_PERMITS);
        self.head_bytes_max = self.head_bytes_max.max(HEAD_BYTES_LEAST);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_idle_timeout_is_longer_than_that_of_common_proxies() {
        assert!(HttpOptions::default().idle >= Duration::from_secs(75));
    }
}
