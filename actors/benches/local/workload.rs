//! Workloads of many actors. Each one checks its result, and ends when its last actor has ended.
//!
//! `peers/src/workload.escript` has the same workloads in Erlang.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::json;
use tokio::sync::oneshot;

use crate::harness::{Case, Latencies, Sample, Stopwatch};
use crate::host::{Host, Next, Role};

/// Number of actors in the ring.
const RING_ACTORS: u64 = 100;
/// Number of children of each inner actor of skynet.
const FAN_OUT: u64 = 10;
/// Maximum time to wait for the last actor. Without it, a lost message would hang the benchmark.
const DEADLINE: Duration = Duration::from_secs(120);

/// A program that each library runs.
#[derive(Clone, Copy)]
pub(crate) enum Workload {
    /// A token circles through a ring, so each message finds its actor idle. An operation is a hop.
    Ring,
    /// One task starts actors, and each stops after one message. An operation is an actor.
    Create,
    /// Actors start a tree of actors, which sums the numbers of its leaves. An operation is an actor.
    Skynet,
}

impl Workload {
    pub(crate) const ALL: [Self; 3] = [Self::Ring, Self::Create, Self::Skynet];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ring => "ring",
            Self::Create => "create",
            Self::Skynet => "skynet",
        }
    }

    /// Returns the case that runs this workload on `H`.
    pub(crate) fn on<H: Host>(self, peer: &'static str) -> Case {
        let run = move |ops| match self {
            Self::Ring => H::run(ring::<H>(ops)),
            Self::Create => H::run(create::<H>(ops)),
            Self::Skynet => H::run(skynet::<H>(ops)),
        };
        self.case(peer, run).apart()
    }

    /// Returns a case whose `run` gets a number of operations that this workload can have.
    pub(crate) fn case(self, peer: &'static str, run: impl Fn(u64) -> Sample + 'static) -> Case {
        let ops = match self {
            Self::Ring => 200_000,
            Self::Create => 40_000,
            // The tree has 100,000 leaves. With a million, ractor needs several gigabytes.
            Self::Skynet => 111_111,
        };
        Case::new(self.name(), peer, json!({}), ops, move |ops| run(self.fit(ops)))
    }

    /// Rounds `ops` so that the token reaches every actor, and so that the tree is full.
    fn fit(self, ops: u64) -> u64 {
        match self {
            Self::Ring => ops.max(RING_ACTORS),
            Self::Create => ops,
            Self::Skynet => (0..=ops.ilog(FAN_OUT)).map(|level| FAN_OUT.pow(level)).sum(),
        }
    }
}

/// The result of a round. Each actor holds a reference, so the last actor that ends reports it.
struct Total {
    sum: AtomicU64,
    report: Option<oneshot::Sender<u64>>,
}

impl Total {
    fn new() -> (Arc<Self>, oneshot::Receiver<u64>) {
        let (report, reported) = oneshot::channel();
        (Arc::new(Self { sum: AtomicU64::new(0), report: Some(report) }), reported)
    }

    fn add(&self, number: u64) {
        self.sum.fetch_add(number, Ordering::Relaxed);
    }
}

impl Drop for Total {
    fn drop(&mut self) {
        if let Some(report) = self.report.take() {
            // The round no longer waits if its deadline has expired.
            let _ = report.send(*self.sum.get_mut());
        }
    }
}

/// Waits until the last actor has ended, and checks that the total is the sum of 1 to `last`.
async fn expect_sum(reported: oneshot::Receiver<u64>, last: u64) {
    let sum = tokio::time::timeout(DEADLINE, reported).await.expect("all actors end");
    assert_eq!(sum, Ok(last * (last + 1) / 2), "the result of the workload is wrong");
}

async fn ring<H: Host>(hops: u64) -> Sample {
    let host = H::new();
    let (total, reported) = Total::new();
    let mut members = Vec::new();
    for _ in 0..RING_ACTORS {
        members.push(host.start(Member { next: None, sum: 0, total: total.clone() }).await);
    }
    drop(total);
    for (index, member) in members.iter().enumerate() {
        let next = members[(index + 1) % members.len()].clone();
        H::tell(member, ToMember::Next(next)).await;
    }
    let watch = Stopwatch::start();
    H::tell(&members[0], ToMember::Token(hops)).await;
    expect_sum(reported, hops).await;
    watch.stop().sample(hops, Latencies::new())
}

