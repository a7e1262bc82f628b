//! Nodes that are linked by real mutual TLS on loopback, in one process.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, AskError, Backoff, Exit, Message, Reply,
    Strategy, Supervisor, TellError,
};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{
    Authority, Change, IssueOptions, MemoryNetwork, Node, NodeConfig, ResolveError,
};
use umbel_testkit::cluster::patient;
use umbel_testkit::either::Either;
use umbel_testkit::size;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Greet {
    Hello(String, Reply<String>),
    Count(Reply<u64>),
    /// Forwards the request to `of`, which replies directly to the caller.
    Forward {
        of: Address<Greet>,
        name: String,
        reply: Reply<String>,
    },
    /// Returns the address that was sent.
    Echo(Address<Greet>, Reply<Address<Greet>>),
    DropIt(Reply<()>),
    Hang(Reply<()>),
    Large(Vec<u8>, Reply<usize>),
    Fail,
    Quiet,
}

struct Greeter(&'static str);

impl Actor for Greeter {
    type Msg = Greet;
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Greet>, (): ()) -> Result<u64, ActorProcessingErr> {
        Ok(0)
    }

    async fn handle(&self, _: ActorRef<Greet>, message: Greet, seen: &mut u64) -> ActorResult {
        *seen += 1;
        match message {
            Greet::Hello(name, reply) => reply.send(format!("hello {name}, from {}", self.0)),
            Greet::Count(reply) => reply.send(*seen),
            Greet::Forward { of, name, reply } => of.tell(Greet::Hello(name, reply)).await?,
            Greet::Echo(address, reply) => reply.send(address),
            Greet::DropIt(_) | Greet::Quiet => {}
            Greet::Hang(_reply) => std::future::pending().await,
            Greet::Large(bytes, reply) => reply.send(bytes.len()),
            Greet::Fail => return Err("told to".into()),
        }
        Ok(())
    }
}

/// The authority of a cluster, to start nodes with.
struct House(Authority);

impl House {
    fn new() -> Self {
        Self(Authority::create("house".parse().unwrap()).unwrap())
    }

    async fn node(&self, name: &str, seeds: &[&Node]) -> Node {
        let credentials = self.0.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
        crate::builder()
            .credentials(credentials)
            .control_thread(true)
            .config(patient())
            .listen("127.0.0.1:0")
            .join(seeds.iter().map(|seed| seed.address().unwrap()))
            .start()
            .await
            .unwrap()
    }
}

/// Two linked nodes, and a greeter on `a` with its address as `b` resolves it.
struct Pair {
    a: Node,
    b: Node,
    greeter: Address<Greet>,
    remote: Address<Greet>,
}

impl Pair {
    async fn new() -> Self {
        let house = House::new();
        let a = house.node("a", &[]).await;
        let b = house.node("b", &[&a]).await;
        let greeter = a.system().spawn_either(Greeter("a"), ()).await.unwrap();
        a.register("greeter", &greeter).await.unwrap();
        let remote = b.resolve::<Greet>("greeter").await.unwrap();
        Self { a, b, greeter, remote }
    }
}

const SOON: Duration = Duration::from_secs(120);

async fn linked(nodes: &[&Node]) {
    for node in nodes {
        assert!(
            node.wait_for_peers(nodes.len() - 1, SOON).await,
            "{node:?} {:?}",
            node.peers().await
        );
    }
}

#[tokio::test]
async fn an_actor_of_another_node_answers() {
    let house = House::new();
    let a = house.node("a", &[]).await;
    let b = house.node("b", &[&a]).await;
    let greeter = a.system().spawn_either(Greeter("a"), ()).await.unwrap();
    a.register("greeter", &greeter).await.unwrap();
    let greeter = b.resolve::<Greet>("greeter").await.unwrap();
    assert_eq!(greeter.node(), Some("a"));
    let answer = greeter.ask(|reply| Greet::Hello("Ada".into(), reply)).await;
    assert_eq!(answer.as_deref(), Ok("hello Ada, from a"));
}

