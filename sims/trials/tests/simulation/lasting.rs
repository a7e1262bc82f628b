//! Faults that last: nodes give way, and a node that is cut off drops its frozen actors.

use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel::Node;
use umbel::durable::StoreLog;
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Host, NetworkFault, Plan, StoreFault, World};
use umbel_trials::{Options, Scenario};

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

#[test]
fn while_a_store_or_a_link_is_missing_each_ready_node_serves_all_keys() {
    // Each seed takes seconds. The first one here has a missing link, and 36 have all faults with both logs.
    (3..).take(umbel_testkit::size(1, 36)).for_each(holds);
}

#[test]
fn while_a_node_can_only_read_each_ready_node_serves_all_keys() {
    holds(13);
}

#[test]
fn while_the_store_of_a_node_comes_and_goes_each_ready_node_serves_all_keys() {
    holds(24);
}

fn holds(seed: u64) {
    let scenario = Scenario::named("lasting").expect("it is in the list");
    let outcome = scenario.run_once(seed, &Options::default());
    assert!(outcome.ok, "{outcome}");
}

/// The starts and the drops of all [`Poller`]s.
#[derive(Default)]
struct Pollers {
    started: Vec<Duration>,
    dropped: Vec<Duration>,
}

struct Poller(Host);

#[umbel::actor(remote)]
impl Poller {
    pub fn poll(&self) {}
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.0.oracle::<Pollers>().lock().dropped.push(self.0.now());
    }
}

/// The state of a node at one time.
#[derive(Debug)]
struct Sample {
    node: usize,
    second: u64,
    is_ready: bool,
    has_lease: bool,
}

/// Runs three nodes, which join the ownership at these seconds. Returns their samples before the faults end.
fn samples(seed: u64, joins: [u64; 3], plan: Plan) -> Vec<Sample> {
    let (sender, samples) = std::sync::mpsc::channel();
    let member = move |host: Host| {
        let sender = sender.clone();
        async move {
            let node = host.node().start().await?;
            let builder = Ownership::builder(&node).shared_log(StoreLog::new(host.store()));
            tokio::spawn(async move {
                sleep(Duration::from_secs(joins[host.number()])).await;
                let (owned, machine) = (builder.start().await.unwrap(), host.clone());
                owned.singleton("poller", move || Poller(machine.clone())).await.unwrap();
                while let second @ ..25 = host.now().as_secs() {
                    let (is_ready, has_lease) = (owned.is_ready(), owned.has_lease());
                    sender
                        .send(Sample { node: host.number(), second, is_ready, has_lease })
                        .unwrap();
                    sleep(Duration::from_millis(100)).await;
                }
            });
            Checked::Ok(node)
        }
    };
    let world = World::new(seed).nodes(3, member).lasts(Duration::from_secs(26));
    let outcome = world.plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
    samples.try_iter().collect()
}

#[test]
fn when_the_only_bridge_over_a_missing_link_leaves_the_node_that_has_stayed_keeps_its_lease() {
    for seed in 0..umbel_testkit::size(2, 20) {
        let plan = Plan::new()
            .at(5_000, NetworkFault::PairCut { a: 0, b: 1, ms: 21_000 })
            .at(17_000, Fault::Leave { node: 2, down_ms: 9_000 });
        // The last node leads. The first one is the youngest, so it gives way.
        let samples = samples(seed, [4, 3, 0], plan);
        for node in [0, 1] {
            let mut late =
                samples.iter().filter(|it| it.node == node && it.second >= 16).peekable();
            assert!(late.peek().is_some());
            for it in late {
                assert!(if node == 0 { !it.is_ready } else { it.has_lease }, "seed {seed}: {it:?}");
            }
        }
    }
}

#[test]
fn a_node_that_joins_with_a_missing_link_is_never_ready_and_the_others_always_are() {
    for seed in 0..umbel_testkit::size(2, 20) {
        let plan = Plan::new().at(1_000, NetworkFault::PairCut { a: 1, b: 2, ms: 25_000 });
        let samples = samples(seed, [0, 3, 8], plan);
        assert!(samples.iter().any(|it| it.node == 2 && it.has_lease));
        for it in samples {
            assert_eq!(it.is_ready, it.node != 2, "seed {seed}: {it:?}");
        }
    }
}

/// Cuts the holder of a singleton from its peers. Returns the time for which it exists beside its successor.
fn overlap(plan: Plan) -> Duration {
    let member = |host: Host| async move {
        let node = host.node().start().await?;
        let builder = Ownership::builder(&node).shared_log(StoreLog::new(host.store()));
        tokio::spawn(async move {
            let owned = builder.start().await.unwrap();
            if host.number() != 2 {
                sleep(Duration::from_secs(4).saturating_sub(host.now())).await;
            }
            let start = move || {
                host.oracle::<Pollers>().lock().started.push(host.now());
                Poller(host.clone())
            };
            owned.singleton("poller", start).await.unwrap();
        });
        Checked::Ok(node)
    };
    let (sender, overlaps) = std::sync::mpsc::channel();
    let client = move |host: Host, _: Node| {
        let sender = sender.clone();
        async move {
            let pollers = host.oracle::<Pollers>();
            while pollers.lock().dropped.is_empty() || pollers.lock().started.len() < 2 {
                sleep(Duration::from_millis(100)).await;
            }
            let pollers = pollers.lock();
            Checked::Ok(sender.send(pollers.dropped[0].saturating_sub(pollers.started[1]))?)
        }
    };
    let world = World::new(1).nodes(3, member).workload(client).lasts(Duration::from_secs(25));
    let outcome =
        world.plan(plan.at(5_000, Fault::Partition { side: vec![2], ms: 20_000 })).run_once();
    assert!(outcome.ok, "{outcome}");
    overlaps.try_recv().unwrap()
}

#[test]
fn a_node_that_is_cut_off_drops_its_frozen_singleton_as_soon_as_it_reads_the_end_of_its_session() {
    assert!(overlap(Plan::new()) < Duration::from_millis(500));
    let late = overlap(Plan::new().at(5_000, StoreFault::Cut { node: 2, ms: 12_000 }));
    assert!((5..10).contains(&late.as_secs()), "{late:?}");
}
