//! One suite for real sockets and for those of a world.

use std::io::ErrorKind::{AddrInUse, BrokenPipe, ConnectionRefused, ConnectionReset};
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::routing::post;
use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use umbel::durable::Failure;

use crate::programs::{both, http_client};

async fn pair() -> Result<(TcpStream, TcpStream), Failure> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    Ok((TcpStream::connect(listener.local_addr()?).await?, listener.accept().await?.0))
}

async fn rest(stream: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.map(|_| bytes)
}

#[test]
fn both_ends_agree_on_their_addresses_and_keep_their_options() {
    both(|| async {
        let (client, server) = pair().await?;
        assert_eq!(client.local_addr()?, server.peer_addr()?);
        assert_eq!(client.peer_addr()?, server.local_addr()?);
        client.set_nodelay(true)?;
        assert_eq!((client.nodelay()?, server.nodelay()?), (true, false));
        Ok(())
    });
}

#[test]
fn a_port_has_one_listener_and_without_one_it_refuses() {
    both(|| async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        assert_eq!(TcpListener::bind(listener.local_addr()?).await.unwrap_err().kind(), AddrInUse);
        let client = TcpStream::connect(listener.local_addr()?).await?;
        assert_eq!(
            TcpStream::connect(client.local_addr()?).await.unwrap_err().kind(),
            ConnectionRefused
        );
        Ok(())
    });
}

#[test]
fn a_megabyte_returns_in_order_over_a_half_closed_connection() {
    both(|| async {
        let (mut client, mut server) = pair().await?;
        let sent: Vec<_> = (0..1 << 20).map(|it: u32| (it % 251) as u8).collect();
        tokio::spawn(async move {
            let bytes = rest(&mut server).await?;
            server.write_all(&bytes).await
        });
        client.write_all(&sent).await?;
        client.shutdown().await?;
        assert!(rest(&mut client).await? == sent);
        Ok(())
    });
}

#[test]
fn a_writer_waits_for_its_reader_and_fails_when_that_closes() {
    both(|| async {
        let (mut client, server) = pair().await?;
        let mut endless = tokio::io::repeat(7).take(1 << 28);
        let mut writing = std::pin::pin!(tokio::io::copy(&mut endless, &mut client));
        assert!(tokio::time::timeout(Duration::from_millis(300), &mut writing).await.is_err());
        drop(server);
        assert!(matches!(writing.await.unwrap_err().kind(), BrokenPipe | ConnectionReset));
        Ok(())
    });
}

#[test]
fn a_connection_ends_with_its_last_descriptor() {
    both(|| async {
        let (client, mut server) = pair().await?;
        let mut copy = TcpStream::from_std(client.into_std()?.try_clone()?)?;
        copy.write_all(b"last words").await?;
        drop(copy);
        assert_eq!(rest(&mut server).await?, b"last words");
        Ok(())
    });
}

#[test]
fn axum_serves_many_requests_of_reqwest_at_once_and_a_blocking_one() {
    both(|| async {
        let listener = TcpListener::bind("localhost:0").await?;
        let url = format!("http://localhost:{}/", listener.local_addr()?.port());
        let echo = |from: ConnectInfo<SocketAddr>, body: String| async move {
            format!("{body} {}", from.ip().is_loopback())
        };
        let router = Router::new().route("/", post(echo));
        tokio::spawn(
            axum::serve(listener, router.into_make_service_with_connect_info::<SocketAddr>())
                .into_future(),
        );
        let client = http_client();
        let requests = (0..100).map(|it| client.post(&url).body(it.to_string()).send());
        for (number, answer) in
            futures_util::future::try_join_all(requests).await?.into_iter().enumerate()
        {
            assert_eq!(answer.text().await?, format!("{number} true"));
        }
        let client = reqwest::blocking::Client::builder().no_proxy().tls_certs_only([]);
        let blocking =
            tokio::task::spawn_blocking(|| client.build()?.post(url).body("last").send()?.text());
        assert_eq!(blocking.await??, "last true");
        Ok(())
    });
}

#[test]
fn a_websocket_echoes_and_closes() {
    both(|| async {
        let (client, server) = pair().await?;
        tokio::spawn(async {
            let (sink, stream) = tokio_tungstenite::accept_async(server).await?.split();
            stream
                .filter(|it| std::future::ready(it.as_ref().is_ok_and(|it| it.is_text())))
                .forward(sink)
                .await
        });
        let (mut socket, _) = tokio_tungstenite::client_async("ws://localhost/", client).await?;
        for text in ["hello".to_owned(), "long".repeat(50_000)] {
            socket.send(text.clone().into()).await?;
            assert!(socket.next().await.unwrap()? == text.into());
        }
        socket.close(None).await?;
        assert!(socket.next().await.unwrap()?.is_close());
        Ok(())
    });
}
