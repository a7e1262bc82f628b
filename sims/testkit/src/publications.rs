//! Publications from many agents to a listener on another node, through relays that record the link.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};
use umbel_actors::Overflow;
use umbel_actors::storage::DirStorage;
use umbel_agents::{Action, Agent, AgentError, Agents, FileSessions, Rules, Script};
use umbel_bridges::agents::ClusterAgents;
use umbel_cluster::{Authority, IssueOptions, Node};
use umbel_ownership::Ownership;
use umbel_services::ServiceManager;

use crate::agents::bench::Done;

type Capture = Arc<Mutex<Vec<u8>>>;

const TEXT: &str = "the price of green tea has risen to 1,250 cents for a hundred grams";
const WITHIN: Duration = Duration::from_secs(120);

/// Number of messages from each agent: the burst that the default rate allows.
const EACH: usize = 200;

/// Publishes from this number of agents, checks the capture, and prints the rate.
pub async fn run(senders: usize) -> Done {
    let (authority, capture) = (Authority::create("bench".parse()?)?, Capture::default());
    let (a, address) = node(&authority, ("a", None), &capture).await?;
    let (b, _) = node(&authority, ("b", Some(address)), &capture).await?;
    assert!(b.wait_for_peers(1, WITHIN).await);
    let ((here, _folder), (there, _other)) = tokio::try_join!(agents(&a), agents(&b))?;
    let mut listener = there.get("trader", "reader")?.listen("prices", Overflow::Wait).await?;
    let publishers =
        (0..senders).map(|key| here.get("trader", &key.to_string())?.publisher("prices"));
    let mut publishers = publishers.collect::<Result<Vec<_>, _>>()?;
    let (count, before, since) = (senders * EACH, capture.lock().len(), Instant::now());
    let sending = tokio::spawn(async move {
        for at in 0..count {
            publishers[at % senders].publish(TEXT).await?;
        }
        Ok::<_, AgentError>(())
    });
    let reading = tokio::spawn(async move {
        for _ in 0..count {
            assert_eq!(listener.next().await.expect("the listener keeps up").text, TEXT);
        }
    });
    timeout(WITHIN, sending).await???;
    timeout(WITHIN, reading).await??;
    let (rate, captured) =
        (count as f64 / since.elapsed().as_secs_f64(), capture.lock().split_off(before));
    let (bytes, text) = (captured.len(), String::from_utf8_lossy(&captured));
    assert!(bytes > count * TEXT.len() && !text.contains("green tea") && !text.contains("trader/"));
    println!(
        "{count} messages from {senders} agents over TLS: {rate:.0}/s; no plain text in {bytes} captured bytes"
    );
    tokio::join!(a.system().shutdown(Duration::ZERO), b.system().shutdown(Duration::ZERO));
    Ok(())
}

async fn agents(node: &Node) -> Done<(ClusterAgents, TempDir)> {
    let folder = TempDir::new()?;
    let storage = Arc::new(DirStorage::open(folder.path()).await?);
    let ownership = Ownership::builder(node).voters(["a"]).storage(storage.clone()).start().await?;
    let actions = [Action::Publish, Action::Subscribe, Action::Receive];
    let builder = Agents::builder(node.system(), &ServiceManager::new(node.system()))
        // No turn runs, so the nodes need not share their sessions.
        .sessions(FileSessions::new(storage.clone()).await?)
        .storage(storage)
        .model(Script::new())
        .policy(actions.into_iter().fold(Rules::new(), |rules, it| rules.allow_named(it, "*")))
        .agent(Agent::new("trader").publishes("prices"));
    Ok((ClusterAgents::start(node, &ownership, builder).await?, folder))
}

/// Starts a node that others reach only through a relay, and returns the relay's address.
async fn node(
    authority: &Authority,
    (name, seed): (&str, Option<String>),
    capture: &Capture,
) -> Done<(Node, String)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let node = Node::builder().credentials(authority.issue(&name.parse()?, &IssueOptions::new())?);
    // A socket that does not listen reserves a port, and the node can still bind it.
    let reserved = TcpSocket::new_v4()?;
    reserved.set_reuseaddr(true)?;
    reserved.bind("127.0.0.1:0".parse()?)?;
    let hidden = reserved.local_addr()?.to_string();
    let node = node.listen(&hidden).advertise(&address).join(seed).start().await?;
    tokio::spawn(relay(listener, hidden, capture.clone()));
    Ok((node, address))
}

async fn relay(listener: TcpListener, to: String, capture: Capture) -> std::io::Result<()> {
    loop {
        let (near, far) = (listener.accept().await?.0, TcpStream::connect(&to).await?);
        near.set_nodelay(true).and(far.set_nodelay(true))?;
        let (near, far) = (near.into_split(), far.into_split());
        tokio::spawn(copy(near.0, far.1, capture.clone()));
        tokio::spawn(copy(far.0, near.1, capture.clone()));
    }
}

async fn copy(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    capture: Capture,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    while let count @ 1.. = from.read(&mut buffer).await? {
        capture.lock().extend_from_slice(&buffer[..count]);
        to.write_all(&buffer[..count]).await?;
    }
    Ok(())
}
