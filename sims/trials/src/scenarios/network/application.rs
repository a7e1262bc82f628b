//! The application on each node: it asks every other node and a singleton, publishes, and subscribes.

use std::error::Error;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Message, Reply};
use umbel_cluster::{ClusterSubscription, ClusterTopic, Node};
use umbel_ownership::Ownership;
use umbel_sims::Host;

use super::books::Books;
use super::{NODES, VOTERS, rooms};

/// Pause between two asks of one receiver, and between two publications.
const PAUSE: Duration = Duration::from_millis(250);

/// Deadline of an ask, above the longest round trip on a healthy path.
const DEADLINE: Duration = Duration::from_millis(300);

/// The size of every eighth ask, which does not fit into one packet.
const LARGE_BYTES: usize = 4 << 10;

/// The size of one ask of each process to one peer, which opens the bulk lane.
const BULK_BYTES: usize = 128 << 10;

/// The publications of a burst, and the size of each. Together they exceed the credit of a lane.
const BURST: (usize, usize) = (68, 64 << 10);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Ping(String, Reply<()>);

struct Echo;

impl Actor for Echo {
    type Message = Ping;

    async fn handle(&mut self, Ping(_, reply): Ping, _: &mut Context<Self>) -> ActorResult {
        reply.send(());
        Ok(())
    }
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Tick {
    from: usize,
    at: Duration,
    ballast: String,
}

struct Application {
    host: Host,
    node: Node,
    /// Notified when an ask times out although its link is up.
    timed_out: Notify,
}

pub(super) async fn start(host: Host) -> Result<Node, Box<dyn Error + Send + Sync>> {
    let node = host.node().start().await?;
    let echo = node.system().start(Echo).await?;
    node.register(format!("echo-{}", host.number()).as_str(), &echo).await?;
    // A node that sends ticks here knows the earlier subscriptions, too.
    let rooms = rooms::enter(host.clone(), node.clone())?;
    let topic = node.topic::<Tick>("ticks")?;
    let ticks = topic.subscribe()?;
    let it = Application { host, node: node.clone(), timed_out: Notify::new() };
    tokio::spawn(async move {
        let peers = (0..NODES).filter(|peer| *peer != it.host.number());
        let asks = join_all(peers.map(|peer| it.ask(peer)));
        tokio::select! {
            biased;
            () = it.node.system().stopped() => drop(echo),
            _ = async { tokio::join!(asks, rooms, it.publish(topic), it.receive(ticks), it.own()) } => {}
        }
    });
    Ok(node)
}

impl Application {
    fn note<T>(&self, change: impl FnOnce(&mut Books) -> T) -> T {
        change(&mut self.host.oracle::<Books>().lock())
    }

    async fn ask(&self, peer: usize) {
        let (own, name) = (self.host.number(), format!("echo-{peer}"));
        for round in 0..=u64::MAX {
            sleep(PAUSE).await;
            let Some(echo) = self.node.discover::<Ping>(name.as_str()).pop() else { continue };
            let bytes = match round {
                4 if peer == (own + 1) % NODES => BULK_BYTES,
                _ if round % 8 == 7 => LARGE_BYTES,
                _ => 0,
            };
            let at = self.host.now();
            match echo.address.ask_within(DEADLINE, |reply| Ping("x".repeat(bytes), reply)).await {
                Ok(()) => _ = self.note(|books| books.asked.insert((own, peer), at)),
                Err(AskError::TimedOut { .. }) if bytes < BULK_BYTES => {
                    self.timed_out.notify_waiters();
                }
                Err(_) => {}
            }
        }
    }

    /// Publishes for ever. The first node whose ask times out publishes a burst, which uses up the
    /// credit of a blocked lane. That much traffic all the time would make each run slow.
    async fn publish(&self, topic: ClusterTopic<Tick>) {
        loop {
            let has_timed_out = timeout(PAUSE, self.timed_out.notified()).await.is_ok();
            let bursts =
                has_timed_out && !self.note(|books| std::mem::replace(&mut books.has_burst, true));
            let (count, bytes) = if bursts { BURST } else { (1, 0) };
            for _ in 0..count {
                let (from, at) = (self.host.number(), self.host.now());
                if let Err(why) = topic.publish(Tick { from, at, ballast: "x".repeat(bytes) }).await
                {
                    self.host.note(why);
                }
            }
        }
    }

    async fn receive(&self, mut ticks: ClusterSubscription<Tick>) {
        while let Some(Tick { from, at, ballast }) = ticks.recv().await {
            self.note(|books| books.published.insert((from, self.host.number()), at));
            if ballast.is_empty() {
                self.note(|books| books.rooms.tick(from, self.host.number(), at));
            }
        }
    }

    /// Takes part in the ownership, and asks the singleton.
    async fn own(&self) {
        let (Self { host, node, .. }, own) = (self, self.host.number());
        let builder = || Ownership::builder(node).voters(VOTERS).storage(host.storage());
        let owned = self.persist(|| builder().start()).await;
        let singleton = self.persist(|| owned.singleton("singleton", || Echo)).await;
        let asks = async {
            loop {
                if singleton.ask(|reply| Ping(String::new(), reply)).await.is_ok() {
                    self.note(|books| books.served.insert(own, host.now()));
                }
                sleep(PAUSE).await;
            }
        };
        tokio::join!(asks, self.watch_lease(&owned));
    }

    async fn watch_lease(&self, owned: &Ownership) {
        let mut had_lease = false;
        loop {
            let has_lease = owned.has_lease();
            if std::mem::replace(&mut had_lease, has_lease) && !has_lease {
                let leader = owned.leader();
                self.host.note(format_args!("has lost its lease; its leader is {leader:?}"));
                self.note(|books| books.lost_leases.push(self.host.number()));
            }
            sleep(PAUSE / 5).await;
        }
    }

    /// Repeats a step until it succeeds.
    async fn persist<T, E: ToString, F: Future<Output = Result<T, E>>>(
        &self,
        step: impl Fn() -> F,
    ) -> T {
        loop {
            match step().await {
                Ok(value) => return value,
                Err(why) => self.host.note(why.to_string()),
            }
            sleep(PAUSE).await;
        }
    }
}
