//! The end of a watched actor follows the messages and answers that it sent.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, AskError, Exit, Message, Myself, Reply, Watch,
};
use umbel_cluster::protocol::{Identity, Lane};
use umbel_cluster::{MemoryNetwork, Node, NodeConfig};
use umbel_testkit::either::Either;

use super::{SOON, end, until_watched};
use crate::valve::Valve;

const SMALL: usize = 1000;
/// A size that fits into no frame of the data lane.
const LARGE: usize = 2 << 20;

/// A wait on the paused clock. It expires only after all tasks have become idle.
const MOMENT: Duration = Duration::from_millis(100);

/// The last job of a worker, which stops after it.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    /// Tells up to `count` results, and gives up when a result finds no credit.
    Tell {
        boss: Address<Report>,
        count: usize,
        bytes: usize,
    },
    Answer(usize, Reply<String>),
    Fail(String),
}

/// An actor that counts the results that it has sent.
struct Worker(Arc<AtomicUsize>);

impl Actor for Worker {
    type Msg = Job;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Job>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Job>, job: Job, (): &mut ()) -> ActorResult {
        match job {
            Job::Tell { boss, count, bytes } => {
                for _ in 0..count {
                    let result = Report::Result("x".repeat(bytes));
                    let Ok(told) = timeout(MOMENT, boss.tell(result)).await else { break };
                    told.unwrap();
                    self.0.fetch_add(1, Ordering::Relaxed);
                }
            }
            Job::Answer(bytes, reply) => reply.send("x".repeat(bytes)),
            Job::Fail(why) => return Err(why.into()),
        }
        myself.address().stop();
        Ok(())
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Report {
    Result(String),
    Count(Reply<usize>),
    /// Stops the boss from reading its mailbox until it is notified.
    Rest,
}

/// An actor that counts the results that it has received.
struct Boss(Arc<Notify>);

impl Actor for Boss {
    type Msg = Report;
    type State = usize;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Report>, (): ()) -> Result<usize, ActorProcessingErr> {
        Ok(0)
    }

    async fn handle(&self, _: ActorRef<Report>, report: Report, count: &mut usize) -> ActorResult {
        match report {
            Report::Result(_) => *count += 1,
            Report::Count(reply) => reply.send(*count),
            Report::Rest => self.0.notified().await,
        }
        Ok(())
    }
}

/// A worker on node `a`, and its boss on node `b`.
struct Pair {
    network: MemoryNetwork,
    a: Node,
    b: Node,
    /// Holds back the bytes from `a` to `b`.
    valve: Valve,
    /// The address of the worker on `a`.
    local: Address<Job>,
    /// The address of the worker on `b`.
    worker: Address<Job>,
    sent: Arc<AtomicUsize>,
    boss: Address<Report>,
    wake_boss: Arc<Notify>,
}

impl Pair {
    async fn new() -> Self {
        Self::with(NodeConfig::default(), NodeConfig::default()).await
    }

    async fn with(a: NodeConfig, b: NodeConfig) -> Self {
        let network = MemoryNetwork::new();
        let transport = |name: &str| {
            network.transport(Identity::new("jobs".parse().unwrap(), name.parse().unwrap()))
        };
        let valve = Valve::new(transport("b"));
        let a = crate::builder().transport(transport("a")).config(a).listen("a");
        let a = a.start().await.unwrap();
        let b = crate::builder().transport(valve.clone()).config(b).listen("b").join(["a"]);
        let b = b.start().await.unwrap();
        let (sent, wake_boss) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
        let local = a.system().spawn_either(Worker(sent.clone()), ()).await.unwrap();
        a.register("worker", &local).await.unwrap();
        let worker = b.resolve("worker").await.unwrap();
        let boss = b.system().spawn_either(Boss(wake_boss.clone()), ()).await.unwrap();
        Self { network, a, b, valve, local, worker, sent, boss, wake_boss }
    }

    /// Watches the worker from `b`, and waits until `a` knows the watch.
    async fn watch(&self) -> Watch {
        let watch = self.worker.watch();
        until_watched(&self.a, &self.b, "the watch").await;
        watch
    }

    /// Holds back the lane that carries results of this size, and returns it.
    async fn hold(&self, bytes: usize) -> Lane {
        let lane = if bytes == LARGE { Lane::Bulk } else { Lane::Data };
        if lane == Lane::Bulk {
            // A large answer of another worker opens the lane.
            let other = self.a.system().spawn_either(Worker(Arc::default()), ()).await.unwrap();
            self.a.register("other", &other).await.unwrap();
            let other = self.b.resolve::<Job>("other").await.unwrap();
            other.ask(|reply| Job::Answer(LARGE, reply)).await.unwrap();
        }
        self.valve.hold(lane);
        lane
    }

