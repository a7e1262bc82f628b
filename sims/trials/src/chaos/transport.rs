//! The transport of a node whose connections all pass through proxies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{
    AddressError, CertificateFault, Connection, Credentials, DialOptions, Listener, Proof,
    TcpTransport, Transport, TransportError,
};

/// TCP with mutual TLS, with one difference: instead of a node's address, it dials the proxy from
/// *this* node to that one. A node has only one address for all others, so without this a proxy
/// could not tell which node dials.
pub(super) struct ProxiedTransport {
    tcp: TcpTransport,
    /// The proxies from this node, by the address that the other node advertises.
    routes: BTreeMap<String, String>,
    listens: Arc<dyn Fn(String) + Send + Sync>,
}

impl ProxiedTransport {
    /// Creates the transport. `listens` receives the address where the node really listens.
    pub(super) fn new(
        credentials: &Credentials,
        routes: BTreeMap<String, String>,
        listens: impl Fn(String) + Send + Sync + 'static,
    ) -> Self {
        Self { tcp: TcpTransport::new(credentials), routes, listens: Arc::new(listens) }
    }
}

impl Transport for ProxiedTransport {
    fn identity(&self) -> &Identity {
        self.tcp.identity()
    }

    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        let (listening, listens) = (self.tcp.listen(address), self.listens.clone());
        async move {
            let listener = listening.await?;
            listens(listener.address());
            Ok(listener)
        }
        .boxed()
    }

    fn check_address(&self, address: &str) -> Result<(), AddressError> {
        self.tcp.check_address(address)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.dial_with(address, DialOptions::default())
    }

    fn dial_with(
        &self,
        address: &str,
        options: DialOptions,
    ) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.tcp.dial_with(self.routes.get(address).map_or(address, String::as_str), options)
    }

    fn bulk_on_thread(&self) -> bool {
        self.tcp.bulk_on_thread()
    }

    fn judge(&self, proof: &Proof) -> Result<Duration, CertificateFault> {
        self.tcp.judge(proof)
    }

    fn credentials(&self) -> Option<Credentials> {
        self.tcp.credentials()
    }

    fn rotate(&self, credentials: &Credentials) -> Result<(), umbel_cluster::CertsError> {
        self.tcp.rotate(credentials)
    }
}
