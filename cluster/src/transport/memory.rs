//! A transport between nodes in one process, without sockets, threads or cryptography.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::pipe::{Cut, PipeEnd};
use super::{CertificateFault, Connection, Incoming, Listener, Transport, TransportError};
use crate::protocol::Identity;

/// The maximum number of dials that wait to be accepted at one address. Further dials wait for a
/// free slot. This is the backlog that tokio uses for TCP listeners.
const BACKLOG: usize = 1024;

/// A network within one process, for tests and demonstrations. It is deterministic: it uses no
/// tasks, threads or clock. Clones share the same network.
///
/// Addresses are plain names. If a name ends in `:0`, a number replaces the zero.
#[derive(Clone, Default)]
pub struct MemoryNetwork {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    listeners: BTreeMap<String, mpsc::Sender<DialRequest>>,
    cuts: Vec<(String, Cut)>,
    numbers_used: u64,
}

/// A dial that waits to be accepted by a listener.
struct DialRequest {
    from: String,
    identity: Identity,
    stream: PipeEnd,
    answer: oneshot::Sender<Identity>,
}

impl MemoryNetwork {
    /// Creates an empty network.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a node's transport on this network. Its identity is not authenticated.
    #[must_use]
    pub fn transport(&self, identity: Identity) -> MemoryTransport {
        MemoryTransport { identity, network: self.clone() }
    }

    /// Cuts all connections that were dialled to `address`, like a TCP reset: both ends get an
    /// error, and data in transit is lost. Connections without a finished handshake are also cut,
    /// and fail when they are used. The listener is not affected. Returns the number of connections
    /// that were cut.
    pub fn sever(&self, address: &str) -> usize {
        let of_address = |(to, cut): &mut (String, Cut)| to == address && cut.is_live();
        let severed: Vec<_> = self.state.lock().cuts.extract_if(.., of_address).collect();
        severed.iter().for_each(|(_, cut)| cut.cut());
        severed.len()
    }

    fn listen(&self, address: &str, identity: Identity) -> Result<MemoryListener, TransportError> {
        let mut state = self.state.lock();
        let address = match address.strip_suffix(":0") {
            Some(name) => loop {
                state.numbers_used += 1;
                let address = format!("{name}:{}", state.numbers_used);
                if !state.listeners.contains_key(&address) {
                    break address;
                }
            },
            None => address.to_owned(),
        };
        if state.listeners.contains_key(&address) {
            return Err(TransportError::Listen {
                address,
                source: io::ErrorKind::AddrInUse.into(),
            });
        }
        let (sender, requests) = mpsc::channel(BACKLOG);
        state.listeners.insert(address.clone(), sender);
        Ok(MemoryListener { address, identity, requests, network: self.clone() })
    }

    async fn dial(self, address: String, ours: Identity) -> Result<Connection, TransportError> {
        let sender = self.state.lock().listeners.get(&address).cloned();
        let refused = |address| TransportError::Unreachable {
            address,
            source: io::ErrorKind::ConnectionRefused.into(),
        };
        let Some(sender) = sender else { return Err(refused(address)) };
        // Send the request only after reserving a slot, so that a cancelled dial leaves nothing
        // behind.
        let Ok(room) = sender.reserve_owned().await else { return Err(refused(address)) };

        let (stream, far_end, cut) = PipeEnd::pair();
        let (answer, answered) = oneshot::channel();
        let from = {
            let mut state = self.state.lock();
            state.cuts.retain(|(_, cut)| cut.is_live());
            state.cuts.push((address.clone(), cut));
            state.numbers_used += 1;
            format!("{}#{}", ours.node, state.numbers_used)
        };
        room.send(DialRequest { from, identity: ours.clone(), stream: far_end, answer });

        // An error means that the listener or the `Incoming` was dropped.
        let Ok(peer) = answered.await else {
            let source = io::ErrorKind::UnexpectedEof.into();
            return Err(TransportError::Lost { address, source });
        };
        if peer.cluster != ours.cluster {
            return Err(other_cluster(address, &peer));
        }
        Ok(Connection { stream: Box::new(stream), peer, address, proof: None })
    }
}

fn other_cluster(address: String, peer: &Identity) -> TransportError {
    TransportError::CertificateRefused {
        address,
        fault: CertificateFault::OtherCluster,
        detail: peer.to_uri(),
    }
}

/// A node's transport on a [`MemoryNetwork`]. Clones belong to the same node.
#[derive(Clone)]
pub struct MemoryTransport {
    identity: Identity,
    network: MemoryNetwork,
}

impl Transport for MemoryTransport {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        let (network, identity, address) =
            (self.network.clone(), self.identity.clone(), address.to_owned());
        async move { Ok(Box::new(network.listen(&address, identity)?) as Box<dyn Listener>) }
            .boxed()
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.network.clone().dial(address.to_owned(), self.identity.clone()).boxed()
    }
}

struct MemoryListener {
    address: String,
    identity: Identity,
    requests: mpsc::Receiver<DialRequest>,
    network: MemoryNetwork,
}

impl Listener for MemoryListener {
    fn address(&self) -> String {
        self.address.clone()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Incoming, TransportError>> {
        async move {
            // Never `None`, because the network holds a sender as long as this listener exists.
            let Some(request) = self.requests.recv().await else {
                return std::future::pending().await;
            };
            let (from, ours) = (request.from.clone(), self.identity.clone());
            Ok(Incoming::new(from, async move { answer(request, ours) }.boxed()))
        }
        .boxed()
    }
}

impl Drop for MemoryListener {
    fn drop(&mut self) {
        // Remove the sender before the receiver is dropped, so that waiting dials fail as
        // unreachable.
        let sender = self.network.state.lock().listeners.remove(&self.address);
        drop(sender);
    }
}

/// Runs the accepting side of the handshake. If the clusters differ, the dialling side refuses.
/// This matches TLS, where the accepting side presents its certificate first.
fn answer(request: DialRequest, ours: Identity) -> Result<Connection, TransportError> {
    let DialRequest { from: address, identity: peer, stream, answer } = request;
    let cluster = ours.cluster.clone();
    if answer.send(ours).is_err() {
        let source = io::ErrorKind::UnexpectedEof.into();
        return Err(TransportError::Lost { address, source });
    }
    if peer.cluster != cluster {
        let fault = CertificateFault::OtherCluster;
        return Err(TransportError::RefusedByPeer { address, fault });
    }
    Ok(Connection { stream: Box::new(stream), peer, address, proof: None })
}
