//! Tests of modules on several nodes.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel_cluster::Node;
use umbel_cluster_modules::{ClusterEvents, OnNode};
use umbel_modules::{
    Change, Dependents, Event, EventBus, EventOptions, Failure, Module, ModuleState, Registration,
    Runtime, RuntimeBuilder,
};
use umbel_services::{CallError, CallOptions, Executed};
use umbel_testkit::cluster::Cluster;
use umbel_testkit::modules::{Ask, AskOther, Log, Placed, TestModule, until};

const SOON: Duration = Duration::from_secs(60);

fn part(
    name: &'static str,
    requires: &'static [&'static str],
    log: &Log,
) -> impl Fn() -> TestModule + use<> {
    let log = log.clone();
    move || TestModule::new(name, requires, &log)
}

/// Returns a runtime with the shop's modules, of which `elsewhere` runs on the other node.
fn shop(node: &Node, log: &Log, elsewhere: &str) -> RuntimeBuilder {
    Runtime::builder("shop")
        .node(node)
        .module(part("catalog", &[], log))
        .module(part("ordering", &["catalog"], log))
        .elsewhere(elsewhere)
}

/// Two linked nodes, with `catalog` on the first one and `ordering` on the second one.
struct Two {
    log: Log,
    node_a: Node,
    node_b: Node,
    catalog: Runtime,
    ordering: Runtime,
}

impl Two {
    async fn start() -> Self {
        let (cluster, log) = (Cluster::new(), Log::default());
        let node_a = cluster.node("a", None).await;
        let node_b = cluster.node("b", Some(&node_a)).await;
        let catalog = shop(&node_a, &log, "ordering").start().await.unwrap();
        let ordering = shop(&node_b, &log, "catalog").start().await.unwrap();
        Self { log, node_a, node_b, catalog, ordering }
    }
}

#[tokio::test]
async fn a_module_can_call_a_module_on_another_node() {
    let two = Two::start().await;
    let (answer, _) =
        two.ordering.services().call("ordering", AskOther("catalog".into())).await.unwrap();
    assert_eq!(answer, "1");
    let views = two.ordering.modules();
    let state = |name: &str| views.iter().find(|view| view.name == name).unwrap().state;
    assert_eq!(
        (state("ordering"), state("catalog")),
        (ModuleState::Running, ModuleState::Elsewhere)
    );
    // The other direction works as well.
    two.catalog.services().call("catalog", AskOther("ordering".into())).await.unwrap();
}