/// An actor of the ring. It sums the tokens that it gets, and stops in the last lap.
struct Member<H: Host> {
    next: Option<H::Address<Self>>,
    sum: u64,
    total: Arc<Total>,
}

enum ToMember<H: Host> {
    Next(H::Address<Member<H>>),
    /// The number of hops that are left, including this one.
    Token(u64),
}

impl<H: Host> Role<H> for Member<H> {
    type Message = ToMember<H>;

    async fn handle(&mut self, message: ToMember<H>, _: &H) -> Next {
        match message {
            ToMember::Next(next) => self.next = Some(next),
            ToMember::Token(left) => {
                self.sum += left;
                if left > 1 {
                    let next = self.next.as_ref().expect("the ring is closed");
                    H::tell(next, ToMember::Token(left - 1)).await;
                }
                if left <= RING_ACTORS {
                    self.total.add(self.sum);
                    return Next::Stop;
                }
            }
        }
        Next::Continue
    }
}

async fn create<H: Host>(actors: u64) -> Sample {
    let host = H::new();
    let (total, reported) = Total::new();
    let watch = Stopwatch::start();
    for number in 1..=actors {
        let adder = host.start(Adder(total.clone())).await;
        H::tell(&adder, number).await;
    }
    drop(total);
    expect_sum(reported, actors).await;
    watch.stop().sample(actors, Latencies::new())
}

/// An actor that adds one number to the total, and stops.
struct Adder(Arc<Total>);

impl<H: Host> Role<H> for Adder {
    type Message = u64;

    async fn handle(&mut self, number: u64, _: &H) -> Next {
        self.0.add(number);
        Next::Stop
    }
}

async fn skynet<H: Host>(actors: u64) -> Sample {
    let host = H::new();
    let (total, reported) = Total::new();
    let leaves = actors - actors / FAN_OUT;
    let watch = Stopwatch::start();
    let root = host.start(Subtree::new(None, total)).await;
    H::tell(&root, ToSubtree::Grow { myself: root.clone(), first: 1, leaves }).await;
    expect_sum(reported, leaves).await;
    watch.stop().sample(actors, Latencies::new())
}

/// An actor of skynet. It sends the sum of its leaves to its parent, and stops.
struct Subtree<H: Host> {
    parent: Option<H::Address<Self>>,
    answers: u64,
    sum: u64,
    total: Arc<Total>,
}

enum ToSubtree<H: Host> {
    /// The order to sum `leaves` numbers, beginning with `first`.
    Grow { myself: H::Address<Subtree<H>>, first: u64, leaves: u64 },
    /// The answer of a child.
    Sum(u64),
}

impl<H: Host> Subtree<H> {
    fn new(parent: Option<H::Address<Self>>, total: Arc<Total>) -> Self {
        Self { parent, answers: 0, sum: 0, total }
    }
}

impl<H: Host> Role<H> for Subtree<H> {
    type Message = ToSubtree<H>;

    async fn handle(&mut self, message: ToSubtree<H>, host: &H) -> Next {
        match message {
            ToSubtree::Grow { first, leaves: 1, .. } => self.sum = first,
            ToSubtree::Grow { myself, first, leaves } => {
                let leaves = leaves / FAN_OUT;
                for first in (0..FAN_OUT).map(|index| first + index * leaves) {
                    let child = Self::new(Some(myself.clone()), self.total.clone());
                    let child = host.start(child).await;
                    H::tell(&child, ToSubtree::Grow { myself: child.clone(), first, leaves }).await;
                }
                return Next::Continue;
            }
            ToSubtree::Sum(sum) => {
                self.sum += sum;
                self.answers += 1;
                if self.answers < FAN_OUT {
                    return Next::Continue;
                }
            }
        }
        match &self.parent {
            Some(parent) => H::tell(parent, ToSubtree::Sum(self.sum)).await,
            None => self.total.add(self.sum),
        }
        Next::Stop
    }
}
