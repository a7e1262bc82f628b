//! An actor with streams on each host that can have them, on nodes in memory or with TLS.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use umbel::Node;
use umbel::Reply;
use umbel::cluster::{Authority, Identity, IssueOptions, MemoryNetwork, NodeConfig};
use umbel::live::{Feed, FeedError, FeedSender, Stream, StreamExt, stream};
use umbel::ownership::{EntityOptions, Ownership};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const MINUTE: Duration = Duration::from_secs(60);
pub(super) const MESSAGE_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Log {
    readers: Vec<mpsc::Sender<u32>>,
    senders: Vec<FeedSender<u32>>,
    made: tokio::sync::watch::Sender<usize>,
    guards: Vec<oneshot::Sender<()>>,
}

#[umbel::actor(entity(key = u8))]
impl Log {
    pub fn lines(&mut self) -> impl Stream<Item = u32> {
        let (sender, mut lines) = mpsc::channel(1000);
        self.readers.push(sender);
        stream::poll_fn(move |cx| lines.poll_recv(cx))
    }

    pub fn channel(&mut self) -> Feed<u32> {
        let (sender, feed) = Feed::channel(1);
        sender.try_send(1).unwrap();
        self.senders.push(sender);
        feed
    }

    pub fn finish_last(&mut self) {
        self.senders.pop().unwrap().finish();
    }

    pub fn empty_feeds(&self, count: usize) -> Vec<Feed<u32>> {
        (0..count).map(|_| Feed::new(stream::empty())).collect()
    }

    pub async fn late(&mut self, delay: Duration) -> Result<impl Stream<Item = u32>, String> {
        if delay.is_zero() {
            return Err("no delay".into());
        }
        tokio::time::sleep(delay).await;
        Ok(self.lines())
    }

    /// Returns texts of these lengths, and panics at a length of 0.
    pub fn texts(&self, lengths: Vec<usize>) -> anyhow::Result<impl Stream<Item = String>> {
        Ok(stream::iter(lengths).inspect(|it| assert_ne!(*it, 0)).map(|it| "x".repeat(it)))
    }

    pub fn endless(&mut self, bytes: usize) -> impl Stream<Item = String> {
        let (guard, held) = oneshot::channel();
        self.guards.push(guard);
        let made = self.made.clone();
        stream::repeat_with(move || {
            let _held = &held;
            made.send_modify(|it| *it += 1);
            "x".repeat(bytes)
        })
    }

    /// Returns an answer and items that need names, beside a handle.
    pub fn values(&self, log: LogRef) -> (Feed<(serde_json::Value, LogRef)>, serde_json::Value) {
        (Feed::new(stream::iter([(7.into(), log)])), 8.into())
    }

    pub async fn pass_on(&self, from: LogRef) -> Feed<u32> {
        from.lines().await.unwrap()
    }

    pub async fn forward(&self, to: LogRef, reply: Reply<Feed<u32>>) {
        to.lines().forward(reply).await.unwrap();
    }

    pub async fn sum(&self, numbers: Feed<u32>) -> u32 {
        read(numbers).await.0.iter().sum()
    }

    pub fn write(&self, lines: u32) {
        for reader in &self.readers {
            for line in 0..lines {
                reader.try_send(line).unwrap();
            }
        }
    }

    pub fn close(&mut self) {
        self.readers.clear();
    }

    pub fn crash(&mut self) {
        let _readers = std::mem::take(&mut self.readers);
        panic!("on purpose");
    }

    pub fn made(&self) -> usize {
        *self.made.borrow()
    }

    /// Waits until all streams are dropped, and returns their number.
    pub async fn freed(&mut self) -> usize {
        for reader in &self.readers {
            reader.closed().await;
        }
        for guard in &mut self.guards {
            guard.closed().await;
        }
        self.readers.len() + self.guards.len()
    }

