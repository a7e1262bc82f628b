//! Sources of nodes to join.

use std::fmt;
use std::future::Future;
use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::__private::task;
use umbel_actors::{Address, Backoff, System};

use crate::coordinator::Coordinate;
use crate::protocol::Endpoint;
use crate::task::spawn_owned;

/// Default interval between two queries of a [`SeedSource`].
pub const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);

/// A source of nodes to join, for a list that is not known in advance or changes at runtime.
///
/// The node dials every endpoint that the source currently returns. The list may include the node
/// itself and members that are already known.
pub trait SeedSource: fmt::Debug + Send + Sync + 'static {
    /// Returns the current endpoints. Called again after [`Self::interval`], or earlier if it
    /// fails.
    ///
    /// # Errors
    /// Returns an error if the endpoints are currently unknown. The node then keeps the previous
    /// ones.
    fn seeds(&self) -> impl Future<Output = io::Result<Vec<Endpoint>>> + Send;

    /// Returns the interval between two calls of [`Self::seeds`].
    fn interval(&self) -> Duration {
        RESOLVE_INTERVAL
    }
}

/// A DNS name whose addresses are nodes to join, such as that of a headless Service in Kubernetes.
///
/// By default, Kubernetes returns only the *ready* pods of a headless Service. Nodes that become
/// ready only after they have found each other would then wait for ever. Set
/// `publishNotReadyAddresses: true` in the Service:
///
/// ```yaml
/// apiVersion: v1
/// kind: Service
/// metadata:
///   name: shop-nodes
/// spec:
///   clusterIP: None
///   publishNotReadyAddresses: true
///   selector:
///     app: shop
///   ports:
///     - port: 7401
/// ```
#[derive(Clone, Debug)]
pub struct Dns {
    name: String,
    interval: Duration,
}

impl Dns {
    /// Creates a source from `name`, which has the form `host:port`.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), interval: RESOLVE_INTERVAL }
    }

    /// Sets the interval between two lookups. Default: [`RESOLVE_INTERVAL`].
    #[must_use]
    pub fn every(mut self, interval: Duration) -> Self {
        self.interval = interval;
        self
    }
}

impl SeedSource for Dns {
    async fn seeds(&self) -> io::Result<Vec<Endpoint>> {
        let addresses = tokio::net::lookup_host(&self.name).await?;
        // An IP address always fits into an `Endpoint`.
        let mut seeds: Vec<_> =
            addresses.filter_map(|address| Endpoint::new(address.to_string()).ok()).collect();
        seeds.sort_unstable();
        seeds.dedup();
        Ok(seeds)
    }

    fn interval(&self) -> Duration {
        self.interval
    }
}

/// Object-safe version of [`SeedSource`].
pub(crate) trait AnySource: fmt::Debug + Send + Sync {
    fn seeds(&self) -> BoxFuture<'_, io::Result<Vec<Endpoint>>>;
    fn interval(&self) -> Duration;
}

impl<S: SeedSource> AnySource for S {
    fn seeds(&self) -> BoxFuture<'_, io::Result<Vec<Endpoint>>> {
        Box::pin(SeedSource::seeds(self))
    }

    fn interval(&self) -> Duration {
        SeedSource::interval(self)
    }
}

/// Minimum time between two queries of a source.
const PAUSE: Duration = Duration::from_secs(1);

/// Queries a source periodically and passes its endpoints to the coordinator, until the system
/// stops. `number` identifies the source among those of the node.
pub(crate) fn follow(
    number: usize,
    source: Box<dyn AnySource>,
    coordinator: Address<Coordinate>,
    system: System,
) {
    let asking = spawn_owned(async move {
        let mut failures = 0_u32;
        loop {
            match source.seeds().await {
                Ok(seeds) => {
                    failures = 0;
                    if coordinator.tell(Coordinate::Seeds(number, seeds)).await.is_err() {
                        return;
                    }
                }
                Err(why) => {
                    failures = failures.saturating_add(1);
                    // Warn about the first failure in a row only.
                    if failures == 1 {
                        tracing::warn!(target: "umbel", ?source, %why, "cannot find nodes to join: retrying");
                    } else {
                        tracing::debug!(target: "umbel", ?source, %why, failures, "cannot find nodes to join");
                    }
                }
            }
            let interval = source.interval().max(PAUSE);
            let backoff = Backoff::exponential(2 * PAUSE, interval);
            let wait = if failures > 0 { backoff.ceiling(failures) } else { interval };
            tokio::time::sleep(wait).await;
        }
    });
    task::spawn(Box::pin(async move {
        system.stopped().await;
        drop(asking);
    }));
}
