//! The ports inside a sandbox that lead to the network guard. They decide nothing themselves.

use std::io;
use std::net::{self, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::spawn_local;

use super::descriptor::Descriptor;
use crate::sandboxes::link::{Item, Link, Request, STREAMS_MAX};
use crate::sandboxes::network::{Forward, Target};

const HEAD_BYTES_MAX: u64 = 64 << 10;

/// The listeners, each with its target. The HTTP proxy has none.
#[derive(Default)]
pub(super) struct Ports {
    listeners: Vec<(net::TcpListener, Option<String>)>,
}

impl Ports {
    /// Opens a port for each allowed address, and the HTTP proxy. Returns the proxy's address.
    pub(super) fn open(&mut self, forwards: Vec<Forward>) -> io::Result<SocketAddr> {
        for Forward { inside, target, .. } in forwards {
            self.listeners.push((net::TcpListener::bind(inside)?, Some(target)));
        }
        let listener = net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr();
        self.listeners.push((listener, None));
        address
    }

    /// Accepts connections until the runtime ends.
    pub(super) fn accept(&self, link: &Arc<Link>) -> io::Result<()> {
        let permits = Arc::new(Semaphore::new(STREAMS_MAX));
        for (listener, target) in &self.listeners {
            listener.set_nonblocking(true)?;
            let listener = TcpListener::from_std(listener.try_clone()?)?;
            spawn_local(accept(listener, link.clone(), permits.clone(), target.clone()));
        }
        Ok(())
    }
}

async fn accept(
    listener: TcpListener,
    link: Arc<Link>,
    permits: Arc<Semaphore>,
    target: Option<String>,
) {
    loop {
        let accepted = listener.accept().await.and_then(|(socket, _)| {
            socket.set_nodelay(true)?;
            Descriptor::new(socket.into_std()?.into())
        });
        let Ok(socket) = accepted else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let (permit, link, target) =
            (permits.clone().acquire_owned().await, link.clone(), target.clone());
        spawn_local(async move {
            let _permit = permit;
            let Some(target) = target else { return drop(proxy(socket, &link).await) };
            let stream = link.open(Request::Connect(target));
            if let Some(Item::Done) = stream.receive().await {
                stream.relay(socket).await;
            }
        });
    }
}

async fn proxy(socket: Descriptor, link: &Arc<Link>) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(socket).take(HEAD_BYTES_MAX), String::new());
    while reader.read_line(&mut head).await? > "\r\n".len() {}
    let mut socket = reader.into_inner();
    let answer =
        |status| format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    let Some((target, head)) = route(&head) else {
        return socket.write_all(answer("400 Bad Request").as_bytes()).await;
    };
    let stream = link.open(Request::Connect(target.to_string()));
    match (stream.receive().await, head) {
        (Some(Item::Done), Some(head)) => stream.write(Item::Data, head.as_bytes()).await?,
        (Some(Item::Done), None) => socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?,
        (Some(Item::Refused), _) => {
            return socket
                .write_all(answer("403 Refused by the sandbox's network lists").as_bytes())
                .await;
        }
        _ => return socket.write_all(answer("502 Bad Gateway").as_bytes()).await,
    }
    stream.write(Item::Data, socket.buffer()).await?;
    stream.relay(socket.into_inner()).await;
    Ok(())
}

/// Returns the target of a request, and the head to send there unless the request is for a tunnel.
fn route(head: &str) -> Option<(Target, Option<String>)> {
    let mut lines = head.lines().take_while(|line| !line.is_empty());
    let [method, url, version] = lines.next()?.split(' ').collect::<Vec<_>>().try_into().ok()?;
    if method == "CONNECT" {
        return Some((Target::parse(url)?, None));
    }
    let url = url.strip_prefix("http://")?;
    let (host, path) = url.split_at(url.find(['/', '?']).unwrap_or(url.len()));
    let target = Target::parse(host).or_else(|| Target::parse(&format!("{host}:80")))?;
    let is_kept = |line: &&str| {
        !["connection:", "proxy-"].iter().any(|name| line.to_ascii_lowercase().starts_with(name))
    };
    let headers: String = lines.filter(is_kept).flat_map(|line| [line, "\r\n"]).collect();
    let path = path.strip_prefix('/').unwrap_or(path);
    // The client's next request may be for another host, so it needs a new connection.
    Some((
        target,
        Some(format!("{method} /{path} {version}\r\n{headers}Connection: close\r\n\r\n")),
    ))
}
