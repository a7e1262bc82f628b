//! Tests of events under load, and at the start and the shutdown of a runtime.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use umbel_actors::{Message, Overflow, System, TraceContext, Traces};
use umbel_app::__private::Occurrence;
use umbel_app::modules::{
    Event, EventError, EventOptions, Failure, Module, ModuleContext, PUBLISH_WITHIN, Registration,
    Runtime, WhenFull,
};
use umbel_cluster::transport::MemoryNetwork;
use umbel_cluster::{Identity, Node, NodeBuilder};
use umbel_services::Payload;
use umbel_testkit::modules::fragile::fail_at;
use umbel_testkit::modules::{Ask, BareRuntime, Log, TestModule};

const SOON: Duration = Duration::from_secs(600);
const MOMENT: Duration = Duration::from_millis(1);

/// An event of one of three topics, with a number and padding.
#[derive(Clone, Serialize, Deserialize)]
struct Numbered<const TOPIC: usize>(usize, String);

impl<const TOPIC: usize> Event for Numbered<TOPIC> {
    const TOPIC: &'static str = ["zero", "one", "two"][TOPIC];
}

fn event<const TOPIC: usize>(number: usize) -> Numbered<TOPIC> {
    Numbered(number, String::new())
}

/// A module with one handler, which records the events that it has handled.
#[derive(Clone)]
struct Handling {
    name: &'static str,
    register: Arc<dyn Fn(&mut Registration) + Send + Sync>,
    handled: watch::Sender<Vec<usize>>,
    /// The number of events of topic 0 that each hook publishes.
    announces: usize,
}

impl Module for Handling {
    fn name(&self) -> &str {
        self.name
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        (self.register)(module);
        Ok(())
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        for number in 0..self.announces {
            context.events().publish(event::<0>(number)).await?;
        }
        Ok(())
    }

    async fn on_shutdown(&self, context: &ModuleContext) -> Result<(), Failure> {
        self.on_startup(context).await
    }
}

impl Handling {
    fn new<const TOPIC: usize, F: Future<Output = ()> + Send + 'static>(
        options: EventOptions,
        handle: fn(usize, ModuleContext) -> F,
    ) -> Self {
        let handled = watch::Sender::new(Vec::new());
        let noted = handled.clone();
        let register = Arc::new(move |module: &mut Registration| {
            let noted = noted.clone();
            module.on_event_with(options.clone(), move |event: Numbered<TOPIC>, context| {
                let noted = noted.clone();
                async move {
                    handle(event.0, context).await;
                    noted.send_modify(|all| all.push(event.0));
                    Ok(())
                }
            });
        });
        Self { name: Numbered::<TOPIC>::TOPIC, register, handled, announces: 0 }
    }

    fn slow<const TOPIC: usize>() -> Self {
        Self::new::<TOPIC, _>(small(), |_, _| sleep(MOMENT))
    }

    /// Publishes each event below 1,000 to the topic `TO`, and adds 1,000 to its number.
    fn relay<const FROM: usize, const TO: usize>() -> Self {
        Self::new::<FROM, _>(small(), |number, context| async move {
            sleep(MOMENT).await;
            if number < 1_000 {
                context.events().publish(event::<TO>(number + 1_000)).await.unwrap();
            }
        })
    }

    fn factory(&self) -> impl Fn() -> Self + use<> {
        let module = self.clone();
        move || module.clone()
    }

    /// Starts a runtime with this module, and waits until the other nodes know its handler.
    async fn start(&self, node: &Node) -> Runtime {
        let runtime = BareRuntime::new("shop").node(node).module(self.factory()).start().await;
        let later = node.topic::<Occurrence>("later").unwrap().subscribe().unwrap();
        assert!(later.wait_until_known(SOON).await);
        runtime.unwrap()
    }

    async fn until_handled(&self, events: usize) -> Vec<usize> {
        let mut handled = self.handled.subscribe();
        timeout(SOON, handled.wait_for(|all| all.len() >= events)).await.unwrap().unwrap().clone()
    }
}

fn small() -> EventOptions {
    EventOptions::new().capacity(8)
}

async fn nodes_with<const N: usize>(adapt: impl Fn(NodeBuilder) -> NodeBuilder) -> [Node; N] {
    let network = MemoryNetwork::new();
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"].into_iter().take(N) {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).listen(name);
        nodes.push(adapt(node).join((name != "a").then_some("a")).start().await.unwrap());
    }
    for node in &nodes {
        assert!(node.wait_for_peers(N - 1, SOON).await);
    }
    nodes.try_into().unwrap()
}

