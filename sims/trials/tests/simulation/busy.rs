//! The fault of a busy application, and the control thread that it spares.

use std::error::Error;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_cluster::NodeConfig;
use umbel_ownership::{EntityOptions, Ownership};
use umbel_sims::{Operation, Plan, ProcessFault, World};
use umbel_trials::{Mutant, Plant, Scenario};

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a world with owned actors, in which two of three nodes are busy for longer than a lease.
fn owners(seed: u64) -> World {
    let plan =
        (0..2).fold(Plan::new(), |plan, node| plan.at(4_000, ProcessFault::busy(node, 9_000)));
    Scenario::named("busy").unwrap().world(seed).unwrap().plan(plan)
}

#[test]
fn busy_applications_cost_no_lease_with_voters_or_a_shared_log() {
    for outcome in [owners(0).run_twice(), owners(1).run_once()] {
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn without_a_control_thread_a_busy_application_costs_a_lease() {
    let run = |seed| owners(seed).mutant(Mutant::NoControlThread).run_once();
    assert!(!run(0).ok);
    // The seed decides whether the lease or the membership is lost first.
    let mut first = (0..32).filter_map(|seed| run(seed).violations.into_iter().next());
    assert!(first.any(|it| it.invariant == Mutant::NoControlThread.caught_by()));
}

#[test]
fn a_link_outlasts_a_busy_application_while_its_connections_are_replaced() {
    let world = World::new(1).nodes(2, |host| async move {
        let config = NodeConfig {
            link_age_max: 5 * SECOND,
            handshake_deadline: SECOND,
            ..NodeConfig::default()
        };
        host.node().config(config).start().await
    });
    let world = world.invariant("linked", |it| {
        let is_linked = it.now < SECOND || it.nodes.iter().all(|node| node.linked.len() == 1);
        is_linked.then_some(()).ok_or_else(|| "the link is down".to_owned())
    });
    let plan = Plan::new().at(2_000, ProcessFault::busy(0, 12_000));
    let outcome = world.lasts(16 * SECOND).plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_busy_application_runs_nothing_and_then_has_the_clock_of_its_control_thread() {
    let world = World::new(1).nodes(1, |host| async move {
        let node = host.node().start().await.map_err(|why| why.to_string())?;
        sleep(SECOND / 2).await;
        assert!(host.now() >= SECOND, "a timer has fired at {:?}", host.now());
        let here = Instant::now();
        let there = node.runtimes().control.spawn(async { Instant::now() }).await.unwrap();
        assert!((here..=Instant::now()).contains(&there) && here.elapsed() < SECOND / 100);
        Ok::<_, String>(node)
    });
    let world = world.finally("first-start", |it| {
        (it.nodes[0].awake_since == SECOND)
            .then_some(())
            .ok_or_else(|| "it has restarted".to_owned())
    });
    let plan: Plan = r#"[{"at_ms":100,"fault":{"busy":{"node":0,"ms":900}}}]"#.parse().unwrap();
    let outcome = world.clone().lasts(2 * SECOND).plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
    assert!(world.plan(Plan::new().at(0, ProcessFault::busy(1, 1))).admits().is_err());
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Cart(usize);

#[umbel::actor(entity(key = u64))]
impl Cart {
    pub fn add(&mut self, item: String) -> usize {
        self.0 += item.len();
        self.0
    }
}

#[test]
fn a_shard_that_moves_to_a_busy_node_keeps_its_states() {
    let world = World::new(1).strict().nodes(3, |host| async move {
        let node = host.node().start().await?;
        let options = EntityOptions::<Cart>::new().shards(16).move_states();
        Ownership::start(&node).await?.entities_with("carts", options).await?;
        Checked::Ok(node)
    });
    let world = world.workload(|host, node| async move {
        let owned = Ownership::start(&node).await?;
        sleep((3 * SECOND).saturating_sub(host.now())).await;
        let carts = owned.find_entities::<Cart>("carts").await?.ok_or("no carts")?;
        for total in [1, 2] {
            for key in 0..50_u64 {
                assert_eq!(CartRef::entity(&carts, key).add("x".to_owned()).await?, total);
            }
            host.wait_for_end_of_faults().await;
        }
        Checked::Ok(())
    });
    let plan = Plan::new()
        .at(5_000, Operation::Remove { node: 0 })
        .at(5_000, ProcessFault::busy(1, 9_000));
    let outcome = world.lasts(15 * SECOND).plan(plan).check_operations().run_once();
    assert!(outcome.ok, "{outcome}");
}

struct Sink(usize);

#[umbel::actor(remote)]
impl Sink {
    pub fn add(&mut self, item: String) -> usize {
        self.0 += item.len();
        self.0
    }
}

#[test]
fn a_busy_node_gets_the_last_messages_of_a_peer_that_leaves() {
    let world = World::new(1).nodes(2, |host| async move {
        let node = host.node().config(NodeConfig::default()).start().await?;
        if host.number() == 0 {
            let sink = SinkRef::start(node.system(), Sink(0)).await?;
            sink.register(&node, "sink").await?;
        } else {
            let sink = SinkRef::resolve(&node, "sink").await?;
            sleep(SECOND).await;
            for _ in 0..10 {
                sink.add("x".repeat(50_000)).tell().await?;
            }
        }
        Checked::Ok(node)
    });
    let world = world.workload(|host, node| async move {
        host.wait_for_end_of_faults().await;
        assert_eq!(SinkRef::resolve(&node, "sink").await?.add(String::new()).await?, 500_000);
        Checked::Ok(())
    });
    let plan = Plan::new()
        .at(1_000, ProcessFault::busy(0, 4_000))
        .at(2_000, Operation::Remove { node: 1 });
    let outcome = world.lasts(6 * SECOND).plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
}
