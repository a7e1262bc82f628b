//! Faults of programs and configurations, on nodes in memory with a simulated clock.

mod answers;
mod narrow;

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Message, Overflow, Reply, SpawnOptions, Strategy, Supervisor};
use umbel_cluster::certs::rustls::pki_types::UnixTime;
use umbel_cluster::observe::schema::{Finding, Request};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{
    Authority, Connection, Credentials, HealthCheck, HealthConfig, IssueOptions, Listener,
    MemoryNetwork, MemoryTransport, Node, NodeBuilder, Observe, Offer, Permission, Transport,
    TransportError,
};

use super::{SECOND, ask, named, only, watch};

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    Take(u64, String),
    Fail,
}

fn take(ms: u64) -> Job {
    Job::Take(ms, String::new())
}

struct Worker;

impl Actor for Worker {
    type Message = Job;

    async fn handle(&mut self, job: Job, _: &mut Context<Self>) -> ActorResult {
        let Job::Take(ms, _) = job else { return Err("no such currency".into()) };
        sleep(Duration::from_millis(ms)).await;
        Ok(())
    }
}

fn transport(network: &MemoryNetwork, cluster: &str, name: &str) -> MemoryTransport {
    network.transport(Identity::new(cluster.parse().unwrap(), name.parse().unwrap()))
}

fn node(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let observe = Observe::new().without_socket().allow(Permission::Reload);
    Node::builder()
        .transport(transport(network, "dev", name))
        .listen(format!("{name}:1"))
        .join(["a:1"])
        .version("1")
        .observe(observe)
}

struct Pair {
    network: MemoryNetwork,
    a: Node,
    b: Node,
}

impl Pair {
    async fn start() -> Self {
        let network = MemoryNetwork::new();
        let (a, b) = (
            node(&network, "a").start().await.unwrap(),
            node(&network, "b").start().await.unwrap(),
        );
        assert!(a.wait_for_members(1, SECOND * 10).await);
        Self { network, a, b }
    }

    /// Starts and registers the actor `worker` on `b`.
    async fn worker(&self) -> Address<Job> {
        let options = SpawnOptions {
            name: Some("worker".into()),
            mailbox_capacity: Some(4),
            ..SpawnOptions::default()
        };
        let worker = self.b.system().start_with(options, Worker).await.unwrap();
        self.b.register("worker", &worker).await.unwrap();
        worker
    }
}

/// Runs a program without its fault, when no rule may speak, and then with it.
async fn both(program: impl AsyncFn(&Pair, bool)) -> Vec<(u64, Finding)> {
    let mut seen = Vec::new();
    for is_faulty in [false, true] {
        only(&seen, &[]);
        let pair = Pair::start().await;
        program(&pair, is_faulty).await;
        seen = watch(&pair.a, 8).await;
    }
    seen
}