#[tokio::test]
async fn a_node_that_joins_through_one_member_is_linked_with_all() {
    let house = House::new();
    let a = house.node("a", &[]).await;
    let b = house.node("b", &[&a]).await;
    let c = house.node("c", &[&b]).await;
    let d = house.node("d", &[&a]).await;
    linked(&[&a, &b, &c, &d]).await;
}

#[tokio::test]
async fn addresses_and_replies_stay_valid_when_they_are_forwarded_between_three_nodes() {
    let house = House::new();
    let a = house.node("a", &[]).await;
    let b = house.node("b", &[&a]).await;
    let c = house.node("c", &[&a]).await;
    linked(&[&a, &b, &c]).await;
    let here = a.system().spawn_either(Greeter("a"), ()).await.unwrap();
    for (node, name) in [(&b, "b"), (&c, "c")] {
        let greeter = node.system().spawn_either(Greeter(name), ()).await.unwrap();
        node.register(name, &greeter).await.unwrap();
    }
    let on_b = a.resolve::<Greet>("b").await.unwrap();
    let on_c = a.resolve::<Greet>("c").await.unwrap();
    // `a` asks `b`, which forwards the request to `c`. The reply of `c` returns to `a` through `b`.
    let answer =
        on_b.ask(|reply| Greet::Forward { of: on_c.clone(), name: "Ada".into(), reply }).await;
    assert_eq!(answer.as_deref(), Ok("hello Ada, from c"));
    // The address of a local actor is still local after a round trip.
    assert_eq!(on_b.ask(|reply| Greet::Echo(here.clone(), reply)).await.unwrap(), here);
    assert_eq!(on_b.ask(|reply| Greet::Echo(on_c.clone(), reply)).await.unwrap(), on_c);
    // `b` sends a message to `a`, at an address that it received.
    let answer =
        on_b.ask(|reply| Greet::Forward { of: here.clone(), name: "Bob".into(), reply }).await;
    assert_eq!(answer.as_deref(), Ok("hello Bob, from a"));
}

#[tokio::test]
async fn a_remote_ask_reports_each_kind_of_failure() {
    let Pair { a, greeter, remote, .. } = Pair::new().await;
    let long = Duration::from_secs(60);

    assert_eq!(remote.ask_within(long, Greet::DropIt).await, Err(AskError::Dropped));
    let short = Duration::from_millis(50);
    assert_eq!(remote.ask_within(short, Greet::Hang).await, Err(AskError::TimedOut(short)));

    // The actor now blocks. A message that waits behind it fails when the actor is killed.
    let (waiting, end) = (remote.clone(), remote.watch());
    let waiting = tokio::spawn(async move { waiting.ask_within(long, Greet::Count).await });
    while greeter.depth() != Some(1) {
        tokio::task::yield_now().await;
    }
    a.system().shutdown(Duration::ZERO).await;
    let answer = waiting.await.unwrap();
    assert!(matches!(answer, Err(AskError::Dropped | AskError::LinkLost(_))), "{answer:?}");
    assert!(matches!(end.await, Exit::Killed | Exit::NodeDown));
}

#[tokio::test]
async fn when_an_actor_stops_its_entry_is_removed_and_its_address_reports_it() {
    let Pair { b, remote, .. } = Pair::new().await;
    let mut discovery = b.discovery::<Greet>("greeter");
    assert_eq!(discovery.instances().len(), 1);
    let end = remote.watch();
    remote.tell(Greet::Fail).await.unwrap();
    assert_eq!(end.await, Exit::Failed("told to".into()));
    assert!(matches!(discovery.changed().await, Change::Removed(_)));
    assert!(discovery.instances().is_empty());
    let short = Duration::from_millis(50);
    let gone = b.resolve_within::<Greet>(short, "greeter").await;
    assert!(matches!(gone, Err(ResolveError::NotFound { .. })));
    assert_eq!(remote.ask(Greet::Count).await, Err(AskError::NoSuchActor));
    assert_eq!(remote.watch().await, Exit::NoSuchActor);
}

