//! Workloads of many actors. Each sums the numbers from 1 to its size, and ends with its last actor.
//!
//! All but skynet follow patterns of the Savina suite, by Shams Imam and Vivek Sarkar (AGERE 2014).
//! `erlang/local.erl` has the same workloads.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, bail, ensure};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::host::{Host, Next, Role};
use crate::process::{answer, orders};

/// Number of actors in the ring.
const RING_ACTORS: u64 = 100;
/// Number of children of each inner actor of skynet.
const FAN_OUT: u64 = 10;
/// Number of actors in `throughput`.
const WORKERS: u64 = 50;
/// Number of tasks that ask the dictionary.
const CALLERS: u64 = 20;
/// Number of entries in the dictionary.
const KEYS: u64 = 4096;

/// Answers each order `WORKLOAD SIZE` with its seconds. `idle SIZE` starts actors, and keeps them.
pub(super) fn serve<H: Host>() -> Result<()> {
    H::run(async {
        let mut orders = orders();
        let host = H::new();
        let mut idle = Vec::new();
        while let Some(order) = orders.recv().await {
            let (name, size) = order.split_once(' ').context("the order has no size")?;
            let began = Instant::now();
            match name {
                "idle" => idle.push(start_idle(&host, size.parse()?).await?),
                _ => run(&host, name, size.parse()?).await?,
            }
            answer(began.elapsed().as_secs_f64());
        }
        Ok(())
    })
}

async fn run<H: Host>(host: &H, name: &str, size: u64) -> Result<()> {
    let (total, reported) = Total::new();
    // An actor of actix drops its backlog when its last address is gone.
    let mut addresses = Vec::new();
    match name {
        "ping_pong" => ping_pong(host, size, total).await,
        "dictionary" => dictionary(host, size, total).await,
        "ring" => ring(host, size, total).await,
        "throughput" => addresses = throughput(host, size, total).await,
        "create" => create(host, size, total).await,
        "skynet" => skynet(host, size, total).await,
        _ => bail!("there is no workload {name}"),
    }
    ensure!(reported.await? == size * (size + 1) / 2, "the result of {name} is wrong");
    drop(addresses);
    Ok(())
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
            // No round waits for idle actors.
            let _ = report.send(*self.sum.get_mut());
        }
    }
}

/// Starts actors that have each answered one ask.
async fn start_idle<H: Host>(host: &H, actors: u64) -> Result<Vec<H::Address<Adder>>> {
    let (total, _) = Total::new();
    let mut adders = Vec::new();
    for number in 0..actors {
        let adder = host.start(Adder::new(1, &total)).await;
        ensure!(H::ask(&adder, number).await == number, "an answer is wrong");
        adders.push(adder);
    }
    Ok(adders)
}

async fn ping_pong<H: Host>(host: &H, asks: u64, total: Arc<Total>) {
    let adder = host.start(Adder::new(1, &total)).await;
    let mut sum = 0;
    for number in 1..=asks {
        sum += H::ask(&adder, number).await;
    }
    H::tell(&adder, sum).await;
}

async fn dictionary<H: Host>(host: &H, asks: u64, total: Arc<Total>) {
    let dictionary = host.start(Dictionary { entries: HashMap::new(), total }).await;
    let mut callers = Vec::new();
    for first in 1..=CALLERS {
        let dictionary = dictionary.clone();
        callers.push(H::spawn(async move {
            let mut replaced = 0;
            for number in (first..=asks).step_by(CALLERS as usize) {
                replaced += H::ask(&dictionary, number).await;
            }
            replaced
        }));
    }
    let mut replaced = 0;
    for caller in callers {
        replaced += caller.await.expect("no caller panics");
    }
    H::tell(&dictionary, replaced).await;
}

/// An actor that stores each number, and answers with the one that it has replaced.
struct Dictionary {
    entries: HashMap<u64, u64>,
    total: Arc<Total>,
}

impl<H: Host> Role<H> for Dictionary {
    type Message = u64;

    async fn handle(&mut self, replaced: u64, _: &H) -> Next {
        self.total.add(replaced + self.entries.values().sum::<u64>());
        Next::Stop
    }

    fn answer(&mut self, number: u64) -> u64 {
        self.entries.insert(number % KEYS, number).unwrap_or(0)
    }
}

async fn ring<H: Host>(host: &H, hops: u64, total: Arc<Total>) {
    let mut members = Vec::new();
    for _ in 0..RING_ACTORS {
        members.push(host.start(Member { next: None, sum: 0, total: total.clone() }).await);
    }
    for (index, member) in members.iter().enumerate() {
        let next = members[(index + 1) % members.len()].clone();
        H::tell(member, ToMember::Next(next)).await;
    }
    H::tell(&members[0], ToMember::Token(hops)).await;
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

async fn throughput<H: Host>(host: &H, tells: u64, total: Arc<Total>) -> Vec<H::Address<Adder>> {
    let mut adders = Vec::new();
    for _ in 0..WORKERS {
        adders.push(host.start(Adder::new(tells / WORKERS, &total)).await);
    }
    for number in 1..=tells {
        H::tell(&adders[(number % WORKERS) as usize], number).await;
    }
    adders
}

async fn create<H: Host>(host: &H, actors: u64, total: Arc<Total>) {
    for number in 1..=actors {
        let adder = host.start(Adder::new(1, &total)).await;
        H::tell(&adder, number).await;
    }
}

/// An actor that adds some numbers to the total, and stops.
struct Adder {
    left: u64,
    sum: u64,
    total: Arc<Total>,
}

impl Adder {
    fn new(numbers: u64, total: &Arc<Total>) -> Self {
        Self { left: numbers, sum: 0, total: total.clone() }
    }
}

impl<H: Host> Role<H> for Adder {
    type Message = u64;

    async fn handle(&mut self, number: u64, _: &H) -> Next {
        self.sum += number;
        self.left -= 1;
        if self.left > 0 {
            return Next::Continue;
        }
        self.total.add(self.sum);
        Next::Stop
    }
}

async fn skynet<H: Host>(host: &H, leaves: u64, total: Arc<Total>) {
    let root = host.start(Subtree::new(None, total)).await;
    H::tell(&root, ToSubtree::Grow { myself: root.clone(), first: 1, leaves }).await;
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
