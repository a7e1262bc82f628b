//! Faults that last: nodes give way, and a node that is cut off drops its frozen actors.

use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel::Node;
use umbel::durable::StoreLog;
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Host, Options, Plan, Scenario, StoreFault, World};

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

#[test]
fn while_a_store_or_a_link_is_missing_each_ready_node_serves_all_keys() {
    let scenario = Scenario::named("lasting").expect("it is in the list");
    // Each seed takes seconds. The first one here has a missing link, and twelve have all faults with both logs.
    for seed in (3..).take(umbel_testkit::size(1, 24)) {
        let outcome = scenario.run_once(seed, &Options::default());
        assert!(outcome.ok, "{outcome}");
    }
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
