//! A relay that sees the links of nodes without TLS, as a proxy would that ends it.

use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{Connection, Listener, Transport, TransportError};
use umbel_cluster::{MemoryNetwork, MemoryTransport, Node};

use crate::members::Member;

const MARK: &str = "umbel-sealed 1 ";

#[derive(Clone, Default)]
pub(crate) struct Tap {
    pub(crate) network: MemoryNetwork,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    seen: Vec<u8>,
    /// Number of envelopes that pass before one is changed.
    spared: Option<usize>,
}

struct Tapped(MemoryTransport, Tap);

impl Tap {
    pub(crate) async fn member(&self, name: &str) -> Member {
        let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
        let transport = Tapped(self.network.transport(identity), self.clone());
        let node = Node::builder().transport(transport).listen(name);
        Member::of(node.join(Some("a").filter(|it| *it != name)).start().await.unwrap()).await
    }

    /// Returns all that has passed since the last call.
    pub(crate) fn take(&self) -> String {
        String::from_utf8_lossy(&std::mem::take(&mut self.state.lock().unwrap().seen)).into()
    }

    /// Returns the envelopes that have passed since the last call.
    pub(crate) fn envelopes(&self) -> Vec<String> {
        let envelope = |rest: &str| {
            let (head, data) = rest.split_at(8 + 1 + 64 + 1);
            let is_base64 = |it: &u8| it.is_ascii_alphanumeric() || b"+/=".contains(it);
            // The first bytes of the next field can look like Base64.
            format!("{MARK}{head}{}", &data[..data.bytes().take_while(is_base64).count() / 4 * 4])
        };
        self.take().split(MARK).skip(1).map(envelope).collect()
    }

    /// Changes one byte of the encrypted part of an envelope, after `spared` others.
    pub(crate) fn tamper(&self, spared: usize) {
        self.state.lock().unwrap().spared = Some(spared);
    }

    async fn copy(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            self.pass(&mut buffer[..count]);
            if to.write_all(&buffer[..count]).await.is_err() {
                break;
            }
        }
    }

    fn pass(&self, bytes: &mut [u8]) {
        let mut state = self.state.lock().unwrap();
        state.seen.extend_from_slice(bytes);
        for at in 0..bytes.len() {
            if let Some(spared) = state.spared.filter(|_| bytes[at..].starts_with(MARK.as_bytes()))
            {
                state.spared = spared.checked_sub(1);
                if spared == 0 {
                    bytes[at + 180] = if bytes[at + 180] == b'A' { b'B' } else { b'A' };
                }
            }
        }
    }
}

impl Transport for Tapped {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, at: &str) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(at)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        let (dialled, tap) = (self.0.dial(address), self.1.clone());
        Box::pin(async move {
            let (mut connection, (own, near)) = (dialled.await?, duplex(1 << 20));
            let far = std::mem::replace(&mut connection.stream, Box::new(own));
            let (near, far) = (split(near), split(far));
            tokio::spawn(tap.clone().copy(near.0, far.1));
            tokio::spawn(tap.copy(far.0, near.1));
            Ok(connection)
        })
    }
}
