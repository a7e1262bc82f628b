//! How other nodes see actors that cannot accept work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};
use umbel_actors::simple::ActorResult;
use umbel_actors::{Actor, ActorRef, Address, Backoff, Message, Reply, Strategy, Supervisor};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{
    Change, Health, HealthCheck, HealthConfig, LeastLoaded, MemoryNetwork, Node, Offer, Query,
    RegisterError, ResolveError,
};
use umbel_testkit::either::Either;

/// Time is paused, so it only advances when all tasks are idle.
const LONG: Duration = Duration::from_secs(600);
/// The tolerance for the time that the network and the runtime take.
const A_MOMENT: Duration = Duration::from_millis(10);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    Work(Duration),
    Life(Reply<u64>),
    Crash,
}

/// An actor that does nothing else while it works.
struct Worker(u64);

impl Actor for Worker {
    type Msg = Job;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Job>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Job>, job: Job, (): &mut ()) -> ActorResult {
        match job {
            Job::Work(time) => tokio::time::sleep(time).await,
            Job::Life(reply) => reply.send(self.0),
            Job::Crash => return Err("told to".into()),
        }
        Ok(())
    }
}

/// Two linked nodes with a worker on `a`.
struct Pair {
    a: Node,
    b: Node,
    worker: Address<Job>,
}

impl Pair {
    async fn new() -> Self {
        let network = MemoryNetwork::new();
        let a = start(&network, "a", &[]).await;
        let b = start(&network, "b", &["a"]).await;
        assert!(b.wait_for_peers(1, LONG).await);
        let worker = a.system().spawn_either(Worker(1), ()).await.unwrap();
        Self { a, b, worker }
    }

    async fn register(&self, offer: Offer) {
        self.a.register_with("worker", &self.worker, offer).await.unwrap();
    }

    /// Waits until `b` sees the worker with this health.
    async fn is_seen(&self, health: Health) {
        let mut all = self.b.discovery::<Job>(Query::name("worker").whatever_health());
        let seen = async {
            while all.instances().first().is_none_or(|it| it.health != health) {
                all.changed().await;
            }
        };
        timeout(LONG, seen).await.unwrap_or_else(|_| panic!("never {health}: {all:?}"));
    }

    fn found(&self) -> usize {
        self.b.discover::<Job>("worker").len()
    }
}