fn feed(worker: Address<Job>, every_ms: u64, job: Job) {
    tokio::spawn(async move {
        for _ in 0..200 {
            let _ = worker.tell(job.clone()).await;
            sleep(Duration::from_millis(every_ms)).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_slow_actor_has_a_full_mailbox_with_its_senders_counted() {
    let seen = both(async |pair, is_slow| {
        let worker = pair.worker().await;
        (0..3).for_each(|_| feed(worker.clone(), 30, take(if is_slow { 470 } else { 1 })));
    })
    .await;
    assert!(named(&seen, ["mailbox_full", "worker"], 0).title.contains("3 senders"));
    only(&seen, &["mailbox_full"]);
}

#[tokio::test(start_paused = true)]
async fn an_actor_in_one_message_for_two_seconds_is_stuck() {
    let seen = both(async |pair, hangs| {
        feed(pair.worker().await, 1000, take(if hangs { 60_000 } else { 1100 }))
    })
    .await;
    named(&seen, ["stuck", "worker"], 2000);
}

#[tokio::test(start_paused = true)]
async fn a_stuck_actor_with_methods_is_shown_with_the_one_that_it_is_in() {
    struct Oven;

    #[umbel::actor]
    impl Oven {
        pub async fn bake(&self) {
            sleep(SECOND * 60).await;
        }

        pub fn clean(&self) {}
    }

    let pair = Pair::start().await;
    let options = SpawnOptions { name: Some("oven".into()), ..SpawnOptions::default() };
    let oven = OvenRef::of(pair.b.system().start_with(options, Oven).await.unwrap());
    oven.bake().tell().await.unwrap();
    oven.clean().tell().await.unwrap();
    let seen = watch(&pair.a, 5).await;
    assert!(named(&seen, ["stuck", "oven"], 2000).title.contains("has been in Oven::bake for"));
    let actors = ask(&pair.a, Request::get("actors")).await.data.actors;
    assert_eq!(actors.iter().find(|it| it.name == "oven").unwrap().method, "Oven::bake");
}

#[tokio::test(start_paused = true)]
async fn a_failing_child_repeats_its_failure_nears_the_limit_and_ends_its_tree() {
    let seen = both(async |pair, fails| {
        let system = pair.b.system();
        let own = system.clone();
        let orders = move || {
            Supervisor::new("orders", Strategy::OneForOne)
                .intensity(3, SECOND * 60)
                .child(own.supervised("pricing", || Worker))
        };
        let shop = Supervisor::new("shop", Strategy::RestForOne)
            .intensity(0, SECOND)
            .child(system.supervised("store", || Worker));
        let shop = shop
            .child(umbel_actors::ChildSpec::supervisor("orders", orders))
            .child(system.supervised("mail", || Worker));
        system.supervise(shop).await.unwrap();
        let address = system.whereis::<Job>("pricing").unwrap();
        tokio::spawn(async move {
            for wait_ms in [0, 300, 700, 4000] {
                sleep(Duration::from_millis(wait_ms)).await;
                let _ = address.tell(if fails { Job::Fail } else { take(1) }).await;
            }
        });
    })
    .await;
    assert!(
        named(&seen, ["same_failure", "shop/orders/pricing"], 1000).evidence[0]
            .contains("no such currency")
    );
    assert!(
        named(&seen, ["restarts_near_limit", "shop/orders"], 1000)
            .consequence
            .ends_with("shop then gives up, too.")
    );
    named(&seen, ["gave_up", "shop"], 5000);
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_fails_its_check_is_unhealthy() {
    let seen = both(async |pair, fails| {
        let began = tokio::time::Instant::now();
        let check =
            HealthCheck::custom(move || async move { !fails || began.elapsed() < SECOND / 2 });
        let health = HealthConfig {
            interval: SECOND / 2,
            timeout: SECOND / 4,
            failures: 1,
            ..HealthConfig::default()
        };
        pair.b
            .register_with("prices", &pair.worker().await, Offer::new().check(check).health(health))
            .await
            .unwrap();
    })
    .await;
    named(&seen, ["unhealthy", "prices"], 1000);
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_holds_back_a_peer_has_used_up_its_credit() {
    let seen = both(async |pair, is_slow| {
        pair.worker().await;
        feed(
            pair.a.resolve("worker").await.unwrap(),
            2,
            Job::Take(if is_slow { 500 } else { 0 }, "x".repeat(60_000)),
        );
    })
    .await;
    named(&seen, ["credit_used_up", "worker"], 0);
}

#[tokio::test(start_paused = true)]
async fn asks_that_keep_timing_out_are_named_but_not_those_that_their_callers_drop() {
    #[derive(Message, Serialize, Deserialize)]
    #[message(remote)]
    struct Question(Reply<()>);

    struct Mute(Vec<Question>);

    impl Actor for Mute {
        type Message = Question;

        async fn handle(&mut self, question: Question, _: &mut Context<Self>) -> ActorResult {
            self.0.push(question);
            Ok(())
        }
    }

    let seen = both(async |pair, expires| {
        let mute = pair.b.system().start(Mute(Vec::new())).await.unwrap();
        pair.b.register("mute", &mute).await.unwrap();
        let mute = pair.a.resolve::<Question>("mute").await.unwrap();
        let patience = if expires { SECOND * 2 } else { SECOND / 2 };
        tokio::spawn(async move {
            for _ in 0..20 {
                let _ = tokio::time::timeout(patience, mute.ask_within(SECOND, Question)).await;
            }
        });
    })
    .await;
    assert!(named(&seen, ["asks_time_out", "a..b"], 3000).title.contains("from a to b"));
    only(&seen, &["asks_time_out"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_with_a_slow_subscriber_loses_messages() {
    let seen = both(async |pair, is_small| {
        let subscription = pair
            .b
            .topic::<Job>("news")
            .unwrap()
            .subscribe_with(if is_small { 1 } else { 1000 }, Overflow::DropOldest);
        let topic = pair.a.topic("news").unwrap();
        tokio::spawn(async move {
            let _unread = subscription;
            while topic.publish(take(0)).await.is_ok() {
                sleep(SECOND / 10).await;
            }
        });
    })
    .await;
    named(&seen, ["topic_loses", "news"], 0);
}

#[tokio::test(start_paused = true)]
async fn messages_to_an_ended_actor_are_dead_letters() {
    let seen = both(async |pair, ends| {
        let worker = pair.worker().await;
        feed(pair.a.resolve("worker").await.unwrap(), 100, take(0));
        if ends {
            worker.stop();
        }
    })
    .await;
    named(&seen, ["dead_letters", &seen[0].1.subject], 0);
    only(&seen, &["dead_letters"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_version_makes_the_versions_mixed() {
    let seen = both(async |pair, differs| {
        drop(
            node(&pair.network, "c")
                .version(if differs { "2" } else { "1" })
                .start()
                .await
                .unwrap(),
        )
    })
    .await;
    assert_eq!(
        named(&seen, ["mixed_versions", "versions"], 0).evidence,
        ["1 runs on a and b.", "2 runs on c."]
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_is_refused_and_alone() {
    let pair = Pair::start().await;
    only(&watch(&pair.b, 4).await, &[]);
    let stranger = node(&pair.network, "c").transport(transport(&pair.network, "other", "c"));
    let seen = watch(&stranger.start().await.unwrap(), 4).await;
    assert!(named(&seen, ["links_refused", "c"], 0).cause.contains("certificate"));
    named(&seen, ["alone", "c"], 0);
}

/// A transport in memory that has a certificate.
struct Certified(MemoryTransport, Credentials);

impl Transport for Certified {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, at: &str) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(at)
    }

    fn dial(&self, at: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.0.dial(at)
    }

    fn credentials(&self) -> Option<Credentials> {
        Some(self.1.clone())
    }
}

#[tokio::test(start_paused = true)]
async fn a_certificate_is_named_in_its_last_week() {
    let seen = both(async |pair, is_short| {
        const DAY: Duration = Duration::from_secs(86_400);
        let now = Duration::from_secs(UnixTime::now().as_secs());
        let options = IssueOptions::new().issued_at(UnixTime::since_unix_epoch(now - 90 * DAY));
        let options = options.valid_for(DAY * if is_short { 96 } else { 98 });
        let credentials = Authority::create("dev".parse().unwrap())
            .unwrap()
            .issue(&"c".parse().unwrap(), &options)
            .unwrap();
        node(&pair.network, "c")
            .transport(Certified(transport(&pair.network, "dev", "c"), credentials))
            .start()
            .await
            .unwrap();
    })
    .await;
    named(&seen, ["certificate", "c"], 0);
}

#[tokio::test(start_paused = true)]
async fn nodes_without_an_observer_are_up_and_missing_at_once() {
    let pair = Pair::start().await;
    node(&pair.network, "c").observe(Observe::off()).start().await.unwrap();
    only(&watch(&pair.a, 4).await, &[]);
    let answer = ask(&pair.a, Request::get("status")).await;
    assert_eq!(answer.data.summary, "All 3 nodes are up. Nothing needs attention.");
    assert_eq!(
        answer.missing.iter().map(|it| &*it.why).collect::<Vec<_>>(),
        ["its observer is switched off"]
    );
}

#[tokio::test(start_paused = true)]
async fn among_thousands_of_children_the_busy_one_is_listed_and_any_other_is_found() {
    let pair = Pair::start().await;
    let tree = pair.b.system().supervise(Supervisor::dynamic("sessions")).await.unwrap();
    for number in 0..2500 {
        tree.start_child(pair.b.system().supervised(format!("s{number}"), || Worker))
            .await
            .unwrap();
    }
    feed(pair.b.system().whereis("s2400").unwrap(), 20, take(100));
    tree.terminate_child("s7").await.unwrap();
    sleep(SECOND * 3).await;
    let actors = ask(&pair.a, Request::get("actors")).await;
    assert_eq!((&*actors.data.actors[0].name, actors.data.actors[0].rate), ("s2400", 10));
    assert_eq!((actors.data.actors.len(), actors.left_out), (100, 2399));
    assert_eq!(ask(&pair.a, Request::get("actors").named("s123")).await.data.actors.len(), 11);
    let mut request = Request::get("tree").named("sessions/s2000");
    let tree = ask(&pair.a, request.clone()).await.data.tree;
    assert_eq!([&*tree[50].name, &tree[51].name], ["s2000", "2,449 more"]);
    request.all = true;
    assert_eq!(ask(&pair.a, request).await.data.tree.len(), 1000, "an answer in several packets");
}

#[tokio::test(start_paused = true)]
async fn a_singleton_is_listed_once_with_its_holder() {
    let pair = Pair::start().await;
    let start = |node| umbel_ownership::Ownership::builder(node).voters(["a"]);
    let _voter = start(&pair.a)
        .storage(std::sync::Arc::new(umbel_sims::Disk::new().storage()))
        .start()
        .await
        .unwrap();
    let owned = start(&pair.b).start().await.unwrap();
    owned.singleton("scheduler", || Worker).await.unwrap().tell(take(0)).await.unwrap();
    let items = ask(&pair.a, Request::get("owned")).await.data.items;
    assert_eq!(
        items.iter().map(|it| [&*it.name, &it.holder]).collect::<Vec<_>>(),
        [["scheduler", "b"]]
    );
    assert!(items[0].epoch > 0 && items[0].reason.contains("offer"));
}

#[tokio::test(start_paused = true)]
async fn a_module_on_another_node_is_listed_and_reloaded() {
    struct Catalog;

    impl umbel_app::modules::Module for Catalog {
        fn name(&self) -> &str {
            "catalog"
        }
    }

    let pair = Pair::start().await;
    let _runtime = umbel_testkit::modules::BareRuntime::new("shop")
        .system(pair.b.system())
        .module(|| Catalog)
        .start()
        .await
        .unwrap();
    assert_eq!(
        ask(&pair.a, Request::change("reload", "catalog")).await.data.summary,
        "catalog on b was reloaded."
    );
    assert_eq!(ask(&pair.a, Request::get("modules")).await.data.items[0].epoch, 2);
    only(&watch(&pair.a, 4).await, &[]);
}
