//! The interface between the cluster and the network: byte streams between authenticated nodes.

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::certs::{CertsError, Credentials};
use crate::protocol::Identity;
use crate::simulation::Simulation;

mod error;
mod memory;
mod meter;
mod options;
mod pipe;
mod proof;
mod renewable;
mod sensor;
mod tcp;

pub(crate) use error::break_text;
pub use error::{AddressError, CertificateFault, TransportError};
pub use memory::{MemoryNetwork, MemoryTransport};
pub(crate) use meter::{Meter, Totals};
pub use options::DialOptions;
pub use proof::Proof;
pub(crate) use renewable::{Renewable, Renewal};
pub(crate) use sensor::{Sensor, Step};
pub use tcp::TcpTransport;

pub use crate::protocol::{Endpoint, EndpointError};

/// The network layer of a node: dials other nodes, accepts connections, and authenticates peers.
///
/// Implementations are [`TcpTransport`] (TCP with mutual TLS), [`MemoryTransport`] (within one
/// process), and those of simulations. They all pass the test suite in
/// `sims/testkit/src/transport.rs` of Umbel's repository.
///
/// If the owner of a connection shuts it down, the peer reads the end of the stream. If the owner
/// drops the connection without shutting it down, the peer gets an error. Data that was already
/// sent may or may not arrive before that error.
pub trait Transport: Send + Sync + 'static {
    /// Returns the identity of this node, as stated by its certificate.
    fn identity(&self) -> &Identity;

    /// Starts to listen on `address`. With port 0, the system picks a free port, which
    /// [`Listener::address`] returns.
    ///
    /// # Errors
    /// Returns [`TransportError::Listen`] if the address is in use, does not belong to this
    /// machine, or is not a valid address.
    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>>;

    /// Checks whether this transport can dial an address of this form. Seed addresses are checked
    /// with this method before a node starts. The default implementation accepts every address.
    ///
    /// # Errors
    /// Returns [`AddressError`] if the address can never be dialled.
    fn check_address(&self, address: &str) -> Result<(), AddressError> {
        let _ = address;
        Ok(())
    }

    /// Connects to a peer, and authenticates both ends. There is no built-in timeout: drop the
    /// future to cancel it.
    ///
    /// With TLS 1.3, the dialling side finishes the handshake first. If the peer refused the
    /// certificate of this node, this may therefore only show at the first read from the
    /// connection. Pass the error of that read to [`TransportError::from_io`].
    ///
    /// # Errors
    /// * [`TransportError::Unreachable`] if nothing listens on the address.
    /// * [`TransportError::CertificateRefused`] if the peer does not belong to this cluster.
    /// * [`TransportError::RefusedByPeer`] if the peer refused the certificate of this node.
    /// * [`TransportError::Tls`] or [`TransportError::Lost`] if the handshake failed.
    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>>;

    /// Connects like [`dial`](Self::dial), with options. Nodes open all their connections with this
    /// method. The default implementation calls `dial`. If that dials a [`TcpTransport`] in the same
    /// task, the options apply there. Any other wrapper should pass them on.
    ///
    /// # Errors
    /// Returns the same errors as [`dial`](Self::dial).
    fn dial_with(
        &self,
        address: &str,
        options: DialOptions,
    ) -> BoxFuture<'static, Result<Connection, TransportError>> {
        Box::pin(options.apply_to(|| self.dial(address)))
    }

    /// Returns whether large messages should use a separate thread with low priority, so that they
    /// do not take CPU time from actors that answer asks. That thread's runtime then dials their
    /// connections, and also polls the accepted ones. The default is `false`, so that simulations
    /// stay on a single thread.
    ///
    /// With `true`, the node also listens and dials on its [control thread](crate::NodeBuilder::control_thread). A
    /// wrapper of another transport should pass that one's answer on.
    fn bulk_on_thread(&self) -> bool {
        false
    }

    /// Checks whether a connected peer would still be accepted now, with the certificates that it
    /// presented in the handshake. Returns the time until a certificate of either end expires, or
    /// [`Duration::MAX`] if no certificates are used.
    ///
    /// # Errors
    /// Returns the fault, for example that the certificate has expired or was revoked, or that its
    /// authority is no longer trusted.
    fn judge(&self, _: &Proof) -> Result<Duration, CertificateFault> {
        Ok(Duration::MAX)
    }

    /// Returns the simulated machine that this transport belongs to.
    #[doc(hidden)]
    fn simulation(&self) -> Option<&dyn Simulation> {
        None
    }

    /// Returns the current credentials of this node, or `None` if the transport uses none.
    fn credentials(&self) -> Option<Credentials> {
        None
    }

    /// Replaces the credentials of this node. Every handshake that starts after this call uses the
    /// new ones, also on existing listeners. Existing connections are not affected.
    ///
    /// # Errors
    /// Returns [`CertsError::OtherIdentity`] if the credentials belong to another node, and
    /// [`CertsError::NotUsed`] if this transport uses no credentials. Nothing changes in either
    /// case.
    fn rotate(&self, _: &Credentials) -> Result<(), CertsError> {
        Err(CertsError::NotUsed)
    }
}

/// A listening address. Dropping the listener frees the address. Accepted connections stay open.
pub trait Listener: Send {
    /// Returns the address for other nodes to dial. If port 0 was requested, this contains the
    /// actual port.
    fn address(&self) -> String;

    /// Waits for the next connection. Nothing is read from it yet, so a silent client does not
    /// block others. Dropping the future does not lose a connection.
    ///
    /// # Errors
    /// Returns [`TransportError::Accept`] if accepting failed. The listener still works. The cause
    /// is usually temporary, such as too many open files, so wait a moment and accept again.
    fn accept(&mut self) -> BoxFuture<'_, Result<Incoming, TransportError>>;
}

/// An accepted connection that is not authenticated yet. Dropping it closes the connection.
pub struct Incoming {
    from: String,
    handshake: BoxFuture<'static, Result<Connection, TransportError>>,
    pub(crate) sensor: Sensor,
}

impl Incoming {
    /// Creates an `Incoming` from the client's address and the handshake that remains to be done.
    /// The future must own the stream and do nothing before it is polled.
    #[must_use]
    pub fn new(
        from: String,
        handshake: BoxFuture<'static, Result<Connection, TransportError>>,
    ) -> Self {
        Self { from, handshake, sensor: Sensor::default() }
    }

    /// Returns the address of the client. It is not authenticated, but useful for logs and for
    /// limits per origin.
    #[must_use]
    pub fn from(&self) -> &str {
        &self.from
    }

    /// Authenticates both ends. There is no built-in timeout and no limit on concurrent handshakes.
    /// The caller must enforce both, because a client may send nothing, or send very slowly.
    ///
    /// After it refuses a certificate, the future waits up to one second for the peer to read the
    /// reason.
    ///
    /// # Errors
    /// Returns the same errors as [`Transport::dial`], except `Unreachable`.
    pub fn handshake(self) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.handshake
    }
}

impl fmt::Debug for Incoming {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming").field("from", &self.from).finish_non_exhaustive()
    }
}

/// A byte stream to an authenticated peer.
pub struct Connection {
    /// The stream, for both directions.
    pub stream: Box<dyn ByteStream>,
    /// The identity of the peer, as stated by its certificate.
    pub peer: Identity,
    /// The address that was dialled, or the one from which the peer dialled.
    pub address: String,
    /// The certificates that prove the peer's identity, or `None` if the transport does not
    /// authenticate.
    pub proof: Option<Proof>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("peer", &self.peer)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

/// A bidirectional byte stream. Implemented for all types that can be read from and written to.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> ByteStream for S {}