async fn start(network: &MemoryNetwork, name: &str, seeds: &[&str]) -> Node {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    let transport = network.transport(identity);
    let builder = crate::builder().transport(transport).listen(name).join(seeds.iter().copied());
    builder.start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_stuck_actor_leaves_discovery_within_two_intervals_and_returns_when_it_makes_progress() {
    let pair = Pair::new().await;
    pair.register(Offer::default()).await;
    let mut discovery = pair.b.discovery::<Job>("worker");
    if discovery.instances().is_empty() {
        assert!(matches!(discovery.changed().await, Change::Added(_)));
    }
    for _ in 0..5 {
        let stuck = Instant::now();
        pair.worker.tell(Job::Work(Duration::from_secs(60))).await.unwrap();
        assert!(matches!(discovery.changed().await, Change::Removed(_)));
        let took = stuck.elapsed();
        assert!(took <= 2 * HealthConfig::default().interval + A_MOMENT, "{took:?}");
        assert_eq!(pair.found(), 0);
        pair.is_seen(Health::Unhealthy).await;
        assert!(matches!(discovery.changed().await, Change::Added(_)));
        let took = stuck.elapsed();
        assert!(took <= Duration::from_secs(60) + HealthConfig::default().interval + A_MOMENT);
        // Start each round at another phase of the check interval.
        tokio::time::sleep(Duration::from_millis(1_700)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_is_busy_for_less_than_the_timeout_stays_in_discovery() {
    let pair = Pair::new().await;
    pair.register(Offer::default()).await;
    pair.is_seen(Health::Healthy).await;
    let mut discovery = pair.b.discovery::<Job>("worker");
    for _ in 0..100 {
        pair.worker.tell(Job::Work(Duration::from_millis(900))).await.unwrap();
    }
    let changed = timeout(Duration::from_secs(80), discovery.changed()).await;
    assert!(changed.is_err(), "{changed:?}");
}

#[tokio::test(start_paused = true)]
async fn resolving_a_name_without_healthy_actors_returns_not_healthy() {
    let pair = Pair::new().await;
    pair.register(Offer::default()).await;
    pair.worker.tell(Job::Work(LONG)).await.unwrap();
    pair.is_seen(Health::Unhealthy).await;
    let waited = Duration::from_secs(1);
    let answer = pair.b.resolve_within::<Job>(waited, "worker").await;
    let why = ResolveError::NotHealthy { name: "worker".into(), registered: 1, waited };
    assert_eq!(answer.err(), Some(why));
}

#[tokio::test(start_paused = true)]
async fn with_a_custom_check_an_actor_is_starting_until_the_check_passes() {
    let pair = Pair::new().await;
    let is_ready = Arc::new(AtomicBool::new(false));
    let asked = Arc::new(AtomicU64::new(0));
    let check = HealthCheck::custom({
        let (is_ready, asked) = (is_ready.clone(), asked.clone());
        move || {
            let (is_ready, asked) = (is_ready.clone(), asked.clone());
            async move {
                asked.fetch_add(1, Ordering::Relaxed);
                is_ready.load(Ordering::Relaxed)
            }
        }
    });
    let health = HealthConfig { passes: 2, ..HealthConfig::default() };
    pair.register(Offer { check, health, ..Offer::default() }).await;
    pair.is_seen(Health::Starting).await;
    assert_eq!(pair.found(), 0);
    is_ready.store(true, Ordering::Relaxed);
    pair.is_seen(Health::Healthy).await;
    assert_eq!(pair.found(), 1);
    is_ready.store(false, Ordering::Relaxed);
    pair.is_seen(Health::Unhealthy).await;
    // An actor that was unregistered is no longer checked.
    pair.a.unregister("worker", &pair.worker).await;
    let before = asked.load(Ordering::Relaxed);
    tokio::time::sleep(umbel_testkit::size(LONG / 10, LONG)).await;
    assert_eq!(asked.load(Ordering::Relaxed), before);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_check_only_fails_that_check() {
    let pair = Pair::new().await;
    let check = HealthCheck::custom(|| async { panic!("on purpose") });
    pair.register(Offer { check, ..Offer::default() }).await;
    pair.is_seen(Health::Unhealthy).await;
    pair.register(Offer::default()).await;
    pair.is_seen(Health::Healthy).await;
}

#[tokio::test(start_paused = true)]
async fn a_hanging_check_fails_and_is_dropped() {
    let pair = Pair::new().await;
    let running = Arc::new(());
    let check = HealthCheck::custom({
        let running = running.clone();
        move || {
            let running = running.clone();
            async move {
                std::future::pending::<()>().await;
                drop(running);
                true
            }
        }
    });
    pair.register(Offer { check, ..Offer::default() }).await;
    pair.is_seen(Health::Unhealthy).await;
    tokio::time::sleep(umbel_testkit::size(LONG / 10, LONG)).await;
    // The test's reference, the closure's, and at most that of one running check.
    assert!(Arc::strong_count(&running) <= 3, "{}", Arc::strong_count(&running));
}

#[tokio::test(start_paused = true)]
async fn an_actor_without_a_check_is_always_healthy() {
    let pair = Pair::new().await;
    pair.register(Offer { check: HealthCheck::None, ..Offer::default() }).await;
    pair.is_seen(Health::Healthy).await;
    pair.worker.tell(Job::Work(LONG)).await.unwrap();
    tokio::time::sleep(LONG / 2).await;
    assert_eq!(pair.found(), 1);
}

#[tokio::test(start_paused = true)]
async fn with_restart_unhealthy_a_stuck_child_is_restarted_by_its_supervisor() {
    let Pair { a, b, .. } = Pair::new().await;
    let lives = Arc::new(AtomicU64::new(0));
    let child = a.system().child_either("child", {
        let lives = lives.clone();
        move || (Worker(lives.fetch_add(1, Ordering::Relaxed) + 1), ())
    });
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = a.system().supervise(tree).await.unwrap();
    let health = HealthConfig { restart_unhealthy: true, ..HealthConfig::default() };
    a.register_with("child", &address, Offer { health, ..Offer::default() }).await.unwrap();
    let remote = b.resolve::<Job>("child").await.unwrap();
    let mut discovery = b.discovery::<Job>("child");
    let stuck = Instant::now();
    remote.tell(Job::Work(LONG)).await.unwrap();
    assert!(matches!(discovery.changed().await, Change::Removed(_)));
    assert!(matches!(discovery.changed().await, Change::Added(_)));
    assert!(stuck.elapsed() <= 3 * HealthConfig::default().interval + A_MOMENT);
    assert_eq!(remote.ask(Job::Life).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn an_actor_in_its_back_off_is_not_picked_on_any_node_until_it_has_restarted() {
    const BACKOFF: Duration = Duration::from_secs(60);
    let Pair { a, b, .. } = Pair::new().await;
    let checks = [HealthCheck::Mailbox, HealthCheck::None, HealthCheck::custom(async || true)];
    for (number, check) in checks.into_iter().enumerate() {
        let name = format!("worker {number}");
        let mut tree = Supervisor::new("tree", Strategy::OneForOne);
        let mut workers = Vec::new();
        for place in 0..2 {
            let child =
                a.system().child_either(format!("{name}.{place}"), move || (Worker(place), ()));
            workers.push(child.handle().clone());
            tree = tree.child(child.backoff(Backoff::constant(BACKOFF)));
        }
        let _tree = a.system().supervise(tree).await.unwrap();
        for worker in &workers {
            let tags = [worker.to_string()].into();
            let offer = Offer { check: check.clone(), tags, ..Offer::default() };
            a.register_with(&name, worker, offer).await.unwrap();
        }
        let mut found = [a.discovery::<Job>(&name), b.discovery::<Job>(&name)];
        tokio::time::sleep(A_MOMENT).await;
        // The other worker has queued work, which lasts longer than the back-off.
        for _ in 0..20 {
            workers[1].tell(Job::Work(Duration::from_millis(900))).await.unwrap();
        }
        let (end, crashed) = (workers[0].watch(), Instant::now());
        workers[0].tell(Job::Crash).await.unwrap();
        end.await;
        let mut picks = |index: usize| {
            let crashed = workers[0].to_string();
            let mut pick = || found[index].pick(&mut LeastLoaded).unwrap().tags.contains(&crashed);
            (0..100).filter(|_| pick()).count()
        };
        assert_eq!(picks(0), 0, "{check:?}: the actor's own node notices at once");
        tokio::time::sleep(A_MOMENT).await;
        assert_eq!(picks(1), 0, "{check:?}: the other node is notified at once");
        while crashed.elapsed() + Duration::from_secs(1) < BACKOFF {
            tokio::time::sleep(Duration::from_millis(700)).await;
            assert_eq!((picks(0), picks(1)), (0, 0), "{check:?} after {:?}", crashed.elapsed());
        }
        assert_eq!(workers[0].ask_within(BACKOFF, Job::Life).await, Ok(0));
        tokio::time::sleep(A_MOMENT).await;
        assert!(picks(0) > 0 && picks(1) > 0, "{check:?}: it has started again");
    }
}

#[tokio::test(start_paused = true)]
async fn a_draining_actor_gets_no_new_work_and_stays_visible_in_the_registry() {
    let pair = Pair::new().await;
    pair.register(Offer::default()).await;
    let remote = pair.b.resolve::<Job>("worker").await.unwrap();
    assert!(pair.a.drain("worker", &pair.worker).await);
    pair.is_seen(Health::Draining).await;
    assert_eq!(pair.found(), 0);
    let view = pair.b.registry_view();
    assert_eq!(view.entries[0].entry.health(), Health::Draining);
    assert_eq!(remote.ask(Job::Life).await, Ok(1), "its address still works");
    tokio::time::sleep(umbel_testkit::size(LONG / 10, LONG)).await;
    assert_eq!(pair.found(), 0, "it keeps draining");
    pair.register(Offer::default()).await;
    pair.is_seen(Health::Healthy).await;
    assert!(!pair.a.drain("nobody", &pair.worker).await);
    pair.register(Offer { check: HealthCheck::None, ..Offer::default() }).await;
    assert!(pair.a.drain("worker", &pair.worker).await);
    pair.is_seen(Health::Draining).await;
}

#[tokio::test(start_paused = true)]
async fn with_an_invalid_health_config_registration_fails() {
    let pair = Pair::new().await;
    let health = HealthConfig { failures: 0, ..HealthConfig::default() };
    for check in [HealthCheck::Mailbox, HealthCheck::None] {
        let offer = Offer { check, health: health.clone(), ..Offer::default() };
        let refused = pair.a.register_with("worker", &pair.worker, offer).await;
        assert!(matches!(refused, Err(RegisterError::Health(_))), "{refused:?}");
    }
    let refused = pair.a.register("", &pair.worker).await;
    assert!(matches!(refused, Err(RegisterError::NoName)));
    assert!(pair.a.registry_view().entries.is_empty());
}

#[tokio::test(start_paused = true)]
async fn least_loaded_picks_the_actor_with_the_shortest_queue() {
    let Pair { a, b, worker: busy } = Pair::new().await;
    let idle = a.system().spawn_either(Worker(2), ()).await.unwrap();
    for worker in [&busy, &idle] {
        // Without checks, the worker is picked only by its load.
        let offer = Offer { check: HealthCheck::None, ..Offer::default() };
        a.register_with("worker", worker, offer).await.unwrap();
    }
    for _ in 0..100 {
        busy.tell(Job::Work(Duration::from_secs(1))).await.unwrap();
    }
    let mut workers = b.discovery::<Job>("worker");
    let has_load =
        |least| b.discover::<Job>("worker").iter().any(|it| it.load.messages_least() >= least);
    umbel_testkit::until(LONG, "the load is known", async || has_load(64)).await;
    for _ in 0..20 {
        let address = workers.pick(&mut LeastLoaded).unwrap().address.clone();
        assert_eq!(address.ask(Job::Life).await, Ok(2));
    }
    umbel_testkit::until(LONG, "no load is left", async || !has_load(1)).await;
}

#[tokio::test(start_paused = true)]
async fn health_checks_stop_with_their_node() {
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    let pair = Pair::new().await;
    for name in ["one", "other"] {
        let check = HealthCheck::custom(std::future::pending);
        let offer = Offer { check, ..Offer::default() };
        pair.a.register_with(name, &pair.worker, offer).await.unwrap();
    }
    tokio::time::sleep(A_MOMENT).await;
    pair.a.system().shutdown(Duration::ZERO).await;
    pair.b.leave(Duration::from_secs(1)).await;
    umbel_testkit::until(LONG, "every task has ended", async || tasks() <= before).await;
}