    fn stopped(&mut self) {
        self.readers.clear();
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Host {
    Actor,
    Singleton,
    Entity,
}

pub(super) struct Site {
    /// The handle on the caller's node.
    pub(super) log: LogRef,
    /// The handle on the holder's node.
    pub(super) local: LogRef,
    pub(super) holder: Node,
    pub(super) other: Node,
    pub(super) network: Network,
    _owners: Option<(Ownership, Ownership)>,
}

pub(super) enum Network {
    Memory(MemoryNetwork),
    Tls(Box<Authority>),
}

impl Network {
    pub(super) fn memory() -> Self {
        Self::Memory(MemoryNetwork::new())
    }

    pub(super) async fn node(&self, name: &str, join: Option<&Node>) -> Node {
        let mut config =
            NodeConfig { message_bytes_max: MESSAGE_BYTES_MAX, ..NodeConfig::default() };
        let node = match self {
            Self::Memory(network) => {
                let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
                Node::builder().transport(network.transport(identity)).listen(name)
            }
            Self::Tls(authority) => {
                config.handshake_deadline = 60 * MINUTE;
                config.peers.silence_max = 60 * MINUTE;
                let credentials =
                    authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
                Node::builder().credentials(credentials).listen("127.0.0.1:0")
            }
        };
        let node = node.config(config).join(join.and_then(Node::address)).start().await.unwrap();
        assert!(node.wait_for_peers(usize::from(join.is_some()), MINUTE).await);
        node
    }
}

impl Site {
    pub(super) async fn start(host: Host, network: Network) -> Self {
        let other = network.node("other", None).await;
        let holder = network.node("holder", Some(&other)).await;
        let owners = match host {
            Host::Actor => None,
            _ => {
                Some(tokio::try_join!(Ownership::start(&other), Ownership::start(&holder)).unwrap())
            }
        };
        let [log, local] = match &owners {
            None => {
                let local = registered(&holder, "log").await;
                [LogRef::follow(&other, "log"), local]
            }
            Some((here, there)) if host == Host::Singleton => {
                let local = LogRef::of(there.singleton("log", Log::default).await.unwrap());
                local.made().within(MINUTE).await.unwrap();
                [LogRef::of(here.singleton("log", Log::default).await.unwrap()), local]
            }
            Some((here, there)) => {
                let options = || EntityOptions::new().shards(1).passivate_after(MINUTE);
                let local =
                    LogRef::entity(&there.entities_with::<Log>("log", options()).await.unwrap(), 1);
                local.made().within(MINUTE).await.unwrap();
                [
                    LogRef::entity(&here.entities_with::<Log>("log", options()).await.unwrap(), 1),
                    local,
                ]
            }
        }
        .map(|it| it.as_ref().with_deadline(MINUTE));
        log.made().await.unwrap();
        Self { log, local, holder, other, network, _owners: owners }
    }
}

pub(super) async fn registered(node: &Node, name: &str) -> LogRef {
    let log = LogRef::start(node.system(), Log::default()).await.unwrap();
    log.register(node, name).await.unwrap();
    log
}

/// Runs a check on each host, from both nodes, with a paused clock.
pub(super) fn in_memory(check: impl AsyncFn(&Site)) {
    for host in [Host::Actor, Host::Singleton, Host::Entity] {
        for is_local in [true, false] {
            println!("{host:?}, local: {is_local}");
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().start_paused(true).build().unwrap().block_on(async {
                let mut site = Site::start(host, Network::memory()).await;
                if is_local {
                    site.log = site.local.clone();
                }
                timeout(20 * MINUTE, check(&site)).await.unwrap();
            });
        }
    }
}

/// Runs a check in memory, and then over TLS on the host that has no lease to lose in real time.
pub(super) fn everywhere(check: impl AsyncFn(&Site)) {
    in_memory(&check);
    println!("TLS");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let authority = Authority::create("dev".parse().unwrap()).unwrap();
        let site = Site::start(Host::Actor, Network::Tls(Box::new(authority))).await;
        timeout(2 * MINUTE, check(&site)).await.unwrap();
    });
}

/// Returns all items of a feed, and the kind of its end.
pub(super) async fn read<T>(mut feed: Feed<T>) -> (Vec<T>, &'static str) {
    let mut items = Vec::new();
    loop {
        match timeout(MINUTE, feed.recv()).await.unwrap() {
            Ok(Some(item)) => items.push(item),
            Ok(None) => return (items, "complete"),
            Err(FeedError::Interrupted(_)) => return (items, "interrupted"),
            Err(_) => return (items, "failed"),
        }
    }
}
