//! The handshake of a peer that is written by hand.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use umbel_actors::codec::{self, Limits};
use umbel_cluster::Connection;
use umbel_cluster::protocol::{Hello, Refusal, VersionRange, Welcome};

/// The versions that a later release may offer.
pub(crate) const VERSIONS: VersionRange = VersionRange { min: 5, max: 6 };

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Welcome(Welcome),
    Refused(Refusal),
}

/// Sends a hello, and completes the handshake if it is welcome.
pub(crate) async fn greet(connection: &mut Connection, hello: &Hello) -> Answer {
    send(connection, hello).await;
    let answer = receive(connection).await;
    if let Answer::Welcome(_) = answer {
        send(connection, &()).await;
        receive::<()>(connection).await;
    }
    answer
}

pub(crate) async fn send(connection: &mut Connection, part: &impl Serialize) {
    let mut bytes = b"umbl\0\0\0\0".to_vec();
    codec::encode(part, &mut bytes, 4096).unwrap();
    let length = (bytes.len() - 8) as u32;
    bytes[4..8].copy_from_slice(&length.to_le_bytes());
    connection.stream.write_all(&bytes).await.unwrap();
    connection.stream.flush().await.unwrap();
}

pub(crate) async fn receive<T: DeserializeOwned>(connection: &mut Connection) -> T {
    let mut head = [0; 8];
    connection.stream.read_exact(&mut head).await.unwrap();
    let mut body = vec![0; u32::from_le_bytes(head[4..].try_into().unwrap()) as usize];
    connection.stream.read_exact(&mut body).await.unwrap();
    codec::decode(&body, Limits::default()).unwrap()
}
