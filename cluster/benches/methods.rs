//! Measures calls of methods beside the messages of an enum by hand: on one node, and between two nodes
//! of one process over TLS.
//!
//! Each round of each case has a new runtime with two workers.

use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel::cluster::{Authority, IssueOptions};
use umbel::{Actor, ActorResult, Address, Context, Message, Node, Reply};
use umbel_testkit::harness::{self, Case, Latencies, Options, Sample, Stopwatch};

fn main() {
    let options = Options::from_args("Measures methods beside a message enum by hand.", &[]);
    let mut cases = Vec::new();
    for (bench, callers, local, remote) in [
        ("tell", 1, 2_000_000, 1_000_000),
        ("ask", 1, 400_000, 20_000),
        ("ask", 64, 1_280_000, 256_000),
    ] {
        for (place, ops) in [("local", local), ("remote", remote)] {
            let params = || json!({ "callers": callers, "place": place });
            let load = Load { callers, is_told: bench == "tell", is_remote: place == "remote" };
            cases.push(Case::new(bench, "umbel", params(), ops, move |ops| {
                load.run::<AccountRef>(ops)
            }));
            cases.push(Case::new(bench, "enum", params(), ops, move |ops| {
                load.run::<Address<Order>>(ops)
            }));
        }
    }
    harness::run(&options, cases);
}

struct Account(i64);

#[umbel::actor(remote)]
impl Account {
    pub fn balance(&self) -> i64 {
        self.0
    }

    pub fn deposit(&mut self, cents: i64) {
        self.0 += cents;
    }

    pub fn withdraw(&mut self, cents: i64, overdraw: bool) -> Result<i64, String> {
        if cents > self.0 && !overdraw {
            return Err("too little is left".into());
        }
        self.0 -= cents;
        Ok(self.0)
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Order {
    Balance(Reply<i64>),
    Deposit(i64),
    Withdraw(i64, bool, Reply<Result<i64, String>>),
}

struct ByHand(Account);

impl Actor for ByHand {
    type Message = Order;

    async fn handle(&mut self, order: Order, _: &mut Context<Self>) -> ActorResult {
        match order {
            Order::Balance(reply) => reply.send(self.0.balance()),
            Order::Deposit(cents) => self.0.deposit(cents),
            Order::Withdraw(cents, overdraw, reply) => reply.send(self.0.withdraw(cents, overdraw)),
        }
        Ok(())
    }
}

/// A way to call an account.
trait Peer: Clone + Send + Sync + 'static {
    /// Starts an account on `node`, and finds it from `caller`.
    async fn start(node: &Node, caller: &Node) -> Self;

    /// Tells `count` deposits, and returns the balance.
    fn tell(self, count: u64) -> impl Future<Output = i64> + Send;

    /// Asks for `count` withdrawals, one after the other.
    fn ask(self, count: u64) -> impl Future<Output = ()> + Send;
}

impl Peer for AccountRef {
    async fn start(node: &Node, caller: &Node) -> Self {
        let account = Self::start(node.system(), Account(0)).await.expect("it starts");
        account.register(node, "account").await.expect("it is registered");
        Self::resolve(caller, "account").await.expect("it is found")
    }

    async fn tell(self, count: u64) -> i64 {
        for _ in 0..count {
            self.deposit(1).tell().await.expect("it is sent");
        }
        self.balance().await.expect("it is answered")
    }

    async fn ask(self, count: u64) {
        for _ in 0..count {
            self.withdraw(1, true).await.expect("it is paid");
        }
    }
}

impl Peer for Address<Order> {
    async fn start(node: &Node, caller: &Node) -> Self {
        let account = node.system().start(ByHand(Account(0))).await.expect("it starts");
        node.register("account", &account).await.expect("it is registered");
        caller.resolve("account").await.expect("it is found")
    }

    async fn tell(self, count: u64) -> i64 {
        for _ in 0..count {
            Self::tell(&self, Order::Deposit(1)).await.expect("it is sent");
        }
        Self::ask(&self, Order::Balance).await.expect("it is answered")
    }

    async fn ask(self, count: u64) {
        for _ in 0..count {
            let answer = Self::ask(&self, |reply| Order::Withdraw(1, true, reply)).await;
            answer.expect("it is answered").expect("it is paid");
        }
    }
}

#[derive(Clone, Copy)]
struct Load {
    callers: u64,
    is_told: bool,
    is_remote: bool,
}

impl Load {
    #[tokio::main(worker_threads = 2)]
    async fn run<P: Peer>(self, ops: u64) -> Sample {
        let authority = Authority::create("dev".parse().expect("a name")).expect("an authority");
        let node = |name: &str| {
            let credentials = authority.issue(&name.parse().expect("a name"), &IssueOptions::new());
            Node::builder().credentials(credentials.expect("a certificate")).listen("127.0.0.1:0")
        };
        let a = node("a").start().await.expect("a node starts");
        let b = node("b").join(a.address()).start().await.expect("a node starts");
        let account = P::start(&a, if self.is_remote { &b } else { &a }).await;
        let (each, watch) = (ops / self.callers, Stopwatch::start());
        let caller = || {
            let account = account.clone();
            async move {
                match self.is_told {
                    true => assert_eq!(account.tell(each).await, each as i64),
                    false => account.ask(each).await,
                }
                Latencies::new()
            }
        };
        let latencies = Latencies::of_tasks(self.callers, caller).await;
        watch.stop().sample(each * self.callers, latencies)
    }
}
