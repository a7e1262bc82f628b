//! Registries with many entries and changes, while links fail and return: all nodes agree in the
//! end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use tokio::time::timeout;
use umbel_actors::Address;
use umbel_cluster::protocol::{Identity, RegistryView};
use umbel_cluster::{
    ByKey, Change, HealthCheck, LocalFirst, MemoryNetwork, Node, Offer, Pick, Query, Random,
    RoundRobin,
};
use umbel_testkit::size;

use crate::echo::{Echo, EchoMessage};

/// Time is paused: it advances only when no task has anything left to do.
const LONG: Duration = Duration::from_secs(600);

async fn start(network: &MemoryNetwork, name: &str, seeds: &[&str]) -> Node {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    let transport = network.transport(identity);
    let builder = Node::builder().transport(transport).listen(name).join(seeds.iter().copied());
    builder.start().await.unwrap()
}

async fn worker(node: &Node) -> Address<EchoMessage> {
    node.system().start(Echo).await.unwrap()
}

/// Returns all entries that a node knows.
fn known(node: &Node) -> BTreeMap<(String, String, u64), String> {
    let RegistryView { entries } = node.registry_view();
    let entries = entries.into_iter().map(|it| {
        ((it.name.to_string(), it.node.to_string(), it.actor), format!("{:?}", it.entry))
    });
    entries.collect()
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    umbel_testkit::until(LONG, what, async || holds()).await;
}

/// The names that result from applying a stream of changes.
#[derive(Default)]
struct Names(BTreeSet<String>);

impl Names {
    fn apply(&mut self, change: Change<EchoMessage>) {
        match change {
            Change::Added(it) => {
                assert!(self.0.insert(it.name.to_string()), "{it:?} was added twice")
            }
            Change::Removed(it) => {
                assert!(self.0.remove(it.name.as_str()), "{it:?} was removed twice")
            }
            Change::Changed(it) => {
                assert!(self.0.contains(it.name.as_str()), "{it:?} was changed before it was added")
            }
            other => panic!("{other:?}"),
        }
    }
}

fn tagged(tag: &str) -> Offer {
    Offer { tags: BTreeSet::from([tag.to_owned()]), ..Offer::default() }
}

#[tokio::test(start_paused = true)]
async fn a_stream_of_changes_starts_with_the_current_actors_and_misses_nothing_when_read_late() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    let worker = worker(&a).await;
    for number in 0..10 {
        a.register_with(&format!("early-{number}"), &worker, tagged("paper")).await.unwrap();
    }
    a.register_with("other", &worker, tagged("stone")).await.unwrap();
    let expect = |names: usize| {
        let b = b.clone();
        move || b.discover::<EchoMessage>(Query::tagged("paper")).len() == names
    };
    until("b knows the early ones", expect(10)).await;
    let mut changes = b.discovery::<EchoMessage>(Query::tagged("paper")).into_changes();
    let mut names = Names::default();
    for _ in 0..10 {
        names.apply(changes.next().await.unwrap());
    }
    assert!(names.0.iter().all(|name| name.starts_with("early")));
    assert!(changes.next().now_or_never().is_none(), "there are no further changes");
    // Far more changes than a discovery stores while it is not read. Some entries are added,
    // removed and changed meanwhile.
    for number in 0..3_000 {
        a.register_with(&format!("late-{number}"), &worker, tagged("paper")).await.unwrap();
        if number % 3 == 0 {
            a.unregister(&format!("late-{}", number / 2), &worker).await;
        }
    }
    a.register_with("early-3", &worker, tagged("stone")).await.unwrap();
    a.unregister("early-4", &worker).await;
    until("both nodes know the same", || known(&a) == known(&b)).await;
    let there = b.discover::<EchoMessage>(Query::tagged("paper"));
    let there: BTreeSet<_> = there.into_iter().map(|it| it.name.to_string()).collect();
    while names.0 != there {
        names.apply(timeout(LONG, changes.next()).await.expect("nothing is missed").unwrap());
    }
    assert!(changes.next().now_or_never().is_none());
    // Later changes are still reported.
    a.register_with("one more", &worker, tagged("paper")).await.unwrap();
    names.apply(changes.next().await.unwrap());
    assert!(names.0.contains("one more"));
}