    /// Lets the worker tell its results, and waits until it has stopped.
    async fn work(&self, count: usize, bytes: usize) {
        let stopped = self.local.watch();
        self.worker.tell(Job::Tell { boss: self.boss.clone(), count, bytes }).await.unwrap();
        assert_eq!(end(stopped).await, Exit::Stopped);
    }

    /// Checks that a watch waits for the held lane. Then releases the lane and returns the exit.
    async fn end_after_release(&self, mut watch: Watch) -> Exit {
        let early = timeout(MOMENT, &mut watch).await;
        assert!(early.is_err(), "the end overtook the held lane: {early:?}");
        self.valve.release();
        end(watch).await
    }

    async fn received(&self) -> usize {
        self.boss.ask(Report::Count).await.unwrap()
    }
}

/// The number and size of the results for the data lane and for the bulk lane.
const LOADS: [(usize, usize); 2] = [(100, SMALL), (1, LARGE)];

#[tokio::test(start_paused = true)]
async fn the_end_of_an_actor_follows_its_small_messages() {
    let pair = Pair::new().await;
    let watch = pair.watch().await;
    pair.hold(SMALL).await;
    pair.work(100, SMALL).await;
    assert_eq!(pair.end_after_release(watch).await, Exit::Stopped);
    assert_eq!(pair.received().await, 100);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_actor_follows_its_large_message() {
    let pair = Pair::new().await;
    let watch = pair.watch().await;
    pair.hold(LARGE).await;
    pair.work(1, LARGE).await;
    assert_eq!(pair.end_after_release(watch).await, Exit::Stopped);
    assert_eq!(pair.received().await, 1);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_actor_follows_its_answer() {
    for bytes in [SMALL, LARGE] {
        let pair = Pair::new().await;
        let watch = pair.watch().await;
        pair.hold(bytes).await;
        let mut ask = pin!(pair.worker.ask(|reply| Job::Answer(bytes, reply)));
        assert!(timeout(MOMENT, &mut ask).await.is_err());
        assert_eq!(pair.end_after_release(watch).await, Exit::Stopped);
        assert_eq!(ask.now_or_never().expect("the answer has arrived").unwrap().len(), bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_begins_after_the_end_also_follows_the_messages() {
    for (count, bytes) in LOADS {
        let pair = Pair::new().await;
        pair.hold(bytes).await;
        pair.work(count, bytes).await;
        let watch = pair.watch().await;
        assert_eq!(pair.end_after_release(watch).await, Exit::NoSuchActor);
        assert_eq!(pair.received().await, count);
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_credit_is_used_up_the_end_follows_the_messages() {
    let pair = Pair::new().await;
    let watch = pair.watch().await;
    pair.hold(SMALL).await;
    pair.work(usize::MAX, SMALL).await;
    assert_eq!(pair.end_after_release(watch).await, Exit::Stopped);
    assert_eq!(pair.received().await, pair.sent.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn the_end_does_not_wait_for_a_receiver_that_holds_all_its_credit() {
    for bytes in [SMALL, LARGE] {
        let pair = Pair::new().await;
        let watch = pair.watch().await;
        pair.boss.tell(Report::Rest).await.unwrap();
        pair.work(usize::MAX, bytes).await;
        assert_eq!(end(watch).await, Exit::Stopped);
        let sent = pair.sent.load(Ordering::Relaxed);
        assert!(sent * bytes > 1 << 20, "the worker gave up after {sent} results");
        pair.wake_boss.notify_one();
        assert_eq!(pair.received().await, sent);
    }
}

#[tokio::test(start_paused = true)]
async fn while_a_connection_is_replaced_the_end_follows_the_messages() {
    // The replacement begins before the held lane counts as stalled.
    let config = NodeConfig { link_age_max: Duration::from_secs(4), ..NodeConfig::default() };
    for (count, bytes) in LOADS {
        let pair = Pair::with(config.clone(), config.clone()).await;
        let watch = pair.watch().await;
        let lane = pair.hold(bytes).await;
        pair.work(count, bytes).await;
        pair.valve.until_renewed(lane).await;
        assert_eq!(pair.end_after_release(watch).await, Exit::Stopped);
        assert_eq!(pair.received().await, count);
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_node_leaves_the_watch_still_follows_the_messages() {
    for (count, bytes) in LOADS {
        let pair = Pair::new().await;
        let watch = pair.watch().await;
        pair.hold(bytes).await;
        pair.work(count, bytes).await;
        let mut leaving = pin!(pair.a.leave(SOON));
        let _ = timeout(MOMENT, &mut leaving).await;
        assert!(pair.b.linked().is_empty(), "the goodbye has arrived");
        // The link closed while the report of the end waited for the large message.
        let exit = if bytes == LARGE { Exit::NodeDown } else { Exit::Stopped };
        assert_eq!(pair.end_after_release(watch).await, exit);
        assert_eq!(pair.received().await, count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_link_completes_a_watch_at_once_although_messages_are_missing() {
    for (count, bytes) in LOADS {
        let pair = Pair::new().await;
        let mut watch = pair.watch().await;
        pair.hold(bytes).await;
        pair.work(count, bytes).await;
        assert!(timeout(MOMENT, &mut watch).await.is_err());
        let cut = Instant::now();
        assert!(pair.network.sever("a") > 0);
        assert_eq!((end(watch).await, cut.elapsed()), (Exit::NodeDown, Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_answer_whose_lane_does_not_open_is_refused_before_the_end() {
    let pair = Pair::new().await;
    let watch = pair.watch().await;
    pair.valve.block(Lane::Bulk);
    let patience = Duration::from_secs(3600);
    let mut ask = pin!(pair.worker.ask_within(patience, |reply| Job::Answer(LARGE, reply)));
    assert!(timeout(MOMENT, &mut ask).await.is_err());
    assert_eq!(timeout(Duration::from_secs(31), watch).await, Ok(Exit::Stopped));
    let refused = ask.now_or_never().expect("the ask has failed").unwrap_err();
    assert_eq!(refused, AskError::AnswerNotSent);
}

#[tokio::test(start_paused = true)]
async fn the_longest_reasons_for_the_most_watches_do_not_overflow_a_held_lane() {
    let pair = Pair::new().await;
    let watches: Vec<_> = (1..1 << 16).map(|_| pair.worker.watch()).collect();
    let last = pair.watch().await;
    pair.hold(SMALL).await;
    let why = "x".repeat(512);
    pair.worker.tell(Job::Fail(why.clone())).await.unwrap();
    assert_eq!(pair.end_after_release(last).await, Exit::Failed(why.clone()));
    for watch in watches {
        assert_eq!(end(watch).await, Exit::Failed(why.clone()));
    }
}

/// Holds back the control lane from `a` to `b`, and returns the address of the boss on `a`.
async fn boss_behind_slow_signals(pair: &Pair) -> Address<Report> {
    pair.b.register("boss", &pair.boss).await.unwrap();
    let boss = pair.a.resolve("boss").await.unwrap();
    pair.hold(LARGE).await;
    pair.valve.hold(Lane::Control);
    boss
}

#[tokio::test(start_paused = true)]
async fn a_tell_of_any_size_is_accepted_at_once_and_waits_only_for_an_earlier_watch() {
    for bytes in [SMALL, LARGE] {
        let pair = Pair::new().await;
        let boss = boss_behind_slow_signals(&pair).await;
        let tell = async || {
            boss.try_tell(Report::Result("x".repeat(bytes))).unwrap();
            tokio::time::sleep(MOMENT).await;
            pair.received().await
        };
        assert_eq!(tell().await, 1);
        let _watch = boss.watch();
        assert_eq!(tell().await, 1, "{bytes} bytes have overtaken the watch");
        pair.valve.release();
        assert_eq!(boss.ask(Report::Count).await, Ok(2));
    }
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct News;

#[tokio::test(start_paused = true)]
async fn a_publication_reaches_a_subscriber_whose_later_answer_has_arrived() {
    for bytes in [SMALL, LARGE] {
        let pair = Pair::new().await;
        boss_behind_slow_signals(&pair).await;
        let mut news = pair.a.topic::<News>("news").unwrap().subscribe().unwrap();
        let publish = async {
            pair.worker.ask(|reply| Job::Answer(bytes, reply)).await.unwrap();
            pair.b.topic("news").unwrap().publish(News).await.unwrap();
        };
        tokio::join!(publish, tokio::time::sleep(MOMENT).map(|()| pair.valve.release()));
        assert!(timeout(SOON, news.recv()).await.is_ok(), "{bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_tell_that_waits_for_a_watch_is_delivered_when_its_node_leaves() {
    let pair = Pair::new().await;
    let boss = boss_behind_slow_signals(&pair).await;
    let _watch = boss.watch();
    boss.try_tell(Report::Result(String::new())).unwrap();
    pair.a.leave(SOON).await;
    assert_eq!(pair.received().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_leave_reports_the_tells_that_it_could_not_write() {
    for (count, bytes) in [(10, 100 * SMALL), (1, LARGE)] {
        let pair = Pair::new().await;
        pair.hold(bytes).await;
        pair.work(count, bytes).await;
        let report = pair.a.leave(20 * MOMENT).await;
        assert_eq!(report.failed, ["the link with b (messages were not sent)"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_reports_the_tells_that_it_wrote_after_a_longer_pause_than_a_peer_waits() {
    let pair = Pair::new().await;
    pair.hold(100 * SMALL).await;
    pair.work(10, 100 * SMALL).await;
    let mut leaving = pin!(pair.a.leave(Duration::from_secs(100)));
    let _ = timeout(MOMENT, &mut leaving).await;
    tokio::time::advance(Duration::from_secs(31)).await;
    pair.valve.release();
    assert_eq!(leaving.await.failed, ["the link with b (messages may have been sent too late)"]);
}