async fn nodes<const N: usize>() -> [Node; N] {
    nodes_with(|node| node).await
}

async fn empty(node: &Node) -> Runtime {
    BareRuntime::new("publisher").node(node).start().await.unwrap()
}

/// Publishes events, none of which may wait until its deadline.
async fn burst<const TOPIC: usize>(from: &Runtime, events: usize) {
    for number in 0..events {
        let published =
            timeout(PUBLISH_WITHIN / 2, from.events().publish(event::<TOPIC>(number))).await;
        published.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_publisher_waits_for_each_replica_of_a_slow_handler() {
    let [a, b, c] = nodes().await;
    let replicas =
        [Handling::slow::<0>(), Handling::new::<0, _>(small(), |_, _| sleep(3 * MOMENT))];
    let _running = (replicas[0].start(&b).await, replicas[1].start(&c).await);
    burst::<0>(&empty(&a).await, 2_000).await;
    for replica in replicas {
        assert!(replica.handled.borrow().len() >= 1_990);
        assert_eq!(replica.until_handled(2_000).await, Vec::from_iter(0..2_000));
    }
}

#[tokio::test(start_paused = true)]
async fn thousands_of_concurrent_publishers_lose_no_event() {
    let [a, b] = nodes().await;
    let handler = Handling::slow::<0>();
    let _running = handler.start(&b).await;
    let publisher = empty(&a).await;
    join_all((0..3_000).map(|_| burst::<0>(&publisher, 1))).await;
    handler.until_handled(3_000).await;
}

#[tokio::test(start_paused = true)]
async fn a_handler_with_a_full_queue_can_call_the_node_of_its_publisher() {
    let [a, b] = nodes().await;
    let catalog = || TestModule::new("catalog", &[], &Log::default());
    let publisher = BareRuntime::new("shop").node(&a).module(catalog).start().await.unwrap();
    let handler = Handling::new::<0, _>(small(), |_, context| async move {
        sleep(Duration::from_secs(3)).await;
        context.services().call("catalog", Ask).await.unwrap();
    });
    let _running = handler.start(&b).await;
    for number in 0..60 {
        publisher.events().publish(Numbered::<0>(number, "x".repeat(200_000))).await.unwrap();
    }
    assert_eq!(handler.until_handled(60).await, Vec::from_iter(0..60));
}

#[tokio::test(start_paused = true)]
async fn handlers_that_fill_the_queues_of_a_ring_of_nodes_do_not_wait_for_each_other() {
    fn flood<const FROM: usize, const TO: usize>() -> Handling {
        Handling::new::<FROM, _>(small(), |number, context| async move {
            sleep(MOMENT).await;
            for next in (1..100).filter(|_| number == 0) {
                context.events().publish(event::<TO>(next)).await.unwrap();
            }
        })
    }
    let [a, b, c] = nodes().await;
    let ring = [flood::<0, 1>(), flood::<1, 2>(), flood::<2, 0>()];
    let (a, b, c) = (ring[0].start(&a).await, ring[1].start(&b).await, ring[2].start(&c).await);
    tokio::join!(burst::<0>(&a, 1), burst::<1>(&b, 1), burst::<2>(&c, 1));
    let handled = join_all(ring.iter().map(|it| it.until_handled(100)));
    timeout(PUBLISH_WITHIN / 2, handled).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn handlers_on_two_nodes_that_publish_to_each_other_do_not_deadlock() {
    let [a, b] = nodes().await;
    let ring = [Handling::relay::<0, 1>(), Handling::relay::<1, 0>()];
    let (a, b) = (ring[0].start(&a).await, ring[1].start(&b).await);
    tokio::join!(burst::<1>(&a, 500), burst::<0>(&b, 500));
    join_all(ring.iter().map(|it| it.until_handled(1_000))).await;
}

#[tokio::test(start_paused = true)]
async fn handlers_on_three_nodes_that_publish_in_a_ring_do_not_deadlock() {
    let [a, b, c] = nodes().await;
    let ring = [Handling::relay::<0, 1>(), Handling::relay::<1, 2>(), Handling::relay::<2, 0>()];
    let (a, b, c) = (ring[0].start(&a).await, ring[1].start(&b).await, ring[2].start(&c).await);
    tokio::join!(burst::<1>(&a, 500), burst::<2>(&b, 500), burst::<0>(&c, 500));
    join_all(ring.iter().map(|it| it.until_handled(1_000))).await;
}

#[tokio::test(start_paused = true)]
async fn when_a_hanging_handler_loses_events_both_nodes_report_it() {
    let [a, b] = nodes().await;
    let running = Handling::new::<0, _>(small(), |_, _| pending()).start(&b).await;
    let publisher = empty(&a).await;
    let events = publisher.events();
    let results = join_all((0..1_200).map(|number| events.publish(event::<0>(number)))).await;
    let errors = results.iter().filter(|it| matches!(it, Err(EventError::NoRoom { .. }))).count();
    let lost = running.modules()[0].events_lost;
    assert_eq!(lost, 1_200 - 1_024 - 8 - 1);
    assert!(errors as u64 >= lost, "{errors}");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_drops_the_oldest_events_makes_no_other_node_wait() {
    let [a, b] = nodes().await;
    let options = small().when_full(WhenFull::DropOldest);
    let running = Handling::new::<0, _>(options, |_, _| pending()).start(&b).await;
    burst::<0>(&empty(&a).await, 2_000).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(running.modules()[0].events_lost, 2_000 - 8 - 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_flow_control_exchanges_events_with_one_that_has_it() {
    let [old, new] = nodes().await;
    let topic = |name| old.topic::<Occurrence>(name).unwrap();
    let mut received = topic("one").subscribe_with(1_000, Overflow::Wait).unwrap();
    assert!(received.wait_until_known(SOON).await);
    let _running = Handling::relay::<0, 1>().start(&new).await;
    for number in 0..1_000 {
        topic("zero").publish(Occurrence(Payload::new(event::<0>(number)))).await.unwrap();
    }
    for number in 1_000..2_000 {
        let event = timeout(PUBLISH_WITHIN / 2, received.recv()).await.unwrap().unwrap();
        assert_eq!(event.0.take::<Numbered<1>>().unwrap().0, number);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_is_clean_while_another_node_keeps_publishing() {
    let [a, b] = nodes().await;
    let handler = Handling::slow::<0>();
    let running = handler.start(&b).await;
    let publisher = empty(&a).await;
    let publishing = async {
        let mut sent = 0;
        while publisher.events().publish(event::<0>(sent)).await.unwrap() > 0 {
            sent += 1;
        }
        sent
    };
    let (sent, is_clean) = tokio::join!(publishing, async {
        handler.until_handled(100).await;
        running.shutdown(Duration::from_secs(10)).await
    });
    assert!(is_clean);
    assert_eq!(*handler.handled.borrow(), Vec::from_iter(0..sent));
}

#[tokio::test(start_paused = true)]
async fn a_later_module_gets_the_events_of_the_start_once_and_reports_those_after_its_end() {
    let [node] = nodes().await;
    let first = Handling { announces: 100, ..Handling::slow::<1>() };
    let later = Handling::slow::<0>();
    let runtime = BareRuntime::new("shop").node(&node).module(first.factory());
    let runtime = runtime.module(later.factory()).start().await.unwrap();
    runtime.events().publish(event::<0>(100)).await.unwrap();
    let report = format!("{:?}", node.leave(SOON).await);
    assert_eq!(*later.handled.borrow(), Vec::from_iter(0..=100));
    assert!(report.contains("lost 100 of the events of topic 'zero'"), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_the_events_that_handlers_publish() {
    let (first, last) = (Handling::relay::<1, 0>(), Handling::slow::<0>());
    let runtime = BareRuntime::new("shop").module(first.factory()).module(last.factory());
    let runtime = runtime.start().await.unwrap();
    burst::<1>(&runtime, 100).await;
    assert!(runtime.shutdown(SOON).await);
    assert_eq!(last.handled.borrow().len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_reports_the_events_of_a_hanging_handler() {
    let [node] = nodes().await;
    let runtime = Handling::new::<0, _>(small(), |_, _| pending()).start(&node).await;
    burst::<0>(&runtime, 5).await;
    let report = format!("{:?}", node.leave(Duration::from_secs(5)).await);
    assert!(report.contains("lost 4 of the events of topic 'zero': they were left"), "{report}");
    assert!(report.contains("lost 1 of the events of topic 'zero': their handler"), "{report}");
}

/// An optional module that fails, and never starts again. It counts its attempts.
struct Down(watch::Sender<usize>);

impl Module for Down {
    fn name(&self) -> &str {
        "down"
    }

    fn is_optional(&self) -> bool {
        true
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        fail_at(module, || sleep(MOMENT));
        Handling::slow::<0>().on_register(module)
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.0.send_modify(|starts| *starts += 1);
        if *self.0.borrow() == 1 { Ok(()) } else { Err(Failure::new("no")) }
    }
}

#[tokio::test(start_paused = true)]
async fn an_optional_module_that_is_down_makes_no_publisher_wait() {
    let [a, b] = nodes().await;
    let (counter, mut starts) = watch::channel(0);
    let running = BareRuntime::new("shop").node(&b).module(move || Down(counter.clone()));
    let running = running.start().await.unwrap();
    timeout(SOON, starts.wait_for(|starts| *starts > 2)).await.unwrap().unwrap();
    assert!(a.topic::<Occurrence>("zero").unwrap().wait_for_subscribers(1, SOON).await);
    burst::<0>(&running, 100).await;
    burst::<0>(&empty(&a).await, 100).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(running.modules()[0].events_lost, 200 - 8);
}

#[tokio::test(start_paused = true)]
async fn a_module_that_is_down_makes_a_shutdown_unclean_only_with_queued_events() {
    for queued in [1, 0] {
        let (counter, mut starts) = watch::channel(0);
        let running = BareRuntime::new("shop").module(move || Down(counter.clone()));
        let running = running.start().await.unwrap();
        timeout(SOON, starts.wait_for(|starts| *starts > 2)).await.unwrap().unwrap();
        burst::<0>(&running, queued).await;
        let report = running.system().shutdown(SOON).await;
        assert_eq!(report.is_clean(), queued == 0, "{report}");
    }
}

/// The messages of flow control, for a node that answers as a test wants.
#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.EventRoom.1")]
enum Signal {
    Question(u64, Question),
    Answer(u64, Answer),
}

#[derive(Clone, Serialize, Deserialize)]
struct Question {
    from: String,
    topic: String,
    blocked: Option<Vec<String>>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Answer {
    room: Room,
    is_dropping: bool,
}

#[derive(Clone, Serialize, Deserialize)]
enum Room {
    For(u64),
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_stalls_publishers_only_once_and_only_if_its_queue_may_overflow() {
    for room in [u64::MAX, 8] {
        let [a, b] = nodes().await;
        let publisher = empty(&a).await;
        let topic = b.topic::<Occurrence>("zero").unwrap();
        let _events = topic.subscribe_with(8, Overflow::DropOldest).unwrap();
        let signals = |node| b.topic::<Signal>(&format!("umbel.event-room/{node}")).unwrap();
        let mut questions = signals("b").subscribe().unwrap();
        assert!(questions.wait_until_known(SOON).await);
        tokio::join!(burst::<0>(&publisher, 500), async {
            let Ok(Some(Signal::Question(id, _))) = timeout(SOON, questions.recv()).await else {
                panic!("no question")
            };
            assert!(signals("a").wait_for_subscribers(1, SOON).await);
            let answer = Answer { room: Room::For(room), is_dropping: false };
            signals("a").publish(Signal::Answer(id, answer)).await.unwrap();
        });
        let more = timeout(PUBLISH_WITHIN / 4, burst::<0>(&publisher, 500)).await;
        assert_eq!(more.is_err(), room == 8);
        sleep(PUBLISH_WITHIN).await;
        timeout(PUBLISH_WITHIN / 4, burst::<0>(&publisher, 2_000)).await.unwrap();
    }
}

tokio::task_local! {
    static TRACE: TraceContext;
}

/// Records the traces that are continued.
#[derive(Clone, Default)]
struct Continued(Arc<Mutex<Vec<TraceContext>>>);

impl Traces for Continued {
    fn current(&self) -> Option<TraceContext> {
        TRACE.try_with(Clone::clone).ok()
    }

    fn go_on(&self, _: &tracing::Span, with: &TraceContext) {
        self.0.lock().push(with.clone());
    }
}

#[tokio::test(start_paused = true)]
async fn handlers_on_all_nodes_continue_the_trace_of_the_publisher() {
    let continued = Continued::default();
    let system = || System::builder("shop").traces(continued.clone()).start();
    let [a, b] = nodes_with(|node| node.system(system())).await;
    let handler = Handling::slow::<0>();
    let (here, _there) = (handler.start(&a).await, handler.start(&b).await);
    let trace = TraceContext::new(7, 8, 1).unwrap();
    TRACE.scope(trace.clone(), burst::<0>(&here, 1)).await;
    burst::<0>(&here, 1).await;
    handler.until_handled(4).await;
    assert_eq!(*continued.0.lock(), [trace.clone(), trace]);
}
