//! Watches: their cost, their ends, and their way through moves and lost links.

mod encoding;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};
use umbel::actors::Pool;
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::live::{Feed, FeedError};
use umbel::ownership::{EntityOptions, Ownership};
use umbel::{Node, System};

use crate::nodes::{SECOND, nodes, owners};

#[derive(Default, Serialize, Deserialize)]
struct Gauge {
    level: u32,
    runs: AtomicU32,
}

#[umbel::actor(entity(key = u32))]
impl Gauge {
    pub fn set(&mut self, level: u32) {
        self.level = level;
    }

    pub fn plus(&self, more: u32) -> u32 {
        self.runs.fetch_add(1, Ordering::Relaxed);
        self.level + more
    }

    pub async fn read(&mut self, gauge: GaugeRef) -> Option<FeedError> {
        gauge.plus(0).watch().recv().await.err()
    }

    pub fn pass_on(&self, gauge: GaugeRef) -> Feed<u32> {
        gauge.plus(0).watch()
    }

    pub fn runs(&self) -> u32 {
        self.runs.load(Ordering::Relaxed)
    }
}

/// A version in which `plus` can fail.
#[derive(Default)]
struct Other(u32);

#[umbel::actor(entity(key = u32), name = "Gauge")]
impl Other {
    pub fn set(&mut self, level: u32) {
        self.0 = level;
    }

    pub fn plus(&self, more: u32) -> Result<u32, String> {
        self.0.checked_add(more).ok_or_else(|| "too much".into())
    }
}

/// An actor that counts to 3 by a watch of itself.
struct Climber(u32);

#[umbel::actor]
impl Climber {
    pub fn climb(&self, context: &umbel::Context<Self>) {
        let me = context.me();
        context.attach(me.height().watch(), move |_| me.step().message());
    }

    pub fn step(&mut self) {
        self.0 = 3.min(self.0 + 1);
    }

    pub fn height(&self) -> u32 {
        self.0
    }
}

struct Mirror;

#[umbel::actor]
impl Mirror {
    pub fn echo(&self, value: Arc<u8>) -> Arc<u8> {
        value
    }
}

async fn next<T>(feed: &mut Feed<T>) -> Result<T, FeedError> {
    timeout(100 * SECOND, feed.recv()).await.expect("an item comes").map(Option::unwrap)
}

async fn assert_silent(feed: &mut Feed<u32>) {
    timeout(30 * SECOND, feed.recv()).await.unwrap_err();
}

async fn registered(node: &Node) -> GaugeRef {
    let gauge = GaugeRef::of(node.system().start(Gauge::default()).await.unwrap());
    gauge.register(node, "gauge").await.unwrap();
    gauge
}

