//! The network lists, with servers of the test.

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use umbel_sandboxes::{AuditQuery, Keep, Level};

use crate::support::{Place, python};

const CLIENT: &str = r"import os, _socket as s
proxy = int(os.environ['HTTPS_PROXY'].split(':')[2])
def exchange(port, text):
    c = s.socket(); c.connect(('localhost', port)); c.sendall(text.encode()); c.shutdown(1)
    return b''.join(iter(lambda: c.recv(65536), b'')).decode()
assert exchange(echo, 'x' * 100_000) == 'x' * 100_000
assert exchange(proxy, f'CONNECT 127.0.0.1:{echo} HTTP/1.1\r\n\r\nearly') == 'HTTP/1.1 200 OK\r\n\r\nearly'
assert exchange(proxy, f'GET http://127.0.0.1:{echo}?a HTTP/1.1\r\nA: b\r\nProxy-C: d\r\n\r\n') == \
    'GET /?a HTTP/1.1\r\nA: b\r\nConnection: close\r\n\r\n'
assert ' 403 ' in exchange(proxy, f'CONNECT 127.0.0.1:{other} HTTP/1.1\r\n\r\n')
assert ' 400 ' in exchange(proxy, 'nonsense\r\n\r\n')
print('ok')";

#[tokio::test]
async fn a_sandbox_reaches_only_its_allowed_addresses_even_after_a_hibernation() {
    let (server, forbidden) = (
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
        std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let (echo, other) = (server.local_addr().unwrap(), forbidden.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let (mut socket, mut bytes) = (server.accept().await.unwrap().0, Vec::new());
            tokio::io::copy(&mut socket, &mut bytes).await.unwrap();
            socket.write_all(&bytes).await.unwrap();
        }
    });
    let client = format!("echo, other = {}, {}\n{CLIENT}", echo.port(), other.port());
    for place in Place::all().await.into_iter().filter(Place::has_namespaces) {
        place.register(
            "client",
            &format!("network = 'restricted'\nallow = ['{echo}']\nresources.memory_gb = 0.125"),
        );
        let sandbox = place.create("client").await;
        for round in 1..=2 {
            if place.level == Level::Container && round == 2 {
                sandbox.hibernate(Keep::Memory).await.unwrap();
            }
            let done = python(&sandbox, &client).await;
            assert_eq!(done.stdout, "ok\n", "{done:?}");
            assert_eq!(sandbox.view().await.unwrap().refused, [(other.to_string(), round)].into());
        }
        let records = place.sandboxes.audit(AuditQuery::default()).await.unwrap();
        assert_eq!(
            records.iter().filter(|record| record.reason == Some(other.to_string())).count(),
            1
        );
    }
    forbidden.set_nonblocking(true).unwrap();
    assert!(forbidden.accept().is_err());
}
