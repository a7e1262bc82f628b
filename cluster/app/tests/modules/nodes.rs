//! Tests of modules on several nodes.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_app::__private::{ClusterEvents, EventBus};
use umbel_app::modules::{
    Change, Dependents, Event, EventOptions, Failure, Module, ModuleContext, ModuleState,
    Registration, Runtime,
};
use umbel_cluster::transport::MemoryNetwork;
use umbel_cluster::{Identity, Node};
use umbel_services::{
    CallContext, CallError, CallOptions, Executed, Handle, Methods, Service, ServiceHost,
};
use umbel_testkit::cluster::Cluster;
use umbel_testkit::modules::{Ask, AskOther, BareRuntime, Log, Placed, TestModule, until};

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
fn shop(node: &Node, log: &Log, elsewhere: &str) -> BareRuntime {
    BareRuntime::new("shop")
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
    let shop = BareRuntime::new("shop").node(&node_a).module(move || Slow(noted.clone()));
    let (shop, other) = (
        shop.start().await.unwrap(),
        BareRuntime::new("other").node(&node_b).start().await.unwrap(),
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

/// A service that publishes an event for each call.
struct Placing(ModuleContext);

impl Service for Placing {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Ask>()
    }
}

impl Handle<Ask> for Placing {
    async fn handle(&self, _: Ask, _: &CallContext) -> Result<(String, u64), Failure> {
        self.0.events().publish(Placed { order: 1 }).await?;
        Ok(Default::default())
    }
}

struct Orders;

impl Module for Orders {
    fn name(&self) -> &str {
        "orders"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let context = module.context().clone();
        module.service(ServiceHost::new("orders", move || Placing(context.clone())));
        module.service(ServiceHost::new("stock", || Stock));
        Ok(())
    }
}

struct Stock;

impl Service for Stock {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Ask>()
    }
}

impl Handle<Ask> for Stock {
    async fn handle(&self, _: Ask, _: &CallContext) -> Result<(String, u64), Failure> {
        Ok(Default::default())
    }
}

/// Handles orders. Its slow last hook calls `stock`, directly and through another node.
struct Mail;

impl Module for Mail {
    fn name(&self) -> &str {
        "mail"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.on_event(|_: Placed, _| async { Ok(()) });
        Ok(())
    }

    async fn on_shutdown(&self, context: &ModuleContext) -> Result<(), Failure> {
        sleep(Duration::from_secs(1)).await;
        context.services().call("stock", Ask).await?;
        context.services().call("front", AskOther("stock".into())).await?;
        Ok(())
    }
}

/// Shuts `orders` and `mail` down while another node calls. Returns the number of failed calls.
async fn shut_down_under_calls(has_replica: bool) -> usize {
    let network = MemoryNetwork::new();
    let node = |name: &'static str| {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).listen(name);
        async move { node.join((name != "a").then_some("a")).start().await.unwrap() }
    };
    let (a, b, c) = (node("a").await, node("b").await, node("c").await);
    let on = |node| BareRuntime::new("shop").node(node);
    let _leaving = on(&a).module(|| Orders).module(|| Mail).start().await.unwrap();
    let front = on(&b).module(part("front", &[], &Log::default())).start().await.unwrap();
    let other = if has_replica { on(&c).module(|| Orders) } else { on(&c) };
    let _other = other.start().await.unwrap();
    sleep(SOON).await;
    let (orders, mut failed) = (front.services().service("orders"), 0);
    let calling = async {
        loop {
            sleep(Duration::from_millis(70)).await;
            if let Err(why) = orders.call_with(CallOptions::new().retries(0), Ask).await {
                assert_eq!(why.executed(), Executed::No, "{why}");
                failed += 1;
            }
        }
    };
    let leaving = async {
        sleep(Duration::from_secs(1)).await;
        a.leave(SOON).await
    };
    tokio::select! {
        () = calling => {}
        report = leaving => assert!(report.is_clean(), "{report}"),
    }
    failed
}

#[tokio::test(start_paused = true)]
async fn at_a_shutdown_other_nodes_call_another_replica_and_no_event_is_lost() {
    assert_eq!(shut_down_under_calls(true).await, 0);
}

#[tokio::test(start_paused = true)]
async fn at_a_shutdown_the_only_replica_refuses_new_calls_but_serves_those_of_its_own_node() {
    assert!(shut_down_under_calls(false).await > 0);
}
