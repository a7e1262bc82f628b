//! Planned operations in a world, and an ownership that names no voters.

use std::error::Error;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::actors::storage::OpenMode;
use umbel::{Actor, ActorResult, Context, Message, Node, Reply};
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Faults, Host, Operation, Outcome, Plan, World};

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Ping(Reply<()>);

struct Echo;

impl Actor for Echo {
    type Message = Ping;

    async fn handle(&mut self, Ping(reply): Ping, _: &mut Context<Self>) -> ActorResult {
        reply.send(());
        Ok(())
    }
}

async fn owner(host: Host) -> Checked<Node> {
    let node = host.node().start().await?;
    Ownership::start(&node).await?.singleton("echo", || Echo).await?;
    Ok(node)
}

fn violated(outcome: &Outcome) -> Option<&str> {
    outcome.violations.first().map(|first| first.invariant.as_str())
}

fn at_once(operations: impl IntoIterator<Item = Operation>) -> Plan {
    operations.into_iter().fold(Plan::new(), |plan, operation| plan.at(0, operation))
}

#[test]
fn an_ownership_without_settings_has_the_first_machines_as_its_voters() {
    for (nodes, voters) in [(1, &["n0"][..]), (3, &["n0", "n1", "n2"])] {
        let client = move |_, node: Node| async move {
            let owned = Ownership::start(&node).await?;
            owned.singleton("echo", || Echo).await?.ask(Ping).await?;
            assert_eq!(owned.voters(), voters);
            Checked::Ok(())
        };
        let world =
            World::new(1).strict().nodes(nodes, owner).workload(client).faults(Faults::none());
        let outcome = world.lasts(Duration::from_secs(1)).run_once();
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn operations_run_one_after_the_other_and_outlast_the_time_of_faults() {
    /// The machine of each start, and whether its disk was empty.
    #[derive(Default)]
    struct Starts(Vec<(usize, bool)>);

    let program = |host: Host| async move {
        let is_empty = host.storage().open(&"mark".parse()?, OpenMode::New).await.is_ok();
        assert!(!host.faults_are_over());
        host.oracle::<Starts>().lock().0.push((host.number(), is_empty));
        Checked::Ok(host.node().start().await?)
    };
    let plan = at_once([
        Operation::Add { node: 2 },
        Operation::Add { node: 2 },
        Operation::Remove { node: 0 },
        Operation::RollingRestart { down_ms: 100 },
        Operation::ReplaceDisk { node: 1, down_ms: 100 },
    ]);
    let world = World::new(1).strict().nodes(2, program).spares(2, program).plan(plan);
    let world = world.finally("starts", |snapshot| {
        let expected = [(0, true), (1, true), (2, true), (1, false), (2, false), (1, true)];
        assert_eq!(snapshot.oracle::<Starts>().lock().0, expected);
        assert!(snapshot.nodes.iter().map(|node| node.machine).eq([1, 2]));
        Ok(())
    });
    let outcome = world.lasts(Duration::from_millis(100)).check_operations().run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn an_operation_whose_node_never_starts_fails_the_run() {
    let world = World::new(1).spares(1, |_| async { Err("no") });
    let world = world.plan(at_once([Operation::Add { node: 0 }]));
    let outcome = world.settles_within(Duration::from_secs(2)).run_once();
    assert_eq!(violated(&outcome), Some("operations-end"), "{outcome}");
}

#[test]
fn a_lost_lease_is_found_unless_a_fault_excuses_it() {
    let client = |_, node: Node| async move { Ownership::start(&node).await.map(drop) };
    let world = World::new(1).strict().nodes(1, owner).workload(client).check_operations();
    let plan = Plan::new().at(6_000, Operation::Restart { node: 0, down_ms: 6_000 });
    let outcome = world.clone().plan(plan.clone()).run_once();
    assert_eq!(violated(&outcome), Some("leases-kept"), "{outcome}");
    let outcome = world.plan(plan.at(6_000, Fault::ClockJump { node: 0, by_ms: 1 })).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn an_actor_that_fails_while_its_node_leaves_is_found() {
    struct Sore;

    impl Actor for Sore {
        type Message = Ping;

        async fn handle(&mut self, _: Ping, context: &mut Context<Self>) -> ActorResult {
            while !context.system().is_stopping() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err("too late".into())
        }
    }

    let program = |host: Host| async move {
        let node = host.node().start().await?;
        let sore = node.system().start(Sore).await?;
        let _ = sore.ask_within(Duration::from_millis(10), Ping).await;
        node.register("sore", &sore).await?;
        Checked::Ok(node)
    };
    let world =
        World::new(1).strict().nodes(1, program).plan(at_once([Operation::Remove { node: 0 }]));
    let outcome = world.check_operations().run_once();
    assert_eq!(violated(&outcome), Some("leaves-clean"), "{outcome}");
}