#[tokio::test(start_paused = true)]
async fn resolving_a_name_without_any_link_reports_the_unreachable_seed() {
    let network = MemoryNetwork::new();
    let start = |name: &'static str, seeds: &'static [&'static str]| {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        let builder = crate::builder().transport(network.transport(identity)).listen(name);
        builder.join(seeds.iter().copied()).start()
    };
    let b = start("b", &["absent"]).await.unwrap();
    let alone = b.resolve::<Greet>("greeter").await.unwrap_err();
    assert!(matches!(alone, ResolveError::NotLinked { .. }), "{alone}");
    let text = alone.to_string();
    assert!(text.contains("no node is linked") && text.contains("absent"), "{text}");
    let c = start("c", &["b"]).await.unwrap();
    assert!(b.wait_for_peers(1, Duration::from_secs(60)).await);
    let linked = b.resolve::<Greet>("greeter").await;
    assert!(matches!(linked, Err(ResolveError::NotFound { .. })), "{linked:?}");
    // A node without seeds is alone on purpose, so there is no failed dial to report.
    drop(c);
    let single = start("d", &[]).await.unwrap().resolve::<Greet>("greeter").await;
    assert!(matches!(single, Err(ResolveError::NotFound { .. })), "{single:?}");
}

#[tokio::test]
async fn when_a_node_leaves_its_entries_are_removed_and_its_addresses_are_unreachable() {
    let Pair { a, b, remote, .. } = Pair::new().await;
    let mut discovery = b.discovery::<Greet>("greeter");
    a.leave(Duration::from_secs(5)).await;
    assert!(matches!(discovery.changed().await, Change::Removed(_)));
    let answer = remote.ask(Greet::Count).await;
    assert_eq!(answer, Err(AskError::Unreachable("a".into())));
    let told = remote.tell(Greet::Quiet).await;
    assert!(matches!(told, Err(TellError::Unreachable { message: Greet::Quiet, .. })));
}

#[tokio::test]
async fn messages_to_a_restarting_remote_actor_are_handled_by_its_next_incarnation() {
    let house = House::new();
    let a = house.node("a", &[]).await;
    let b = house.node("b", &[&a]).await;
    let child = a
        .system()
        .child_either("greeter", || (Greeter("a"), ()))
        .backoff(Backoff::constant(Duration::from_millis(500)));
    let greeter = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = a.system().supervise(tree).await.unwrap();
    a.register("greeter", &greeter).await.unwrap();
    let remote = b.resolve::<Greet>("greeter").await.unwrap();
    let end = remote.watch();
    remote.tell(Greet::Fail).await.unwrap();
    end.await;
    for _ in 0..10 {
        remote.tell(Greet::Quiet).await.unwrap();
    }
    assert_eq!(remote.ask_within(SOON, Greet::Count).await, Ok(11));
}

