//! Measures many topics, a wide fan-out and a burst, between two nodes in one process, over TLS on loopback.
//!
//! `cargo bench -p umbel-cluster --bench topics` runs all three. `-- rooms`, `-- fanout` or `-- burst` runs one,
//! and a number after that sets its size. Memory is only measured on Linux.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::cluster::{Authority, ClusterForwarding, IssueOptions};
use umbel::{Message, Node};

const LONG: Duration = Duration::from_secs(600);
const MOMENT: Duration = Duration::from_millis(1);

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Post(u64);

struct Reader(Arc<AtomicUsize>);

#[umbel::actor(remote)]
impl Reader {
    pub fn read(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Actors that count the posts of one topic.
struct Readers {
    all: Vec<(ReaderRef, ClusterForwarding)>,
    read: Arc<AtomicUsize>,
}

impl Readers {
    async fn start(node: &Node, count: usize) -> Self {
        let (topic, read, mut all) =
            (node.topic("posts").unwrap(), Arc::<AtomicUsize>::default(), Vec::new());
        for _ in 0..count {
            let reader = ReaderRef::start(node.system(), Reader(read.clone())).await.unwrap();
            let to = reader.clone();
            let forwarding = topic
                .forward(reader.as_ref().address().unwrap(), move |_: Post| to.read().message());
            all.push((reader, forwarding.unwrap()));
        }
        assert!(all[0].1.wait_until_known(LONG).await);
        Self { all, read }
    }

    /// Waits until each actor has read or lost so many posts. Returns the number of lost ones.
    async fn finish(&self, posts: usize) -> usize {
        loop {
            let lost = self.all.iter().map(|(_, it)| (it.lost() + it.missed()) as usize).sum();
            if self.read.load(Ordering::Relaxed) + lost >= posts * self.all.len() {
                return lost;
            }
            sleep(10 * MOMENT).await;
        }
    }
}

async fn start(authority: &Authority, name: &str, seed: Option<&Node>) -> Node {
    let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
    let builder = Node::builder().credentials(credentials).listen("127.0.0.1:0");
    let node = builder.join(seed.and_then(Node::address)).start().await.unwrap();
    if let Some(seed) = seed {
        assert!(node.wait_for_peers(1, LONG).await && seed.wait_for_peers(1, LONG).await);
    }
    node
}

async fn post(node: &Node, count: usize) {
    let topic = node.topic("posts").unwrap();
    for number in 0..count {
        topic.publish(Post(number as u64)).await.unwrap();
    }
}

/// Returns the resident memory of this process in bytes, or 0.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0_usize) << 10
}

/// Prints the time and the new memory of a step, and the longest time that the node's coordinator took to answer.
async fn measure<T>(what: &str, node: &Node, count: usize, step: impl Future<Output = T>) -> T {
    let (node, longest) = (node.clone(), Arc::<AtomicUsize>::default());
    let probe = tokio::spawn({
        let longest = longest.clone();
        async move {
            loop {
                let begun = Instant::now();
                let _ = node.peers().await;
                longest.fetch_max(begun.elapsed().as_millis() as usize, Ordering::Relaxed);
                sleep(10 * MOMENT).await;
            }
        }
    });
    let (begun, before) = (Instant::now(), resident());
    let output = step.await;
    let (took, bytes) = (begun.elapsed(), resident().saturating_sub(before) / count);
    println!(
        "{what}: {took:.2?}, {bytes} more bytes a topic; the coordinator answers within {longest:?} ms"
    );
    probe.abort();
    output
}

async fn rooms(authority: &Authority, a: &Node, count: usize) {
    println!("{count} topics with one subscriber each");
    let names = || (0..count).map(|room| format!("room/{room}"));
    let local = names().map(|name| a.system().topic::<Post>(&name).unwrap().subscribe());
    let local: Vec<_> = measure("subscribe in a system", a, count, async { local.collect() }).await;
    let subscribe = || names().map(|name| a.topic::<Post>(&name).unwrap().subscribe().unwrap());
    let mut rooms: Vec<_> =
        measure("subscribe on a node", a, count, async { subscribe().collect() }).await;
    let b = start(authority, "b", Some(a)).await;
    assert!(measure("copy to a new peer", &b, count, rooms[0].wait_until_known(LONG)).await);
    let publishing = async {
        for name in names() {
            assert_eq!(b.topic(&name).unwrap().publish(Post(0)).await.unwrap().nodes, 1);
        }
        for room in &mut rooms {
            room.recv().await.unwrap();
        }
    };
    measure("one post to each", &b, count, publishing).await;
    measure("unsubscribe in a system", a, count, async { drop(local) }).await;
    let renewing = async {
        rooms.clear();
        rooms.extend(subscribe());
        assert!(rooms[0].wait_until_known(LONG).await);
    };
    measure("unsubscribe and subscribe beside a peer", a, count, renewing).await;
    measure("lose the subscribing node", &b, count, a.system().shutdown(LONG)).await;
    b.leave(LONG).await;
}

async fn fanout(authority: &Authority, a: &Node, count: usize) {
    let b = start(authority, "b", Some(a)).await;
    let other = ReaderRef::start(b.system(), Reader(Arc::default())).await.unwrap();
    other.register(&b, "other").await.unwrap();
    let other = ReaderRef::resolve(a, "other").await.unwrap();
    let (readers, mut total) = (Readers::start(&b, count).await, 0);
    for posts in [100, 100, 100, 100, 100, 1000, 4000] {
        let begun = Instant::now();
        post(a, posts).await;
        let asked = Instant::now();
        other.read().await.unwrap();
        let waited = asked.elapsed();
        total += posts;
        let lost = readers.finish(total).await;
        let rate = (posts * count) as f64 / begun.elapsed().as_secs_f64();
        println!(
            "an ask behind {posts} posts to {count} actors: {waited:.1?}; {rate:.0} deliveries a second, {lost} lost"
        );
    }
    b.leave(LONG).await;
}

async fn burst(authority: &Authority, a: &Node, count: usize) {
    let b = start(authority, "b", Some(a)).await;
    for (place, node) in [("local", a), ("remote", &b)] {
        let (readers, begun) = (Readers::start(node, 1).await, Instant::now());
        let mut subscription = node.topic::<Post>("posts").unwrap().subscribe().unwrap();
        let task = tokio::spawn(async move {
            while subscription.recv().await.is_some_and(|Post(number)| number + 1 < count as u64) {}
            subscription.lost()
        });
        post(a, count).await;
        let (actor, task) = (readers.finish(count).await, task.await.unwrap());
        println!(
            "{count} {place} posts: {:.2?}; an actor loses {actor}, a task {task}",
            begun.elapsed()
        );
    }
    b.leave(LONG).await;
}

#[tokio::main]
async fn main() {
    let mut arguments = std::env::args().skip(1).filter(|it| !it.starts_with("--"));
    let chosen = arguments.next();
    let size = arguments.next().map(|it| it.parse().expect("the size is a number"));
    let authority = Authority::create("bench".parse().unwrap()).unwrap();
    for name in ["burst", "fanout", "rooms"] {
        if chosen.as_ref().is_none_or(|it| it == name) {
            let a = start(&authority, "a", None).await;
            match name {
                "burst" => burst(&authority, &a, size.unwrap_or(200_000)).await,
                "fanout" => fanout(&authority, &a, size.unwrap_or(10_000)).await,
                _ => rooms(&authority, &a, size.unwrap_or(1_000_000)).await,
            }
            a.leave(LONG).await;
        }
    }
}