async fn remote(nodes: &[Node; 2]) -> GaugeRef {
    registered(&nodes[0]).await;
    GaugeRef::resolve(&nodes[1], "gauge").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_readers_share_one_run_for_each_change() {
    let nodes = nodes().await;
    let gauge = remote(&nodes).await;
    let mut feeds: Vec<_> = (0..10_000).map(|_| gauge.plus(0).watch()).collect();
    for level in 0..3 {
        gauge.set(level).await.unwrap();
        assert!(join_all(feeds.iter_mut().map(next)).await.iter().all(|it| *it == Ok(level)));
        assert_eq!(gauge.runs().await, Ok(level + 1));
    }
    assert_silent(&mut feeds[0]).await;
    assert_eq!(gauge.runs().await, Ok(3));
    assert_eq!(next(&mut gauge.plus(10).watch()).await, Ok(12));
}

#[tokio::test(start_paused = true)]
async fn a_method_does_not_run_for_a_reader_that_does_not_read() {
    let nodes = nodes().await;
    let gauge = remote(&nodes).await;
    let mut feed = gauge.plus(0).watch();
    assert_eq!(next(&mut feed).await, Ok(0));
    for level in 1..=100 {
        gauge.set(level).await.unwrap();
        sleep(SECOND / 10).await;
    }
    assert_eq!(gauge.runs().await, Ok(1));
    for level in [7, 0] {
        gauge.set(level).await.unwrap();
        assert_eq!(next(&mut gauge.plus(0).watch()).await, Ok(level));
    }
    assert_silent(&mut feed).await;
}

#[tokio::test(start_paused = true)]
async fn a_dropped_watch_leaves_no_task_no_argument_and_no_answer() {
    let mirror = MirrorRef::of(System::new("test").start(Mirror).await.unwrap());
    let value = Arc::new(1);
    sleep(SECOND).await;
    let tasks = Handle::current().metrics().num_alive_tasks();
    next(&mut mirror.echo(value.clone()).watch()).await.unwrap();
    sleep(100 * SECOND).await;
    assert_eq!(
        (Arc::strong_count(&value), Handle::current().metrics().num_alive_tasks()),
        (1, tasks)
    );
}

#[tokio::test(start_paused = true)]
async fn a_pool_refuses_a_watch() {
    let pool = GaugeRef::of(System::new("test").start(Pool::new(2, Gauge::default)).await.unwrap());
    let end = next(&mut pool.plus(0).watch()).await;
    assert!(matches!(&end, Err(FeedError::Failed(why)) if why.contains("pool")), "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn a_watch_of_an_address_ends_with_its_actor_or_its_node() {
    for leaves in [false, true] {
        let [a, b] = nodes().await;
        let gauge = registered(&a).await;
        let far = GaugeRef::resolve(&b, "gauge").await.unwrap();
        let mut feeds = [gauge.plus(0).watch(), far.plus(0).watch()];
        join_all(feeds.iter_mut().map(next)).await;
        assert!(if leaves { a.leave(30 * SECOND).await.is_clean() } else { gauge.as_ref().kill() });
        for feed in &mut feeds {
            assert!(matches!(next(feed).await, Err(FeedError::Interrupted(_))));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_of_a_name_turns_to_the_next_actor_although_the_first_still_runs() {
    let [a, b] = nodes().await;
    let first = registered(&a).await;
    first.set(1).await.unwrap();
    let mut feed = GaugeRef::follow(&b, "gauge").plus(0).watch();
    assert_eq!(next(&mut feed).await, Ok(1));
    a.unregister("gauge", first.as_ref().address().unwrap()).await;
    registered(&a).await;
    assert_eq!(next(&mut feed).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_change_while_the_link_is_lost_arrives_after_its_return() {
    let network = MemoryNetwork::new();
    let node = |name: &str| {
        let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
        Node::builder().transport(network.transport(identity)).listen(name)
    };
    let a = node("a").start().await.unwrap();
    let b = node("b").join(["a"]).start().await.unwrap();
    let gauge = registered(&a).await;
    let mut feed = GaugeRef::resolve(&b, "gauge").await.unwrap().plus(0).watch();
    for level in 0..4 {
        gauge.set(level).await.unwrap();
        assert_eq!(next(&mut feed).await, Ok(level));
        assert!(network.sever("a") + network.sever("b") > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_follows_a_version_that_returns_a_result_and_fails_for_a_missing_method() {
    let [a, b] = nodes().await;
    OtherRef::of(a.system().start(Other(0)).await.unwrap()).register(&a, "gauge").await.unwrap();
    let gauge = GaugeRef::resolve(&b, "gauge").await.unwrap();
    let mut feed = gauge.plus(0).watch();
    for level in 0..25 {
        gauge.set(level).await.unwrap();
        assert_eq!(next(&mut feed).await, Ok(level));
    }
    assert!(matches!(next(&mut gauge.runs().watch()).await, Err(FeedError::Failed(_))));
    assert!(matches!(next(&mut gauge.plus(u32::MAX).watch()).await, Err(FeedError::Failed(_))));
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_expects_a_result_runs_a_version_without_one_only_after_a_change() {
    let [a, b] = nodes().await;
    let gauge = registered(&a).await;
    let mut feed = OtherRef::resolve(&b, "gauge").await.unwrap().plus(0).watch();
    for level in 0..3 {
        gauge.set(level).await.unwrap();
        assert_eq!(next(&mut feed).await, Ok(Ok(level)));
    }
    timeout(30 * SECOND, feed.recv()).await.unwrap_err();
    assert_eq!(gauge.runs().await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn watches_follow_entities_and_a_singleton_through_a_leave_and_a_crash() {
    for leaves in [true, false] {
        let nodes = nodes().await;
        let [a, b] = owners(&nodes).await;
        let options = || EntityOptions::<Gauge>::new().shards(4).move_states();
        b.entities_with("gauges", options()).await.unwrap();
        b.singleton("one", Gauge::default).await.unwrap();
        let entities = a.entities_with("gauges", options()).await.unwrap();
        let mut gauges: Vec<_> = (0..12).map(|key| GaugeRef::entity(&entities, key)).collect();
        gauges.push(GaugeRef::of(a.singleton("one", Gauge::default).await.unwrap()));
        let mut feeds: Vec<_> = gauges.iter().map(|it| it.plus(0).watch()).collect();
        join_all(feeds.iter_mut().map(next)).await;
        let end = async {
            if leaves {
                let report = nodes[1].leave(30 * SECOND).await;
                assert!(report.is_clean(), "{report:?}");
            } else {
                nodes[1].system().shutdown(Duration::ZERO).await;
            }
            sleep(40 * SECOND).await;
            for gauge in &gauges {
                gauge.set(5).await.unwrap();
            }
        };
        let (levels, ()) = tokio::join!(join_all(feeds.iter_mut().map(next)), end);
        assert_eq!(levels, vec![Ok(5); 13]);
    }
}

/// Runs entities on one node, and returns a function that gives their handles on another.
async fn entities(
    [a, b]: &[Ownership; 2],
    options: EntityOptions<Gauge>,
) -> impl Fn(u32) -> GaugeRef {
    a.entities_with("gauges", options.shards(1).workers(1)).await.unwrap();
    let entities = b.find_entities::<Gauge>("gauges").await.unwrap().unwrap();
    move |key| GaugeRef::entity(&entities, key)
}

#[tokio::test(start_paused = true)]
async fn an_entity_is_passivated_only_after_its_watch_was_dropped() {
    let owners = owners(&nodes().await).await;
    let gauge = entities(&owners, EntityOptions::new().passivate_after(SECOND)).await(1);
    gauge.set(1).await.unwrap();
    let mut feed = gauge.plus(0).watch();
    assert_eq!(next(&mut feed).await, Ok(1));
    assert_silent(&mut feed).await;
    drop(feed);
    sleep(10 * SECOND).await;
    assert_eq!(gauge.plus(0).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_watched_entity_is_evicted_last_and_its_watch_then_ends() {
    let owners = owners(&nodes().await).await;
    let gauge = entities(&owners, EntityOptions::new().entities_max(2)).await;
    let mut feeds = [0, 1, 2].map(|key| gauge(key).plus(0).watch());
    next(&mut feeds[0]).await.unwrap();
    for key in 10..20 {
        gauge(key).set(1).await.unwrap();
    }
    assert_silent(&mut feeds[0]).await;
    join_all(feeds[1..].iter_mut().map(next)).await;
    assert!(matches!(next(&mut feeds[0]).await, Err(FeedError::Interrupted(_))));
}

#[tokio::test(start_paused = true)]
async fn beyond_the_signals_of_a_link_calls_and_watches_still_work() {
    let owners = owners(&nodes().await).await;
    let gauge = entities(&owners, EntityOptions::new()).await;
    let last = 1 << 15;
    let mut feeds: Vec<_> = (0..last).map(|key| gauge(key).plus(0).watch()).collect();
    for feeds in feeds.chunks_mut(256) {
        assert!(join_all(feeds.iter_mut().map(next)).await.iter().all(Result::is_ok));
    }
    let mut feed = gauge(last).plus(0).watch();
    assert_eq!(next(&mut feed).await, Ok(0));
    assert_silent(&mut feed).await;
    assert!(gauge(last).runs().await.unwrap() > 1, "the last watch has got a signal");
    gauge(last).set(1).await.unwrap();
    assert_eq!(next(&mut feed).await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn readers_on_other_threads_reach_the_last_value_and_never_go_back() {
    let gauge = GaugeRef::of(System::new("test").start(Gauge::default()).await.unwrap());
    for round in 1..=50 {
        let readers = [(); 8].map(|()| {
            let mut feed = gauge.plus(0).watch();
            tokio::spawn(async move {
                let mut last = None;
                while last != Some(100 * round) {
                    let level = next(&mut feed).await.ok();
                    assert!(level > last);
                    last = level;
                }
            })
        });
        for level in 100 * (round - 1)..=100 * round {
            gauge.set(level).await.unwrap();
        }
        assert!(join_all(readers).await.iter().all(Result::is_ok));
    }
}

#[test]
fn a_new_reader_gets_no_answer_that_was_on_its_way_during_its_own_call() {
    // The task of the watch pauses while the actor runs.
    let [host, readers] = [(); 2]
        .map(|()| Builder::new_current_thread().enable_time().start_paused(true).build().unwrap());
    let started = host.block_on(async { System::new("test").start(Gauge::default()).await });
    let gauge = GaugeRef::of(started.unwrap());
    let watch = || gauge.plus(0).within(3600 * SECOND).watch();
    let mut first = watch();
    readers.block_on(assert_silent(&mut first));
    host.block_on(async {
        assert_eq!(gauge.runs().await, Ok(1));
        gauge.set(1).await.unwrap();
    });
    let mut second = watch();
    readers.block_on(assert_silent(&mut second));
    host.block_on(async { assert_eq!(gauge.runs().await, Ok(2)) });
    assert_eq!(readers.block_on(next(&mut second)), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_turn_cannot_wait_for_a_watch_of_its_own_actor_but_can_return_it() {
    let nodes = nodes().await;
    let owners = owners(&nodes).await;
    let entity = entities(&owners, EntityOptions::new()).await;
    for gauge in [remote(&nodes).await, entity(1)] {
        let end = gauge.read(gauge.clone()).await.unwrap();
        assert!(matches!(&end, Some(FeedError::Failed(why)) if why.contains("itself")), "{end:?}");
        assert_eq!(gauge.read(entity(2)).await, Ok(None));
        assert_eq!(next(&mut gauge.pass_on(gauge.clone()).await.unwrap()).await, Ok(0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_can_attach_a_watch_of_itself() {
    let climber = ClimberRef::of(System::new("test").start(Climber(0)).await.unwrap());
    climber.climb().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(climber.height().await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_watch_follows_an_entity_from_a_version_that_returns_a_result_to_one_that_does_not() {
    let nodes = nodes().await;
    let [new, old] = owners(&nodes).await;
    old.entities_with("gauges", EntityOptions::<Other>::new().shards(1)).await.unwrap();
    let entities = new.entities_with("gauges", EntityOptions::<Gauge>::new().shards(1));
    let gauge = GaugeRef::entity(&entities.await.unwrap(), 1);
    gauge.runs().await.unwrap_err();
    let mut feed = gauge.plus(0).watch();
    for level in 0..15 {
        gauge.set(level).await.unwrap();
        assert_eq!(next(&mut feed).await, Ok(level));
    }
    let (level, report) = tokio::join!(next(&mut feed), nodes[1].leave(30 * SECOND));
    assert!(report.is_clean(), "{report:?}");
    assert_eq!(level, Ok(0));
}