#[tokio::test]
async fn a_message_larger_than_a_frame_is_delivered() {
    let Pair { remote, .. } = Pair::new().await;
    let max = NodeConfig::default().frame_bytes_max;
    for bytes in [max - 1024, max, 2 * max] {
        let answer = remote.ask_within(SOON, |reply| Greet::Large(vec![7; bytes], reply)).await;
        assert_eq!(answer, Ok(bytes));
    }
    assert!(remote.ask(Greet::Count).await.is_ok(), "the lane still works");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_messages_arrive_once_and_in_order_from_many_senders() {
    let Pair { remote, .. } = Pair::new().await;
    let each = size(4_000, 20_000);
    let senders: Vec<_> = (0..4)
        .map(|_| {
            let remote = remote.clone();
            tokio::spawn(async move {
                for _ in 0..each {
                    remote.tell(Greet::Quiet).await.unwrap();
                }
            })
        })
        .collect();
    for sender in senders {
        sender.await.unwrap();
    }
    let count = remote.ask_within(Duration::from_secs(60), Greet::Count).await;
    assert_eq!(count, Ok(4 * each + 1));
}

#[derive(Message, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[message(remote)]
struct News(u64);

#[tokio::test]
async fn a_publication_is_sent_once_to_each_subscribed_node() {
    let house = House::new();
    let a = house.node("a", &[]).await;
    let b = house.node("b", &[&a]).await;
    let c = house.node("c", &[&a]).await;
    linked(&[&a, &b, &c]).await;
    let topic = a.topic::<News>("news").unwrap();
    let mut here = topic.subscribe().unwrap();
    let on_b = b.topic::<News>("news").unwrap();
    let (mut first, mut second) = (on_b.subscribe().unwrap(), on_b.subscribe().unwrap());
    // Publish until the subscription has reached this node.
    let mut published = topic.publish(News(0)).await.unwrap();
    while published.nodes == 0 {
        tokio::task::yield_now().await;
        published = topic.publish(News(0)).await.unwrap();
    }
    assert_eq!((published.subscribers_here, published.nodes), (1, 1));
    for number in 1..=100 {
        topic.publish(News(number)).await.unwrap();
    }
    for subscription in [&mut here, &mut first, &mut second] {
        let mut received = News(0);
        while received == News(0) {
            received = subscription.recv().await.unwrap();
        }
        for number in 1..=100 {
            assert_eq!(received, News(number));
            if number < 100 {
                received = subscription.recv().await.unwrap();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_cut_the_link_and_the_registered_actors_come_back() {
    let network = MemoryNetwork::new();
    let start = async |name: &str, seeds: &[&str]| {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        crate::builder()
            .transport(network.transport(identity))
            .listen(name)
            .join(seeds.iter().copied())
            .start()
            .await
            .unwrap()
    };
    let a = start("a", &[]).await;
    let b = start("b", &["a"]).await;
    let greeter = a.system().spawn_either(Greeter("a"), ()).await.unwrap();
    a.register("greeter", &greeter).await.unwrap();
    let remote = b.resolve::<Greet>("greeter").await.unwrap();
    let asking = remote.clone();
    let asking = tokio::spawn(async move { asking.ask_within(SOON, Greet::Hang).await });
    tokio::time::sleep(Duration::from_millis(50)).await;
    let mut discovery = b.discovery::<Greet>("greeter");
    assert!(network.sever("a") > 0);
    assert_eq!(asking.await.unwrap(), Err(AskError::LinkLost("a".into())));
    assert!(matches!(discovery.changed().await, Change::Removed(_)));
    assert!(matches!(discovery.changed().await, Change::Added(_)));
    assert_eq!(b.linked().len(), 1);
    // The peer is still the same incarnation, so the old address works again. The actor is still
    // blocked by the earlier ask.
    let within = Duration::from_millis(100);
    assert_eq!(remote.ask_within(within, Greet::Count).await, Err(AskError::TimedOut(within)));
}

#[tokio::test(start_paused = true)]
async fn a_request_at_the_time_of_a_wake_up_starts_no_second_timer() {
    let network = MemoryNetwork::new();
    let identity = Identity::new("house".parse().unwrap(), "a".parse().unwrap());
    let node = crate::builder()
        .transport(network.transport(identity))
        // The seed does not exist, so the node wakes up regularly to dial again.
        .join(["nowhere"])
        .start()
        .await
        .unwrap();
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    for _ in 0..20_000 {
        tokio::time::sleep(Duration::from_millis(1)).await;
        node.peers().await.unwrap();
    }
    // The timer, and a dial that may be in progress.
    assert!(tasks() <= before + 2, "{} tasks, {before} at the start", tasks());
}
