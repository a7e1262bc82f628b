//! A port for a server that restarts.

use std::net::SocketAddr;

use tokio::net::TcpSocket;
use umbel_agents::models::OpenAi;

/// A socket that does not listen. It refuses connections and keeps other tests off its port, but a server can bind it.
pub(crate) struct Port(TcpSocket);

impl Port {
    pub(crate) fn reserve() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        Self(socket)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/v1", self.address())
    }

    /// Returns a client with default settings.
    pub(crate) fn client(&self) -> OpenAi {
        OpenAi::at(&self.url()).unwrap()
    }
}
