//! A room, its deployments, and a store and a network that can fail.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use umbel::cluster::{Connection, Listener, Transport, TransportError};
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::durable::store::{
    Backlog, Claimed, Commit, Committed, EventRows, KeyEvents, KeyRead, Listing, Read, SHARDS,
    Snapshot, State, Stored, Sweep, Waiting,
};
use umbel::durable::{
    Actors, Durables, MemoryStore, Options, Store, StoreError, StoreLog, Turn, Which,
};
use umbel::live::{Feed, FeedError, Position, Recorded};
use umbel::ownership::Ownership;
use umbel::{Node, System};
use umbel_testkit::clock::Paused;

/// A time that no passing test waits.
pub(super) const LONG: Duration = Duration::from_secs(120);

pub(super) type Lines = Feed<Recorded<Line>>;

/// A number, and padding.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Line(u32, String);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Room(u32);

#[umbel::actor(durable, event = Line)]
impl Room {
    pub fn say(&mut self, numbers: Range<u32>, turn: &mut Turn<Self>) {
        for number in numbers {
            self.0 += 1;
            turn.record(&Line(number, String::new()));
        }
    }

    /// Records the line whose number is the count.
    pub fn add_line(&mut self, turn: &mut Turn<Self>) {
        turn.record(&Line(self.0, String::new()));
        self.0 += 1;
    }

    pub fn say_much(&mut self, number: u32, bytes: usize, turn: &mut Turn<Self>) {
        turn.record(&Line(number, "ü".repeat(bytes / 2)));
    }

    pub fn record_text(&mut self, turn: &mut Turn<Self>) {
        turn.record(&"no line");
    }

    pub fn count(&self) -> u32 {
        self.0
    }

    pub fn count_from(&self, least: u32) -> Result<u32, String> {
        if self.0 < least { Err("too few".into()) } else { Ok(self.0) }
    }
}

/// Reads these lines, and returns the position of the last one.
pub(super) async fn expect(feed: &mut Lines, numbers: Range<u32>) -> Position {
    let mut position = None;
    for number in numbers {
        let line =
            timeout(LONG, feed.recv()).await.unwrap_or_else(|_| panic!("line {number} is late"));
        let line = line.unwrap().unwrap();
        assert_eq!(line.event.0, number);
        position = Some(line.position);
    }
    position.unwrap()
}

pub(super) async fn error<T: std::fmt::Debug>(mut feed: Feed<T>) -> FeedError {
    timeout(LONG, feed.recv()).await.unwrap().unwrap_err()
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Layout {
    Alone,
    /// One node holds all rooms, and another one reads.
    Nodes,
    /// The reader is a process that gets no hints.
    Unhinted,
}

pub(super) struct Site {
    pub(super) holder: Actors<Room>,
    pub(super) reader: Actors<Room>,
    /// The holder comes first, and the reader last.
    pub(super) systems: Vec<System>,
    pub(super) nodes: Vec<Node>,
    pub(super) durables: Vec<Durables>,
    network: MemoryNetwork,
    is_cut: Arc<AtomicBool>,
}

impl Site {
    /// Starts the holder with the first store, and the reader with the second one.
    pub(super) async fn start(layout: Layout, stores: [impl Store; 2], options: Options) -> Self {
        let (network, log, clock) = (MemoryNetwork::new(), MemoryStore::new(), Paused::new());
        let (mut systems, mut nodes, mut durables) = (Vec::new(), Vec::new(), Vec::new());
        let is_cut = Arc::<AtomicBool>::default();
        let count = if layout == Layout::Alone { 1 } else { 2 };
        for (name, store) in ["a", "b"].into_iter().zip(stores).take(count) {
            let system = System::builder(name).clock(clock.clone()).start();
            systems.push(system.clone());
            if layout != Layout::Nodes {
                durables.push(Durables::start(&system, store).await.unwrap());
                continue;
            }
            let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
            let node =
                Node::builder().transport(Cuttable(network.transport(identity), is_cut.clone()));
            let node = node
                .system(system)
                .listen(name)
                .join((name != "a").then_some("a"))
                .start()
                .await
                .unwrap();
            let owned = Ownership::builder(&node)
                .shared_log(StoreLog::new(log.clone()))
                .start()
                .await
                .unwrap();
            durables.push(Durables::start(&owned, store).await.unwrap());
            nodes.push(node);
        }
        let holder = durables[0].run_with(options).await.unwrap().within(LONG);
        let reader = durables[count - 1].actors().within(LONG);
        Self { holder, reader, systems, nodes, durables, network, is_cut }
    }

    pub(super) fn cut(&self) {
        self.is_cut.store(true, SeqCst);
        self.network.sever("a");
        self.network.sever("b");
    }

    pub(super) fn heal(&self) {
        self.is_cut.store(false, SeqCst);
    }
}

struct Cuttable<T>(T, Arc<AtomicBool>);

impl<T: Transport> Transport for Cuttable<T> {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(address)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        match self.1.load(SeqCst) {
            true => Box::pin(std::future::pending()),
            false => self.0.dial(address),
        }
    }
}

/// A store whose reads of keys take time, for tests with a paused clock.
#[derive(Clone, Debug, Default)]
pub(super) struct Faulty(pub(super) MemoryStore, pub(super) Arc<Faults>);

#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) key_reads: AtomicUsize,
    pub(super) polls: AtomicUsize,
    running: AtomicUsize,
    pub(super) most_at_once: AtomicUsize,
    pub(super) fails_key_reads: AtomicBool,
    pub(super) delays_commits: AtomicBool,
    /// Commits take effect, and have an unknown outcome.
    pub(super) loses_outcomes: AtomicBool,
}

macro_rules! pass_on {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name<'a>(&'a self, $($argument: $type),*) -> Stored<'a, $result> {
            self.0.$name($($argument),*)
        }
    )*};
}

impl Store for Faulty {
    fn key_events<'a>(&'a self, read: &'a KeyRead) -> Stored<'a, KeyEvents> {
        Box::pin(async move {
            self.1.key_reads.fetch_add(1, SeqCst);
            if self.1.fails_key_reads.load(SeqCst) {
                return Err(StoreError::Unavailable("down".into()));
            }
            self.1.most_at_once.fetch_max(self.1.running.fetch_add(1, SeqCst) + 1, SeqCst);
            sleep(Duration::from_millis(5)).await;
            let events = self.0.key_events(read).await;
            sleep(Duration::from_millis(5)).await;
            self.1.running.fetch_sub(1, SeqCst);
            events
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        Box::pin(async move {
            if self.1.delays_commits.load(SeqCst) {
                sleep(Duration::from_millis(5)).await;
            }
            let outcome = self.0.commit(commit).await;
            if self.1.loses_outcomes.load(SeqCst) {
                Err(StoreError::Unknown("lost".into()))
            } else {
                outcome
            }
        })
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot> {
        self.1
            .polls
            .fetch_add(usize::from(read.kind == "Room" && read.stamps.len() < SHARDS), SeqCst);
        self.0.read(read)
    }

    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        self.0.claim(kind, shards, stamp)
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        assert!(after.iter().all(|it| i64::try_from(it + limit as u64).is_ok()));
        self.0.events(kind, after, limit)
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        self.0.sweep(sweep)
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        self.0.states(kind, after, limit)
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        self.0.mail(listing)
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.0.retry(kind, which)
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.0.discard(kind, which)
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        self.0.survey(now)
    }

    fn identity(&self) -> i64 {
        self.0.identity()
    }

    umbel_testkit::calls_for_keys!(pass_on);
}
