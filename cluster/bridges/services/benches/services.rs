//! Benchmarks calls of a service on another node, over mutual TLS on loopback, and compares them
//! with a plain ask over the same links.
//!
//! Both nodes run in this process. Each round of each case creates a new tokio runtime with two
//! workers. The plain ask goes to an actor that answers immediately. Its request is a number in a
//! few bytes, while the request of a service is JSON with an id, the name of its method and
//! headers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message, Reply};
use umbel_cluster::{Authority, IssueOptions, Node};
use umbel_cluster_services::ClusterDirectory;
use umbel_services::{
    Chain, Context, Failure, Handle, Logging, Metering, Method, Methods, Placement, Service,
    ServiceHandle, ServiceHost, ServiceManager, ServiceOptions,
};
use umbel_testkit::harness::{self, Case, Latencies, Options, Sample, Stopwatch};

/// Every `TIMED`th call is timed. Reading the clock for each call would blur the differences.
const TIMED: u64 = 4;

fn main() {
    let options = Options::from_args(
        "Measures calls of a service on another node over mutual TLS, with three middlewares and \
         without, and compares them with a plain ask.",
        &[],
    );
    let mut cases = Vec::new();
    for callers in [1, 64] {
        let params = || json!({ "callers": callers });
        let ops = if callers == 1 { 8_000 } else { 64_000 };
        cases.extend([
            Case::new("remote_call", "umbel", params(), ops, move |ops| {
                call::<Plain>(callers, ops)
            })
            .variant(json!({ "middlewares": 0 })),
            Case::new("remote_call", "ask", params(), ops, move |ops| call::<Asked>(callers, ops)),
            Case::new("remote_call", "umbel", params(), ops, move |ops| {
                call::<Layered>(callers, ops)
            })
            .variant(json!({ "middlewares": 3 })),
        ]);
    }
    harness::run(&options, cases);
}

/// A client of something on another node that answers a number with the next one.
trait Peer: Clone + Send + Sync + 'static {
    fn start(there: &Node, here: &Node) -> impl Future<Output = Self> + Send;
    fn next(&self, number: u64) -> impl Future<Output = u64> + Send;
}

/// Starts two linked nodes.
async fn nodes() -> (Node, Node) {
    let authority = Authority::create("bench".parse().expect("the name is valid"))
        .expect("the authority is created");
    let node = |name: &str, join: Option<String>| {
        let name = name.parse().expect("the name is valid");
        let credentials =
            authority.issue(&name, &IssueOptions::new()).expect("the certificate is issued");
        Node::builder().credentials(credentials).listen("127.0.0.1:0").join(join).start()
    };
    let there = node("there", None).await.expect("the node starts");
    let here = node("here", there.address()).await.expect("the node starts");
    assert!(here.wait_for_peers(1, Duration::from_secs(30)).await, "the nodes are linked");
    (there, here)
}

/// Measures calls from a number of concurrent callers.
fn call<P: Peer>(callers: u64, ops: u64) -> Sample {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.expect("the runtime starts");
    let work = async move {
        let (there, here) = nodes().await;
        let peer = P::start(&there, &here).await;
        assert_eq!(peer.next(1).await, 2);
        let share = ops / callers;
        let watch = Stopwatch::start();
        let latencies = Latencies::of_tasks(callers, || {
            let peer = peer.clone();
            async move {
                let mut latencies = Latencies::new();
                for number in 0..share {
                    let asked = number.is_multiple_of(TIMED).then(Instant::now);
                    assert_eq!(peer.next(number).await, number + 1);
                    if let Some(asked) = asked {
                        latencies.record(asked.elapsed());
                    }
                }
                latencies
            }
        });
        let latencies = latencies.await;
        let reading = watch.stop();
        here.leave(Duration::from_secs(1)).await;
        there.leave(Duration::from_secs(1)).await;
        reading.sample(share * callers, latencies)
    };
    runtime.block_on(async { tokio::spawn(work).await.expect("the benchmark does not panic") })
}

#[derive(Clone, Serialize, Deserialize)]
struct Next(u64);

impl Method for Next {
    const NAME: &'static str = "next";
    const IDEMPOTENT: bool = true;
    type Answer = u64;
}

struct Counter;

impl Service for Counter {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Next>()
    }
}

impl Handle<Next> for Counter {
    async fn handle(&self, Next(number): Next, _: &Context) -> Result<u64, Failure> {
        Ok(number + 1)
    }
}

async fn service(there: &Node, here: &Node, middleware: Chain) -> ServiceHandle {
    let services = |node: &Node, options: ServiceOptions| {
        let directory = ClusterDirectory::new(node);
        let builder = ServiceManager::builder(node.system()).directory(directory);
        builder.default_options(options).build()
    };
    let hosts = services(there, ServiceOptions::default());
    hosts.start(ServiceHost::new("counter", || Counter)).await.expect("the service starts");
    let placement = Placement::Remote;
    let options = ServiceOptions { middleware, placement, retries: 0, ..ServiceOptions::default() };
    services(here, options).service("counter")
}

/// A service without middleware.
#[derive(Clone)]
struct Plain(ServiceHandle);

impl Peer for Plain {
    async fn start(there: &Node, here: &Node) -> Self {
        Self(service(there, here, Chain::new()).await)
    }

    async fn next(&self, number: u64) -> u64 {
        self.0.call(Next(number)).await.expect("the peer answers")
    }
}

/// A service behind three middlewares.
#[derive(Clone)]
struct Layered(ServiceHandle);

impl Peer for Layered {
    async fn start(there: &Node, here: &Node) -> Self {
        let chain = Chain::new().with(Logging::new()).with(Metering::new());
        Self(service(there, here, chain.concurrency_limit(1_000)).await)
    }

    async fn next(&self, number: u64) -> u64 {
        self.0.call(Next(number)).await.expect("the peer answers")
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Ask {
    Next(u64, Reply<u64>),
}

struct Answerer;

impl Actor for Answerer {
    type Msg = Ask;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Ask>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Ask>,
        Ask::Next(number, reply): Ask,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        reply.send(number + 1);
        Ok(())
    }
}

/// A plain ask.
#[derive(Clone)]
struct Asked(Address<Ask>);

impl Peer for Asked {
    async fn start(there: &Node, here: &Node) -> Self {
        let actor = there.spawn(Answerer, ()).await.expect("the actor starts");
        there.register("answerer", &actor).await.expect("the actor is registered");
        Self(here.resolve::<Ask>("answerer").await.expect("the actor is found"))
    }

    async fn next(&self, number: u64) -> u64 {
        self.0.ask(|reply| Ask::Next(number, reply)).await.expect("the peer answers")
    }
}
