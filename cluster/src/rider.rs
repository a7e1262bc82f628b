//! The interface for protocols of other libraries that use the links between nodes.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::System;
use umbel_derive::DebugAsDisplay;

use crate::protocol::{Identity, LinkId, NodeId};
use crate::transport::ByteStream;

/// A protocol of another library that uses its own lane on a node's links.
///
/// A *ride* is one connection of such a protocol to a linked peer that has a rider too. There is at
/// most one ride per peer at a time. It uses mutual TLS, and the side that dialled the link opens
/// it. A ride ends with its link, for example if the link is lost, is replaced, or the peer
/// restarts. If a ride ends while its link is up, a new one starts after a back-off, which
/// [`PeersConfig`](crate::PeersConfig) configures for dials. A rider therefore needs no
/// addresses, certificates, failure detector or reconnect logic.
///
/// Errors of a rider do not affect the link or the node.
///
/// Pass the rider to [`NodeBuilder::rider`](crate::NodeBuilder::rider). This example returns all
/// data that it receives:
///
/// ```
/// use umbel::actors::futures_util::future::BoxFuture;
/// use umbel::actors::futures_util::FutureExt;
/// use umbel::cluster::{Identity, Ride, Rider, RiderError};
/// use umbel::{System, tokio};
///
/// struct Echo;
///
/// impl Rider for Echo {
///     fn start(&self, _: System, _: Identity) -> BoxFuture<'_, Result<(), RiderError>> {
///         async { Ok(()) }.boxed()
///     }
///
///     fn ride(&self, ride: Ride) -> BoxFuture<'static, Result<(), RiderError>> {
///         async move {
///             let (mut read, mut write) = tokio::io::split(ride.stream);
///             tokio::io::copy(&mut read, &mut write).await.map_err(RiderError::new)?;
///             Ok(())
///         }
///         .boxed()
///     }
/// }
/// ```
pub trait Rider: Send + Sync + 'static {
    /// Starts the state that all rides share. It is called once, before the node listens. Tasks and
    /// actors that are spawned in `system` stop with the node. `me` is the identity in the node's
    /// certificate.
    ///
    /// # Errors
    /// If this returns a [`RiderError`], the node does not start. The rider must then have cleaned
    /// up.
    fn start(&self, system: System, me: Identity) -> BoxFuture<'_, Result<(), RiderError>>;

    /// Runs one ride. Return `Ok` if the peer ended it in order.
    ///
    /// When the link ends, this future is dropped. Everything that belongs to the ride must then
    /// stop, in particular the use of its stream. A ride over the next link to the same peer may
    /// start, and even be polled, before the previous future is dropped. If two rides must not
    /// overlap, the new one must wait for the end of the old one.
    ///
    /// # Errors
    /// Returns a [`RiderError`] with the reason why the ride failed. The node counts and logs it.
    fn ride(&self, ride: Ride) -> BoxFuture<'static, Result<(), RiderError>>;
}

/// A connection for a rider.
pub struct Ride {
    /// The stream. Neither rider has sent anything yet.
    pub stream: Box<dyn ByteStream>,
    /// The node and incarnation at the other end, authenticated by its certificate.
    pub peer: NodeId,
    /// The link to which the ride belongs.
    pub link: LinkId,
    /// True if this end dialled. The other end has the opposite value.
    pub dialled_by_us: bool,
}

impl fmt::Debug for Ride {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ride")
            .field("peer", &self.peer)
            .field("link", &self.link)
            .field("dialled_by_us", &self.dialled_by_us)
            .finish_non_exhaustive()
    }
}

/// The error of a rider that did not start or of a ride that failed. Its text and source are those
/// of the rider's own error.
#[derive(Clone, DebugAsDisplay)]
pub struct RiderError(Arc<dyn Error + Send + Sync>);

impl RiderError {
    /// Wraps an error of the rider.
    pub fn new(why: impl Error + Send + Sync + 'static) -> Self {
        Self(Arc::new(why))
    }

    /// Returns the rider's own error if it has the type `E`.
    #[must_use]
    pub fn downcast_ref<E: Error + 'static>(&self) -> Option<&E> {
        self.0.downcast_ref()
    }
}

impl fmt::Display for RiderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Error for RiderError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source()
    }
}
