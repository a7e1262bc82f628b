//! The delay and the memory of a feed: `cargo bench -p chat --bench feeds`.
//!
//! Two nodes in this process share a file of SQLite, and are linked by TLS over loopback.
//! One holds all rooms, and the other has the readers. The targets are the time of three asks from a commit to its
//! reader, and 2,048 bytes of heap for an idle reader.

#![allow(unsafe_code, reason = "only a global allocator can count bytes")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering::Relaxed};
use std::time::Duration;

use axum::response::IntoResponse;
use futures_util::{FutureExt, Stream, StreamExt};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::Instant;
use umbel::Node;
use umbel::durable::store::{self, Stored};
use umbel::durable::{Actors, Durables, Failure, SqlStore, Store, StoreLog, Turn, Which};
use umbel::live::{Feed, Recorded, Start};
use umbel::ownership::Ownership;

const ROUNDS: usize = 5;
const STEPS: usize = 2_000;
const LINE: &str = "Good morning! Who has the kettle?";
const READERS: usize = 2_000;

#[derive(Default, Serialize, Deserialize)]
struct Room;

#[umbel::actor(durable, event = String)]
impl Room {
    pub fn say(&mut self, line: String, turn: &mut Turn<Self>) {
        turn.record(&line);
    }
}

struct Echo;

#[umbel::actor(remote)]
impl Echo {
    pub fn echo(&self, line: String) -> String {
        line
    }
}

#[derive(Clone)]
struct Cluster {
    held: Actors<Room>,
    remote: Actors<Room>,
    echo: EchoRef,
    committed: watch::Receiver<Instant>,
}

#[derive(Clone, Copy)]
enum Step {
    Event,
    /// The threads have fallen asleep during a commit, as they have before an event.
    AskAfterCommit,
    Ask,
}

impl Cluster {
    /// Also returns the parts that must stay alive.
    async fn start(folder: &Path) -> Result<(Self, impl Sized + use<>), Failure> {
        let url = format!("sqlite:{}/rooms.db", folder.display());
        let (times, committed) = watch::channel(Instant::now());
        let start = async |name: &str, seed: Option<String>| {
            let node = Node::dev(name).listen("127.0.0.1:0").join(seed).start().await?;
            let store = SqlStore::open(&url).await?;
            let log = StoreLog::new(store.clone());
            let ownership = Ownership::builder(&node).shared_log(log).start().await?;
            let durables =
                Durables::start(&ownership, Timed(Box::new(store), times.clone())).await?;
            Ok::<_, Failure>((node, durables))
        };
        let (holder, holding) = start("holder", None).await?;
        let (reader, reading) = start("reader", holder.address().map(|it| it.to_string())).await?;
        let local = EchoRef::start(holder.system(), Echo).await?;
        local.register(&holder, "echo").await?;
        let echo = EchoRef::follow(&reader, "echo");
        echo.echo(LINE.into()).await?;
        let cluster =
            Self { held: holding.run().await?, remote: reading.actors(), echo, committed };
        Ok((cluster, (holder, holding, reader, reading, local)))
    }

    async fn say(&self, room: &str) {
        self.held.get(room).say(LINE.into()).await.unwrap();
    }

    async fn measure(self, step: Step) -> Vec<Duration> {
        self.say("timed").await;
        let mut feed = self.remote.get("timed").events(Start::Latest(1));
        feed.recv().await.unwrap();
        let mut times = Vec::new();
        for _ in 0..STEPS {
            let took = match step {
                Step::Event => {
                    let arrival = async {
                        feed.recv().await.unwrap().unwrap();
                        self.committed.borrow().elapsed()
                    };
                    tokio::join!(arrival, self.say("timed")).0
                }
                Step::AskAfterCommit => {
                    self.say("unread").await;
                    self.ask().await
                }
                Step::Ask => self.ask().await,
            };
            times.push(took);
        }
        times
    }

    async fn ask(&self) -> Duration {
        let began = Instant::now();
        self.echo.echo(LINE.into()).await.unwrap();
        began.elapsed()
    }

    /// Prints the bytes on both nodes for a reader that has read its history and waits. Returns the readers.
    async fn weigh<S: Stream + Unpin>(
        &self,
        form: &str,
        rooms: usize,
        wrap: impl Fn(Feed<Recorded<String>>) -> S,
        is_line: impl Fn(S::Item) -> bool,
    ) -> Vec<S> {
        let names: Vec<_> = (0..rooms).map(|room| format!("{form} {room}/{rooms}")).collect();
        for name in &names {
            self.say(name).await;
        }
        let before = HEAP.bytes.load(Relaxed);
        let mut readers = Vec::with_capacity(READERS);
        for name in names.iter().cycle().take(READERS) {
            let mut reader = wrap(self.remote.get(name).events(Start::Latest(50)));
            while !is_line(reader.next().await.unwrap()) {}
            assert!(reader.next().now_or_never().is_none());
            readers.push(reader);
        }
        let bytes = (HEAP.bytes.load(Relaxed) - before) / READERS as isize;
        println!("idle reader, {form}, {} in a room: {bytes} bytes", READERS / rooms);
        readers
    }
}

