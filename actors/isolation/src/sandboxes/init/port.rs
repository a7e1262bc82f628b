//! A connection of the application to a port inside the sandbox.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use tokio::net::TcpStream;

use super::descriptor::Descriptor;
use crate::sandboxes::link::{Item, Stream};

/// The time for which a server can still take the last bytes of a closed connection.
const LINGER: Duration = Duration::from_secs(5);

pub(super) async fn connect(port: u16, stream: &Stream) -> io::Result<Item> {
    let connecting = async {
        match TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
            Err(why) => TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.or(Err(why)),
            connected => connected,
        }
    };
    let relaying = async {
        let socket = connecting.await?;
        socket.set_nodelay(true)?;
        let socket = Descriptor::new(socket.into_std()?.into())?;
        stream.send(Item::Opened(None));
        stream.relay(socket).await;
        Ok(Item::Done)
    };
    let abandoned = async {
        stream.closed().await;
        tokio::time::sleep(LINGER).await;
    };
    tokio::select! {
        relayed = relaying => relayed,
        () = abandoned => Ok(Item::Done),
    }
}
