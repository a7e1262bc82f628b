//! A transport on which a test holds back the bytes of a lane.

use std::io;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::watch;
use umbel_actors::codec::{self, Limits};
use umbel_cluster::protocol::{Hello, Identity, Lane};
use umbel_cluster::{ByteStream, Connection, Listener, MemoryTransport, Transport, TransportError};

const BUFFER_BYTES: usize = 64 << 10;

/// The transport of a node that dials. It can hold back the bytes that this node receives.
#[derive(Clone)]
pub(super) struct Valve {
    inner: MemoryTransport,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    /// The lane of each connection, in the order of their dials.
    dialled: Vec<Lane>,
    /// The held lanes.
    held: Vec<Lane>,
    /// The number of the first connection that is not held.
    held_before: usize,
}

impl Valve {
    pub(super) fn new(inner: MemoryTransport) -> Self {
        Self { inner, state: watch::Sender::default() }
    }

    /// Holds back the current connection of a lane.
    pub(super) fn hold(&self, lane: Lane) {
        self.hold_all(&[lane]);
    }

    /// Holds back the current connections of these lanes, and releases all others.
    pub(super) fn hold_all(&self, lanes: &[Lane]) {
        self.state.send_modify(|state| {
            (state.held, state.held_before) = (lanes.to_vec(), state.dialled.len());
        });
    }

    /// Holds back all connections of a lane, so that no new one completes its handshake.
    pub(super) fn block(&self, lane: Lane) {
        self.state.send_modify(|state| (state.held, state.held_before) = (vec![lane], usize::MAX));
    }

    pub(super) fn release(&self) {
        self.hold_all(&[]);
    }

    /// Waits until the node dials a replacement for the first connection of a lane.
    pub(super) async fn until_renewed(&self, lane: Lane) {
        let renewed = |state: &State| state.dialled.iter().filter(|one| **one == lane).count() > 1;
        self.state.subscribe().wait_for(renewed).await.unwrap();
    }

    /// Copies the bytes of one connection in both directions.
    async fn relay(self, mut near: DuplexStream, mut far: Box<dyn ByteStream>) -> io::Result<()> {
        let mut head = [0; 8];
        near.read_exact(&mut head).await?;
        let mut hello = vec![0; u32::from_le_bytes(head[4..].try_into().unwrap()) as usize];
        near.read_exact(&mut hello).await?;
        far.write_all(&[&head[..], &hello].concat()).await?;
        let Hello { lane, .. } = codec::decode(&hello, Limits::default()).unwrap();
        let number = self.state.borrow().dialled.len();
        self.state.send_modify(|state| state.dialled.push(lane));

        let (mut from_near, mut to_near) = tokio::io::split(near);
        let (mut from_far, mut to_far) = tokio::io::split(far);
        let sending = async {
            tokio::io::copy(&mut from_near, &mut to_far).await?;
            to_far.shutdown().await
        };
        let receiving = async {
            let (mut state, mut bytes) = (self.state.subscribe(), vec![0; BUFFER_BYTES]);
            let flows = |state: &State| !state.held.contains(&lane) || number >= state.held_before;
            loop {
                let read = from_far.read(&mut bytes).await?;
                state.wait_for(flows).await.unwrap();
                if read == 0 {
                    return to_near.shutdown().await;
                }
                to_near.write_all(&bytes[..read]).await?;
            }
        };
        tokio::try_join!(sending, receiving).map(|_| ())
    }
}

impl Transport for Valve {
    fn identity(&self) -> &Identity {
        self.inner.identity()
    }

    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.inner.listen(address)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        let (valve, dial) = (self.clone(), self.inner.dial(address));
        Box::pin(async move {
            let mut connection = dial.await?;
            let (stream, near) = tokio::io::duplex(BUFFER_BYTES);
            let far = std::mem::replace(&mut connection.stream, Box::new(stream));
            tokio::spawn(valve.relay(near, far));
            Ok(connection)
        })
    }
}