#[tokio::test(start_paused = true)]
async fn pick_uses_the_current_actors_and_consumes_no_change() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    let mut discovery = b.discovery::<EchoMessage>("orders");
    assert!(discovery.pick(&mut Random).is_none());
    let (first, second, own) = (worker(&a).await, worker(&a).await, worker(&b).await);
    a.register("orders", &first).await.unwrap();
    a.register("orders", &second).await.unwrap();
    until("b knows both", || b.discover::<EchoMessage>("orders").len() == 2).await;
    let mut turns = RoundRobin::default();
    let mut pick = |policy: &mut dyn Pick| discovery.pick(policy).unwrap().address.clone();
    let (one, other) = (pick(&mut turns), pick(&mut turns));
    assert_ne!(one, other);
    assert_eq!((pick(&mut turns), pick(&mut turns)), (one, other));
    let of_ada = pick(&mut ByKey(b"ada"));
    assert_eq!(pick(&mut ByKey(b"ada")), of_ada);
    b.register("orders", &own).await.unwrap();
    assert_eq!(pick(&mut LocalFirst(Random)), own);
    for _ in 0..3 {
        assert!(matches!(discovery.changed().await, Change::Added(_)));
    }
    assert_eq!(discovery.instances().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn after_a_link_returns_both_nodes_agree_on_all_entries() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    let (on_a, on_b) = (worker(&a).await, worker(&b).await);
    let register = async |node: &Node, name: String, address: &Address<EchoMessage>, tag: &str| {
        node.register_with(&name, address, tagged(tag)).await.unwrap();
    };
    // Enough entries for several parts of a snapshot, on both nodes.
    for number in 0..300 {
        register(&a, format!("a-{number}"), &on_a, "one").await;
        register(&b, format!("b-{number}"), &on_b, "one").await;
    }
    let both_know = |count: usize| {
        let (a, b) = (a.clone(), b.clone());
        move || known(&a).len() == count && known(&a) == known(&b)
    };
    until("both know all", both_know(600)).await;
    for round in 0..3 {
        assert!(network.sever("a") + network.sever("b") > 0);
        // Some changes are made before either node has noticed the cut, some while the link is
        // down, and some while the nodes exchange snapshots.
        for number in 0..100 {
            let (gone, changed, new) = (number, 100 + number, 1_000 * (round + 1) + number);
            a.unregister(&format!("a-{gone}"), &on_a).await;
            register(&a, format!("a-{changed}"), &on_a, "other").await;
            register(&a, format!("a-{new}"), &on_a, "new").await;
            b.unregister(&format!("b-{gone}"), &on_b).await;
            register(&b, format!("b-{new}"), &on_b, "new").await;
            if number % 10 == 0 {
                tokio::time::sleep(Duration::from_millis(7)).await;
            }
            if number == 50 {
                network.sever("a");
                network.sever("b");
            }
        }
        until("both know the same", || {
            let here = known(&a);
            here == known(&b) && here.keys().any(|(name, ..)| name.starts_with("b-"))
        })
        .await;
    }
    let knows = known(&a);
    assert_eq!(knows.len(), 2 * (200 + 300));
    assert!(!knows.keys().any(|(name, ..)| name == "a-0" || name == "b-99"));
}

/// The entries have almost the maximum size. At full size, they together exceed the limit of a control lane.
#[tokio::test(start_paused = true)]
async fn many_large_entries_reach_all_nodes_without_breaking_a_link() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", &[]).await;
    let b = start(&network, "b", &["a"]).await;
    assert!(b.wait_for_peers(1, LONG).await);
    let worker = worker(&a).await;
    let metadata = (0..16).map(|key| (format!("{key:063}"), "v".repeat(255))).collect();
    let tags = (0..16).map(|tag| format!("{tag:063}")).collect();
    let offer = Offer { metadata, tags, check: HealthCheck::None, ..Offer::default() };
    // Each entry takes about 6,200 bytes on the wire.
    let count = size(4, 64) * 1024 * 1024 / 5_800;
    a.register_with("first", &worker, offer.clone()).await.unwrap();
    until("b knows the first", || !b.discover::<EchoMessage>("first").is_empty()).await;
    let mut first = b.discovery::<EchoMessage>("first");
    for number in 1..count {
        a.register_with(&format!("large-{number}"), &worker, offer.clone()).await.unwrap();
    }
    let knows = |node: &Node| node.registry_view().entries.len();
    // Entries are sent in the order of their registration, and a snapshot is applied as a whole.
    let last = format!("large-{}", count - 1);
    let knows_last = |node: &Node| !node.discover::<EchoMessage>(last.as_str()).is_empty();
    until("the linked node knows every entry", || knows_last(&b)).await;
    assert_eq!(knows(&b), count);
    assert!(first.changed().now_or_never().is_none(), "the link was lost in between");
    let c = start(&network, "c", &["a"]).await;
    until("the new node knows every entry", || knows_last(&c)).await;
    assert_eq!(knows(&c), count);
    assert!(c.linked().contains(&a.id()));
}
