//! The network lists, with servers of the test.

use std::io::Write;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use umbel_isolation::sandboxes::{AuditQuery, Keep};

use crate::support::{Place, everywhere, python};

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

#[test]
fn a_sandbox_reaches_only_its_allowed_addresses_even_after_a_hibernation() {
    let [server, forbidden] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let (echo, other) = (server.local_addr().unwrap(), forbidden.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut socket in server.incoming().flatten() {
            let text = std::io::read_to_string(&socket).unwrap();
            socket.write_all(text.as_bytes()).unwrap();
        }
    });
    let client = format!("echo, other = {}, {}\n{CLIENT}", echo.port(), other.port());
    everywhere(async |place, common| {
        if !place.has_namespaces() {
            return;
        }
        place.register(
            "client",
            &format!("network = 'restricted'\nallow = ['{echo}']\nresources.memory_gb = 0.125"),
        );
        let sandbox = place.create_after(common, "client").await;
        for round in 1..=2 {
            if place.is_gvisor() && round == 2 {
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
        sandbox.terminate().await.unwrap();
    });
    forbidden.set_nonblocking(true).unwrap();
    assert!(forbidden.accept().is_err());
}

#[tokio::test]
async fn connections_over_the_limit_wait_for_their_turn() {
    let place = Place::new(|_| {}).await;
    if !place.has_namespaces_or_skips() {
        return;
    }
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = server.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            server.accept().await.unwrap().0.write_all(b"x").await.unwrap();
        }
    });
    place.register("client", &format!("network = 'restricted'\nallow = ['{address}']"));
    let client = format!(
        "import _socket as s
sockets, answers = [], b''
for _ in range(400):
    sockets.append(s.socket()); sockets[-1].connect(('127.0.0.1', {}))
    if len(sockets) > 100: answers += sockets.pop(0).recv(1)
print(len(answers))",
        address.port()
    );
    let done = python(&place.create("client").await, &client).await;
    assert_eq!(done.stdout, "300\n", "{done:?}");
}