#[tokio::test]
async fn an_event_is_handled_by_the_modules_of_all_nodes() {
    let two = Two::start().await;
    two.log.take();
    let both = |log: &Log| {
        let log = log.all();
        let has = |line: &str| log.iter().any(|one| one == line);
        has("catalog#1 has 7") && has("ordering#1 has 7")
    };
    // Publish until the other node has learned of the subscription.
    let heard = async {
        while !both(&two.log) {
            two.ordering.events().publish(Placed { order: 7 }).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), heard).await.expect("both modules handle it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_from_another_node_fails_while_a_module_is_reloaded() {
    let two = Two::start().await;
    let mut calls = 0;
    let reloading = two.catalog.clone();
    let reloads = tokio::spawn(async move {
        for _ in 0..20 {
            reloading.reload("catalog").await.unwrap();
        }
    });
    while !reloads.is_finished() {
        let asked = two.ordering.services().call("ordering", AskOther("catalog".into())).await;
        asked.unwrap();
        calls += 1;
    }
    reloads.await.unwrap();
    println!("{calls} calls over 20 reloads");
    assert!(calls > 0);
    // The other node learns of the last instance a little later.
    let last =
        async { while two.ordering.services().call("catalog", Ask).await.unwrap().1 < 21 {} };
    tokio::time::timeout(SOON, last).await.expect("the last instance answers");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_module_unloaded_on_one_node_is_not_found_from_another() {
    let two = Two::start().await;
    let mut changes = two.catalog.changes();
    two.ordering.services().call("catalog", Ask).await.unwrap();
    two.catalog.unload("catalog", Dependents::Refuse).await.unwrap();
    assert_eq!(changes.recv().await.unwrap().what, Change::Unloaded);
    let options = CallOptions::new().deadline(Duration::from_millis(500));
    let service = two.ordering.services().service("catalog");
    // Until the other node has learned of the change, it may still send calls there. They are not
    // executed.
    let gone = async {
        loop {
            match service.call_with(options.clone(), Ask).await.unwrap_err() {
                gone @ CallError::NotFound { .. } => break gone,
                early => assert_eq!(early.executed(), Executed::No, "{early}"),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), gone)
        .await
        .expect("the service is no longer found");
    two.catalog.load_known("catalog").await.unwrap();
    two.ordering.services().call("catalog", Ask).await.unwrap();
    // When a node leaves, the modules on the other node keep running.
    two.catalog.shutdown(SOON).await;
    two.node_a.leave(Duration::from_secs(5)).await;
    two.ordering.services().call("ordering", Ask).await.unwrap();
    two.node_b.leave(Duration::from_secs(5)).await;
}

#[derive(Clone, Serialize, Deserialize)]
struct Numbered(u64);

impl Event for Numbered {
    const TOPIC: &'static str = "numbered";
}

/// Records the events that it handles, more slowly than a burst arrives.
struct Slow(Arc<Mutex<Vec<u64>>>);

impl Module for Slow {
    fn name(&self) -> &str {
        "slow"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let handled = self.0.clone();
        module.on_event(move |Numbered(number): Numbered, _| {
            let handled = handled.clone();
            async move {
                handled.lock().push(number);
                if number.is_multiple_of(50) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                Ok(())
            }
        });
        Ok(())
    }
}

#[tokio::test]
async fn on_its_own_node_every_event_of_a_burst_is_handled_exactly_once() {
    let (cluster, handled) = (Cluster::new(), Arc::new(Mutex::new(Vec::new())));
    let node_a = cluster.node("a", None).await;
    let node_b = cluster.node("b", Some(&node_a)).await;
    let noted = handled.clone();
    let shop = Runtime::builder("shop").node(&node_a).module(move || Slow(noted.clone()));
    let (shop, other) = (
        shop.start().await.unwrap(),
        Runtime::builder("other").node(&node_b).start().await.unwrap(),
    );
    let mut heard = shop.events().subscribe::<Numbered>().unwrap();
    for number in 1..=4_000 {
        shop.events().publish(Numbered(number)).await.unwrap();
    }
    let all = || handled.lock().last() == Some(&4_000);
    until("the burst is handled", all).await;
    assert_eq!(*handled.lock(), (1..=4_000).collect::<Vec<_>>());
    assert!(
        heard.next().await.unwrap().0 > 1,
        "a stream that is not read drops events instead of blocking publishers"
    );
    // Events of another node are handled once that node has learned of the handler.
    while other.events().publish(Numbered(0)).await.unwrap() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    until("the other node's event is handled", || handled.lock().last() == Some(&0)).await;
    assert_eq!(handled.lock().len(), 4_001);
}

#[test]
fn a_subscription_that_outlives_its_node_does_not_block_the_thread() {
    let (done, is_done) = std::sync::mpsc::channel();
    // A task that never yields would also stop the timers of its runtime.
    std::thread::spawn(move || {
        let tasks = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        tasks.block_on(async {
            let node = Cluster::new().node("a", None).await;
            let bus = ClusterEvents::new(&node);
            let mut events = bus.subscribe_with("placed", &EventOptions::new()).unwrap();
            node.leave(SOON).await;
            tokio::task::yield_now().await;
            done.send(events.next().await.is_none()).unwrap();
        });
    });
    assert_eq!(is_done.recv_timeout(SOON), Ok(true));
}