fn main() -> Result<(), Failure> {
    let (folder, runtime) = (tempfile::tempdir()?, Runtime::new()?);
    let (cluster, _parts) = runtime.block_on(Cluster::start(folder.path()))?;
    let mut rows = [
        ("commit to reader", Step::Event, Vec::new()),
        ("ask after a commit", Step::AskAfterCommit, Vec::new()),
        ("ask in a loop", Step::Ask, Vec::new()),
    ];
    // The rows take turns, so that other load on the machine affects all of them.
    for _ in 0..ROUNDS {
        for (_, step, times) in &mut rows {
            times.extend(runtime.block_on(runtime.spawn(cluster.clone().measure(*step)))?);
        }
    }
    let mut of_event = None;
    for (name, _, mut times) in rows {
        times.sort();
        let (median, p99) = (times[times.len() / 2], times[times.len() * 99 / 100]);
        let ratio = of_event.get_or_insert(median).div_duration_f64(median);
        println!("{name}: median {median:.0?}, p99 {p99:.0?}; an event takes {ratio:.1} of these");
    }

    HEAP.is_on.store(true, Relaxed);
    runtime.block_on(async {
        // Readers that left would free their memory during a later measurement.
        let mut kept = Vec::new();
        for rooms in [1, READERS / 5] {
            let body = |feed| umbel::http::sse(feed).into_response().into_body().into_data_stream();
            kept.push((
                cluster.weigh("feed", rooms, |feed| feed, |it| it.is_ok()).await,
                cluster
                    .weigh("SSE response", rooms, body, |it| {
                        String::from_utf8_lossy(&it.unwrap()).contains(LINE)
                    })
                    .await,
            ));
        }
    });
    Ok(())
}

/// A store that notes the time at which the database confirms a commit with events.
#[derive(Debug)]
struct Timed(Box<dyn Store>, watch::Sender<Instant>);

macro_rules! pass_on {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name<'a>(&'a self, $($argument: $type),*) -> Stored<'a, $result> {
            self.0.$name($($argument),*)
        }
    )*};
}

impl Store for Timed {
    fn commit<'a>(&'a self, commit: &'a store::Commit) -> Stored<'a, store::Committed> {
        Box::pin(self.0.commit(commit).inspect(|_| {
            if !commit.events.is_empty() {
                self.1.send_replace(Instant::now());
            }
        }))
    }

    fn attach(&self, deployment: store::Deployment) -> Result<(), String> {
        self.0.attach(deployment)
    }

    fn identity(&self) -> i64 {
        self.0.identity()
    }

    umbel_testkit::calls_for_keys!(pass_on);

    pass_on! {
        claim(kind: &'a str, shards: &'a [u8], stamp: i64) -> Vec<store::Claimed>;
        read(read: &'a store::Read) -> store::Snapshot;
        events(kind: &'a str, after: &'a [u64; store::SHARDS], limit: usize) -> store::EventRows;
        key_events(read: &'a store::KeyRead) -> store::KeyEvents;
        sweep(sweep: &'a store::Sweep) -> bool;
        states(kind: &'a str, after: Option<&'a str>, limit: usize) -> Vec<(Arc<str>, store::State)>;
        mail(listing: &'a store::Listing) -> Vec<store::Waiting>;
        retry(kind: &'a str, which: Which) -> u64;
        discard(kind: &'a str, which: Which) -> u64;
        survey(now: i64) -> Vec<store::Backlog>;
    }
}

/// An allocator that counts only on demand, because a shared counter would slow the timed cases.
struct Heap {
    is_on: AtomicBool,
    bytes: AtomicIsize,
}

#[global_allocator]
static HEAP: Heap = Heap { is_on: AtomicBool::new(false), bytes: AtomicIsize::new(0) };

// SAFETY: each call goes to the system's allocator unchanged, and the counter allocates nothing.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if self.is_on.load(Relaxed) {
            self.bytes.fetch_add(layout.size().cast_signed(), Relaxed);
        }
        // SAFETY: the caller has the same duties towards both allocators.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        if self.is_on.load(Relaxed) {
            self.bytes.fetch_sub(layout.size().cast_signed(), Relaxed);
        }
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}
