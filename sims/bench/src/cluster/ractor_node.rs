//! Two nodes of ractor_cluster. The client finds the actor through its process group.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use ractor::rpc::CallResult;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster::{
    IncomingEncryptionMode, NetworkStream, NodeServer, NodeServerMessage, RactorClusterMessage,
    client_connect_enc,
};
use tokio::net::TcpListener;

use super::tls;
use crate::load::Load;
use crate::process::{answer, orders};

const GROUP: &str = "shop";

#[tokio::main]
pub(crate) async fn server() -> Result<()> {
    let mut orders = orders();
    let node = node("server").await?;
    let (shop, _) = Actor::spawn(None, Shop, ()).await?;
    ractor::pg::join(GROUP.to_owned(), vec![shop.get_cell()]);
    // The node's own listener does not report its port. So this one accepts the connection for it.
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let local_addr = listener.local_addr()?;
    answer(local_addr);
    let (stream, peer_addr) = listener.accept().await?;
    stream.set_nodelay(true)?;
    let stream = tls::acceptor()?.accept(stream).await?;
    let stream = Box::new(NetworkStream::TlsServer { peer_addr, local_addr, stream });
    let opened = NodeServerMessage::ConnectionOpened { stream, is_server: true };
    ensure!(node.cast(opened).is_ok(), "the node has stopped");
    orders.recv().await;
    Ok(())
}

#[tokio::main]
pub(crate) async fn client(address: &str) -> Result<()> {
    let mut orders = orders();
    let node = node("client").await?;
    let connected = client_connect_enc(&node, address, tls::connector()?, tls::HOST.try_into()?);
    if let Err(why) = connected.await {
        bail!("cannot connect to {address}: {why}");
    }
    let shop: ActorRef<Request> = loop {
        if let Some(shop) = ractor::pg::get_members(&GROUP.to_owned()).pop() {
            break shop.into();
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    };
    while let Some(order) = orders.recv().await {
        let words: Vec<_> = order.split(' ').collect();
        let ["ask", "bytes", size, callers, milliseconds] = words[..] else {
            bail!("the client has no order `{order}`");
        };
        let size: u64 = size.parse()?;
        let load = Load::new(&shop, move |shop, _| async move {
            let length =
                shop.call(|reply| Request::Store(vec![1; size as usize], reply), None).await;
            ensure!(
                matches!(length, Ok(CallResult::Success(it)) if it == size),
                "an ask has failed"
            );
            Ok(())
        });
        let duration = Duration::from_millis(milliseconds.parse()?);
        answer(load.run_for(callers.parse()?, duration).await?.per_s());
    }
    Ok(())
}

async fn node(name: &str) -> Result<ActorRef<NodeServerMessage>> {
    let encryption = Some(IncomingEncryptionMode::Tls(tls::acceptor()?));
    let server =
        NodeServer::new(0, "bench".into(), name.into(), tls::HOST.into(), encryption, None);
    Ok(Actor::spawn(None, server.with_listen_addr(Ipv4Addr::LOCALHOST.into()), ()).await?.0)
}

#[derive(RactorClusterMessage)]
enum Request {
    #[rpc]
    Store(Vec<u8>, RpcReplyPort<u64>),
}

struct Shop;

impl Actor for Shop {
    type Msg = Request;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Request>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Request>,
        request: Request,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        let Request::Store(bytes, reply) = request;
        Ok(reply.send(bytes.len() as u64)?)
    }
}
