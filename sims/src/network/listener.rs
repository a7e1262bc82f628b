//! The listeners of the simulated network.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, poll_fn};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{Connection, Incoming, Listener, TransportError};

use super::connection::Payload;
use super::stream::SimStream;
use super::transport::{answer, judge};
use super::{Network, Place, Side};
use crate::shared::Shared;

/// Maximum number of connections that wait to be accepted at one address. Further diallers get no
/// answer and try again. 1,024 is the usual backlog of a TCP listener in tokio on Linux.
const BACKLOG: usize = 1024;

/// The queue of connections at one address.
pub(super) struct Door {
    place: Place,
    /// False for a socket of the program.
    pub(super) is_of_node: bool,
    calls: VecDeque<u64>,
    accepting: Option<Waker>,
}

impl Door {
    pub(super) fn new(place: Place) -> Self {
        Self { place, is_of_node: true, calls: VecDeque::new(), accepting: None }
    }

    pub(super) fn of_socket(place: Place) -> Self {
        Self { is_of_node: false, ..Self::new(place) }
    }

    pub(super) fn place(&self) -> Place {
        self.place
    }

    pub(super) fn has_room(&self) -> bool {
        self.calls.len() < BACKLOG
    }

    pub(super) fn knock(&mut self, connection: u64) -> Option<Waker> {
        self.calls.push_back(connection);
        self.accepting.take()
    }
}

/// A process's listener at an address.
pub(super) struct SimListener {
    pub(super) shared: Arc<Shared>,
    pub(super) place: Place,
    pub(super) identity: Identity,
    pub(super) address: String,
}

impl Listener for SimListener {
    fn address(&self) -> String {
        self.address.clone()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Incoming, TransportError>> {
        async {
            let stream = poll_fn(|cx| poll_call(&self.shared, &self.address, cx)).await;
            let address = format!("10.1.{}", stream.number);
            Ok(Incoming::new(address, welcome(stream, self.identity.clone()).boxed()))
        }
        .boxed()
    }
}

/// Takes the next connection that waits at an address.
pub(super) fn poll_call(shared: &Arc<Shared>, address: &str, cx: &Context<'_>) -> Poll<SimStream> {
    let mut network = shared.network();
    // The queue has gone with its process. The caller is about to be dropped.
    let Some(door) = network.doors.get_mut(address) else { return Poll::Pending };
    let Some(number) = door.calls.pop_front() else {
        door.accepting = Some(cx.waker().clone());
        return Poll::Pending;
    };
    Poll::Ready(SimStream { shared: shared.clone(), number, side: Side::Acceptor })
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let mut network = self.shared.network();
        let ours = network.doors.get(&self.address).is_some_and(|door| door.place == self.place);
        let calls = if ours { network.doors.remove(&self.address) } else { None };
        for number in calls.into_iter().flat_map(|door| door.calls) {
            network.drop_end(number, Side::Acceptor, true);
        }
    }
}

/// Exchanges identities. As with TLS, the acceptor shows its own first, and is done when the
/// dialler has answered.
async fn welcome(stream: SimStream, ours: Identity) -> Result<Connection, TransportError> {
    let (number, address) = (stream.number, format!("10.1.{}", stream.number));
    let lost = || {
        let source = std::io::ErrorKind::ConnectionReset.into();
        TransportError::Lost { address: address.clone(), source }
    };
    let peer = greet(&mut stream.shared.network(), number, &ours).ok_or_else(lost)?;
    judge(&ours, &peer, &address, false)?;
    answer(&stream.shared, number, Side::Acceptor).await.map_err(|_| lost())?;
    Ok(Connection { stream: Box::new(stream), peer, address, proof: None })
}

/// Sends our identity to the dialler. Returns the dialler's, if the connection still exists.
fn greet(network: &mut Network, number: u64, ours: &Identity) -> Option<Identity> {
    let connection = network.connections.get_mut(&number)?;
    let dialler = connection.end(Side::Dialler).identity.clone();
    connection.end(Side::Acceptor).identity = Some(ours.clone());
    network.post(number, Side::Dialler, Payload::Welcome(ours.clone()));
    dialler
}
