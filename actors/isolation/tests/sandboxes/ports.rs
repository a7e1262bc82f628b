//! Connections into sandboxes.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use umbel_isolation::sandboxes::{JobRef, SandboxError, SandboxRef};

use crate::jobs::shows;
use crate::support::{Place, all_bytes, everywhere, shell};

/// A server that sends each client's bytes back.
const ECHO: &str = "
server = socket.create_server(('127.0.0.1', 0))
print(server.getsockname()[1], 'listens')
while True:
    with server.accept()[0] as client:
        while data := client.recv(65536): client.sendall(data)";

/// Starts a server that prints its port.
pub(crate) async fn serve(sandbox: &SandboxRef, code: &str) -> (JobRef, u16) {
    let code = format!("import socket{code}");
    let job = sandbox.start(["/usr/bin/python3", "-uS", "-c", &code]).await.unwrap();
    let port = shows(&job, " listens").await.split(' ').next().unwrap().parse().unwrap();
    (job, port)
}

async fn echoes(connection: impl AsyncRead + AsyncWrite) {
    let (mut from, mut to) = tokio::io::split(connection);
    let (sent, mut received) = (all_bytes(400_000), Vec::new());
    let sending = async {
        to.write_all(&sent).await?;
        to.shutdown().await
    };
    tokio::try_join!(sending, from.read_to_end(&mut received)).unwrap();
    assert!(sent == received, "{} bytes", received.len());
}

#[test]
fn a_connection_and_a_forwarded_listener_carry_bytes_and_ends_in_both_directions() {
    everywhere(async |place, sandbox| {
        if !place.has_namespaces() {
            return assert!(matches!(sandbox.connect(1).await, Err(SandboxError::Unsupported(_))));
        }
        assert!(matches!(sandbox.connect(1).await, Err(SandboxError::NotFound(_))));
        let (server, port) = serve(sandbox, ECHO).await;
        echoes(sandbox.connect(port).await.unwrap()).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        tokio::select! {
            ended = sandbox.forward(listener, port) => panic!("{ended:?}"),
            () = echoes(client) => {}
        }
        server.kill().await.unwrap();
    });
}

#[tokio::test]
async fn a_connection_that_is_not_read_blocks_nothing_and_fails_with_its_sandbox() {
    let place = Place::new(|_| {}).await;
    if !place.has_namespaces_or_skips() {
        return;
    }
    let sandbox = place.create("small").await;
    let flood = ECHO.replace(
        "while data := client.recv(65536): client.sendall(data)",
        "
        client.setblocking(False)
        try:
            while True: client.send(b'x' * 65536)
        except BlockingIOError: print('stalled'); input()",
    );
    let (server, port) = serve(&sandbox, &flood).await;
    let mut connection = sandbox.connect(port).await.unwrap();
    shows(&server, "stalled").await;
    assert_eq!(shell(&sandbox, "echo alive").await, "alive");
    sandbox.pause().await.unwrap();
    sandbox.terminate().await.unwrap();
    assert!(connection.read_to_end(&mut Vec::new()).await.is_err());
}
