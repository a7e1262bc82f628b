//! Watching actors on other nodes: each watch reports why the actor stopped.

mod order;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Actor, ActorRef, Address, Exit, Message, Myself, Reply};
use umbel_cluster::protocol::{Identity, Reason};
use umbel_cluster::{Authority, IssueOptions, MemoryNetwork, Node};
use umbel_testkit::either::Either;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Order {
    Stop,
    Fail(String),
    Panic(String),
    Kill,
    /// Replied to as soon as the actor handles it.
    Ready(Reply<()>),
}

struct Soldier;

impl Actor for Soldier {
    type Msg = Order;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Order>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Order>, order: Order, (): &mut ()) -> ActorResult {
        match order {
            Order::Stop => _ = myself.address().stop(),
            Order::Fail(why) => return Err(why.into()),
            Order::Panic(why) => panic!("{why}"),
            Order::Kill => _ = myself.address().kill(),
            Order::Ready(reply) => reply.send(()),
        }
        Ok(())
    }
}

const SOON: Duration = Duration::from_secs(20);

async fn start(authority: &Authority, name: &str, seed: Option<String>) -> Node {
    let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
    let node = crate::builder().credentials(credentials).listen("127.0.0.1:0").join(seed);
    node.control_thread(true).start().await.unwrap()
}

/// Starts an actor on `a`. Returns its address on `a`, and its address as `b` resolves it.
async fn soldier(a: &Node, b: &Node, name: &str) -> (Address<Order>, Address<Order>) {
    let soldier = a.system().spawn_either(Soldier, ()).await.unwrap();
    a.register(name, &soldier).await.unwrap();
    let remote = b.resolve::<Order>(name).await.unwrap();
    remote.ask(Order::Ready).await.unwrap();
    (soldier, remote)
}

async fn end(watch: umbel_actors::Watch) -> Exit {
    timeout(SOON, watch).await.expect("the watch completes")
}

#[tokio::test]
async fn a_watch_on_another_node_reports_why_the_actor_stopped() {
    let authority = Authority::create("house".parse().unwrap()).unwrap();
    let a = start(&authority, "a", None).await;
    let b = start(&authority, "b", a.address()).await;
    let failed = |why: &str| Exit::Failed(why.to_owned());
    let orders = [
        ("stops", Order::Stop, Exit::Stopped),
        ("fails", Order::Fail("no powder".into()), failed("no powder")),
        ("panics", Order::Panic("no nerves".into()), failed("panicked: no nerves")),
        ("killed", Order::Kill, Exit::Killed),
        // Characters that a reason may not contain are replaced.
        ("odd", Order::Fail("two\nlines".into()), failed("two lines")),
    ];
    for (name, order, exit) in orders {
        let (here, remote) = soldier(&a, &b, name).await;
        let (watch, second, local) = (remote.watch(), remote.watch(), here.watch());
        until_watched(&a, &b, name).await;
        remote.tell(order).await.unwrap();
        assert_eq!((end(watch).await, end(second).await), (exit.clone(), exit.clone()), "{name}");
        let local = end(local).await;
        assert!(name == "odd" || local == exit, "{name}: {local}");
        // A watch that begins later reports that there is no such actor.
        assert_eq!(end(remote.watch()).await, Exit::NoSuchActor, "{name}");
        assert_eq!(end(here.watch()).await, Exit::NoSuchActor, "{name}");
    }
}

/// Waits until `a` knows the watches of `b`. Watches and registrations share the control lane, so a
/// registration that is made now arrives after the watches.
async fn until_watched(a: &Node, b: &Node, name: &str) {
    let name = format!("after {name}");
    let last = b.system().spawn_either(Soldier, ()).await.unwrap();
    b.register(&name, &last).await.unwrap();
    a.resolve::<Order>(&name).await.unwrap();
}

#[tokio::test]
async fn a_long_reason_is_truncated_on_both_nodes() {
    let authority = Authority::create("house".parse().unwrap()).unwrap();
    let a = start(&authority, "a", None).await;
    let b = start(&authority, "b", a.address()).await;
    for panics in [false, true] {
        let name = if panics { "panics" } else { "fails" };
        let (here, remote) = soldier(&a, &b, name).await;
        let (watch, local) = (remote.watch(), here.watch());
        until_watched(&a, &b, name).await;
        let why = "é".repeat(100_000);
        let order = if panics { Order::Panic(why) } else { Order::Fail(why) };
        remote.tell(order).await.unwrap();
        let Exit::Failed(local) = end(local).await else { panic!("it failed") };
        assert!((4000..=4096).contains(&local.len()), "{}", local.len());
        let Exit::Failed(why) = end(watch).await else { panic!("it failed") };
        assert!(why.len() > 500 && why.len() <= Reason::BYTES_MAX, "{}", why.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_over_the_limit_completes_with_too_many_watches() {
    const WATCHES_MAX: usize = 1 << 16;
    let network = MemoryNetwork::new();
    let start = async |name: &str, seeds: Option<&str>| {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        let node = crate::builder().transport(network.transport(identity)).listen(name).join(seeds);
        node.start().await.unwrap()
    };
    let a = start("a", None).await;
    let b = start("b", Some("a")).await;
    let (_here, remote) = soldier(&a, &b, "soldier").await;
    let watches: Vec<_> = (0..WATCHES_MAX).map(|_| remote.watch()).collect();
    assert_eq!(end(remote.watch()).await, Exit::TooManyWatches);
    remote.tell(Order::Stop).await.unwrap();
    for watch in watches {
        assert_eq!(end(watch).await, Exit::Stopped);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_completes_when_the_node_leaves_is_cut_off_or_dies() {
    let network = MemoryNetwork::new();
    let start = async |name: &str, seeds: Option<&str>| {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        let node = crate::builder().transport(network.transport(identity)).listen(name).join(seeds);
        node.start().await.unwrap()
    };
    let b = start("b", None).await;
    for ending in ["leaves", "is cut off", "dies"] {
        let a = start("a", Some("b")).await;
        let (_here, remote) = soldier(&a, &b, "soldier").await;
        let watch = remote.watch();
        until_watched(&a, &b, ending).await;
        match ending {
            "leaves" => drop(a.leave(SOON).await),
            "is cut off" => assert!(network.sever("b") > 0),
            _ => drop(a.system().shutdown(Duration::ZERO).await),
        }
        let exit = end(watch).await;
        // A node that is stopping may still report the end of its actors.
        let last_report = match ending {
            "leaves" => Exit::Stopped,
            "is cut off" => Exit::NodeDown,
            _ => Exit::Killed,
        };
        assert!(exit == Exit::NodeDown || exit == last_report, "{ending}: {exit}");
        if ending == "is cut off" {
            a.leave(SOON).await;
        }
        while !b.linked().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(end(remote.watch()).await, Exit::NodeDown, "{ending}");
    }
}
