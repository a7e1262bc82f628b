//! All nodes of a cluster with a shared log end, and start again.

use std::error::Error;
use std::time::Duration;

use umbel::Context;
use umbel_bridges::durable::StoreLog;
use umbel_ownership::__private::record_sessions;
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Host, Plan, World};
use umbel_trials::{Options, Scenario};

/// A node without a proof of the leader's end waits for a third of this time.
const LEASE: Duration = Duration::from_secs(30);

/// The time at which the first node ends.
const END_MS: u64 = 4_000;

/// The time at which all nodes start again.
const RETURN_MS: u64 = 8_000;

/// The times at which a [`Beacon`] has run, with the start of its instance.
#[derive(Default)]
struct Marks(Vec<(Duration, Duration)>);

struct Beacon(Host, Duration);

#[umbel::actor(remote)]
impl Beacon {
    fn started(&mut self, context: &Context<Self>) {
        context.me().mark().every(Duration::from_millis(100));
    }

    pub fn mark(&self) {
        self.0.oracle::<Marks>().lock().0.push((self.0.now(), self.1));
    }
}

/// Ends three nodes, `apart_ms` after each other. Checks that their singleton never runs twice, and returns soon.
fn restart_all(seed: u64, apart_ms: u64, end: fn(usize, u64) -> Fault) {
    let member = |host: Host| async move {
        let node = host.node().start().await?;
        let builder = Ownership::builder(&node).shared_log(StoreLog::new(host.store()));
        let builder = record_sessions(builder.lease(LEASE), host.storage());
        tokio::spawn(async move {
            let owned = builder.start().await.unwrap();
            owned.singleton("beacon", move || Beacon(host.clone(), host.now())).await.unwrap();
        });
        Ok::<_, Box<dyn Error + Send + Sync>>(node)
    };
    let plan = (0..3).fold(Plan::new(), |plan, turn| {
        let at_ms = END_MS + turn * apart_ms;
        plan.at(at_ms, end(((seed + turn) % 3) as usize, RETURN_MS - at_ms))
    });
    let mut world = World::new(seed).strict().nodes(3, member).plan(plan);
    world = world.invariant("one-holder", |it| {
        let is_single = it.oracle::<Marks>().lock().0.is_sorted_by_key(|mark| mark.1);
        is_single.then_some(()).ok_or_else(|| "a replaced singleton has run".to_owned())
    });
    world = world.finally("returns-soon", |it| {
        let marks = it.oracle::<Marks>();
        let has_run = |from_ms: u64, to_ms: u64| {
            let span = Duration::from_millis(from_ms)..Duration::from_millis(to_ms);
            marks.lock().0.iter().any(|mark| span.contains(&mark.0))
        };
        let is_back = has_run(0, END_MS) && has_run(RETURN_MS, RETURN_MS + 6_000);
        is_back.then_some(()).ok_or_else(|| format!("the last run: {:?}", marks.lock().0.last()))
    });
    let outcome = world.lasts(Duration::from_millis(RETURN_MS + 6_000)).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn after_all_nodes_have_left_the_next_start_waits_for_no_leader_and_no_lease() {
    for seed in 0..umbel_testkit::size(9, 45) {
        let apart_ms = [0, 20, 1_000][(seed / 3 % 3) as usize];
        restart_all(seed, apart_ms, |node, down_ms| Fault::Leave { node, down_ms });
    }
}

#[test]
fn after_a_kill_of_all_nodes_their_locks_spare_them_the_waits_for_the_leader_and_the_lease() {
    for seed in 0..umbel_testkit::size(3, 15) {
        restart_all(seed, 0, |node, down_ms| Fault::Kill { node, down_ms });
    }
}

#[test]
fn durable_actors_fail_over_safely_if_nodes_with_a_shared_log_record_their_sessions() {
    let scenario = Scenario::named("failover").expect("it is in the list");
    for seed in (0..umbel_testkit::size(2, 10)).flat_map(|it| [20 * it + 1, 20 * it + 5]) {
        let outcome = scenario.run_once(seed, &Options::default());
        assert!(outcome.ok, "{outcome}");
    }
}
