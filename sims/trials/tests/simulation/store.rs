//! The simulated store of durable actors, and its faults.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};
use umbel::Node;
use umbel::durable::store::{Commit, Fence, Read, State, shard_of};
use umbel::durable::{Durables, Failure, Options, Store, StoreError, Turn};
use umbel::ownership::Ownership;
use umbel_sims::{Fault, Faults, Host, Plan, StoreFault, World};
use umbel_trials::{Mutant, Plant};

use crate::sweep;

const CENTS: u64 = 1000;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[umbel::actor(durable)]
impl Account {
    pub fn deposit(&mut self, cents: u64) {
        self.cents += cents;
    }

    pub fn transfer(&mut self, to: String, turn: &mut Turn<Self>) -> Result<(), String> {
        self.cents = self.cents.checked_sub(1).ok_or("nothing is left")?;
        turn.send(turn.to::<Account>(to).deposit(1));
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Job;

#[umbel::actor(durable)]
impl Job {
    /// Counts its executions in another system.
    pub async fn work(&self, time: Duration, turn: &mut Turn<Self>) -> Result<(), Failure> {
        sleep(time).await;
        *turn.resource::<Arc<Mutex<usize>>>()?.lock() += 1;
        turn.send(turn.to::<Account>("that no node runs").deposit(1));
        Ok(())
    }
}

/// Returns a world without faults in which jobs of this duration run one by one, and their executions.
fn jobs(seed: u64, count: usize, time: Duration) -> (World, Arc<Mutex<usize>>) {
    let executions = Arc::new(Mutex::new(0));
    let options = Options::new().concurrency(1).resource(executions.clone());
    let world = World::new(seed).strict().nodes(1, move |host| {
        let options = options.clone();
        async move {
            let node = host.node().start().await?;
            let durables = Durables::start(node.system(), host.store()).await?;
            let jobs = durables.run_with::<Job>(options).await?;
            for key in 0..count {
                jobs.get(key.to_string()).work(time).tell().await?;
            }
            Ok::<_, Failure>(node)
        }
    });
    (world.faults(Faults::none()).lasts(Duration::from_millis(500)), executions)
}

async fn bank(host: Host) -> Result<Node, Failure> {
    let node = host.node().start().await?;
    let accounts = Durables::start(node.system(), host.store()).await?.run::<Account>().await?;
    let system = node.system().clone();
    tokio::spawn(async move {
        let _ = accounts.get("a").deposit(CENTS).once("opening").await;
        while !host.faults_are_over() && !system.is_stopping() {
            let _ = accounts.get("a").transfer("b".to_owned()).await;
            sleep(Duration::from_millis(20)).await;
        }
    });
    Ok(node)
}

fn world(seed: u64) -> World {
    let world = World::new(seed).strict().nodes(1, bank).lasts(Duration::from_secs(3));
    world.invariant("sum", |snapshot| {
        let accounts = snapshot.durable::<Account>();
        let held = accounts.states.values().map(|it| it.cents);
        let moving = accounts.mail.iter().filter_map(|it| it.message["deposit"]["cents"].as_u64());
        match held.chain(moving).sum() {
            0 | CENTS => Ok(()),
            sum => Err(format!("the bank has {sum} cents")),
        }
    })
}

/// Runs `work` on one machine from 100 ms after the start of a fault.
fn under<F>(fault: StoreFault, work: impl Fn(Host) -> F + Copy + Send + Sync + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let program = move |host: Host| async move {
        sleep(Duration::from_millis(100)).await;
        work(host.clone()).await;
        host.node().start().await
    };
    let world = World::new(1).strict().nodes(1, program).plan(Plan::new().at(0, fault));
    let outcome = world.lasts(Duration::from_secs(3)).settles_within(Duration::ZERO).run_once();
    assert!(outcome.ok, "{outcome}");
}

async fn stamps(host: &Host) -> Result<Vec<Option<i64>>, StoreError> {
    let read = Read { kind: "kind", stamps: (0..32).collect(), ..Read::default() };
    Ok(host.store().read(&read).await?.stamps)
}

/// Claims 32 shards one by one. Returns the number of calls whose outcome is unknown.
async fn claim_all(host: &Host) -> usize {
    let mut unknown = 0;
    for shard in 0..32 {
        let claimed = host.store().claim("kind", &[shard], 7).await;
        unknown += usize::from(matches!(claimed, Err(StoreError::Unknown(_))));
    }
    unknown
}

#[test]
fn a_bank_keeps_its_sum_under_drawn_faults_and_each_run_repeats() {
    for seed in sweep::seeds(3) {
        let world = world(seed).faults(Faults::Random(1)).store_faults(3);
        assert_eq!(world.all_planned().faults().len(), 4);
        let outcome = world.run_twice();
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn the_store_outlives_a_machine_and_a_restore_takes_it_back() {
    let transferred = |plan: Plan, expected: std::ops::Range<u64>| {
        let world = world(1).plan(plan).invariant("transferred", move |snapshot| {
            let cents = snapshot.durable::<Account>().states.get("b").map_or(0, |it| it.cents);
            let is_time = snapshot.now == Duration::from_millis(2_500);
            if is_time && !expected.contains(&cents) { Err(cents.to_string()) } else { Ok(()) }
        });
        let outcome = world.run_once();
        assert!(outcome.ok, "{outcome}");
    };
    let plan = Plan::new().at(2_000, Fault::PowerLoss { node: 0, down_ms: 900 });
    transferred(plan.clone(), 50..100);
    transferred(plan.at(2_200, StoreFault::Restored { back_ms: 1_700 }), 10..25);
}

#[test]
fn a_failure_is_reduced_to_the_fault_of_the_store_that_causes_it() {
    let plan = Plan::new().at(0, StoreFault::Down { ms: 800 });
    let world = world(1).plan(plan.at(0, StoreFault::LosesAnswers { ms: 10 }));
    let world = world.lasts(Duration::from_millis(400)).invariant("opens", |snapshot| {
        let is_late = snapshot.now >= Duration::from_millis(300);
        let is_empty = snapshot.durable::<Account>().states.is_empty();
        if is_late && is_empty { Err("no account is open".into()) } else { Ok(()) }
    });
    let replay = world.run().replay.expect("the fault is not among the basic ones");
    assert!(replay.contains(r#"[{"at_ms":0,"fault":{"store_down":{"ms":"#), "{replay}");
    assert!(!replay.contains("800") && !replay.contains("loses"), "{replay}");
}

#[test]
fn some_seeds_run_the_turn_of_a_stored_message_twice() {
    let executions = |seed| {
        let (world, executions) = jobs(seed, 20, Duration::ZERO);
        let outcome = world.run_once();
        assert!(outcome.ok, "{outcome}");
        *executions.lock()
    };
    assert!((0..30).any(|seed| executions(seed) > 20));
    assert!((0..30).any(|seed| executions(seed) == 20));
}

#[test]
fn the_guarantees_are_checked_in_a_world_that_does_not_ask_for_it() {
    let outcome = world(0).faults(Faults::none()).mutant(Mutant::AnswersEarly).run_once();
    assert_eq!(outcome.violations[0].invariant, "answered-kept", "{outcome}");
}

#[test]
fn a_world_outlasts_mail_that_waits_for_a_free_turn_and_ignores_mail_that_no_node_handles() {
    let (world, executions) = jobs(0, 2, Duration::from_secs(11));
    let outcome = world.run_once();
    assert!(outcome.ok && *executions.lock() >= 2, "{outcome}");
    assert!(outcome.sim_seconds < 40.0, "{outcome}");
}

#[test]
fn a_state_that_a_program_has_written_itself_violates_nothing() {
    let program = |host: Host| async move {
        let (kind, shard) = ("Account", shard_of("b"));
        host.store().claim(kind, &[shard], 1).await?;
        let shards = vec![Fence { shard, stamp: 1, version: 2, events: 0 }];
        let states = vec![("b".into(), State { format: 1, json: r#"{"cents":7}"#.into() })];
        host.store()
            .commit(&Commit { kind, stamp: 2, shards, states, ..Commit::default() })
            .await?;
        bank(host).await
    };
    let world = World::new(0).strict().nodes(1, program).faults(Faults::none());
    let world = world.finally("sum", |snapshot| {
        match snapshot.durable::<Account>().states.values().map(|it| it.cents).sum::<u64>() {
            sum if sum == CENTS + 7 => Ok(()),
            sum => Err(sum.to_string()),
        }
    });
    let outcome = world.lasts(Duration::from_millis(300)).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_call_that_a_purge_ends_violates_nothing() {
    let program = |host: Host| async move {
        let node = host.node().start().await?;
        let jobs = Durables::start(node.system(), host.store()).await?.run::<Job>().await?;
        let job = jobs.get("long");
        let (worked, purged) = tokio::join!(job.work(Duration::from_secs(5)), async {
            sleep(Duration::from_secs(1)).await;
            jobs.purge("long").await
        });
        assert!(worked.is_err() && purged.is_ok(), "{worked:?}, {purged:?}");
        Ok::<_, Failure>(node)
    };
    let world = World::new(0).strict().nodes(1, program).faults(Faults::none());
    let outcome = world.lasts(Duration::from_secs(3)).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_store_that_is_down_read_only_or_cut_refuses_calls() {
    under(StoreFault::Down { ms: 1_000 }, |host| async move {
        assert!(matches!(stamps(&host).await, Err(StoreError::Unavailable(_))));
    });
    under(StoreFault::ReadOnly { ms: 1_000 }, |host| async move {
        let claimed = host.store().claim("kind", &[0], 7).await;
        assert!(matches!(claimed, Err(StoreError::Unavailable(_))));
        assert_eq!(stamps(&host).await, Ok(vec![None; 32]));
    });
    under(StoreFault::Cut { node: 0, ms: 1_000 }, |host| async move {
        let claimed = host.store().claim("kind", &[0], 7).await;
        assert!(matches!(claimed, Err(StoreError::Unknown(_))));
        assert_eq!(stamps(&host).await, Ok(vec![None; 32]));
    });
}

#[test]
fn a_call_takes_effect_although_its_answer_is_lost_or_its_caller_has_given_up() {
    under(StoreFault::LosesAnswers { ms: 1_000 }, |host| async move {
        assert!(claim_all(&host).await > 5);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(stamps(&host).await, Ok(vec![Some(7); 32]));
    });
    under(StoreFault::Delays { by_ms: 2_000, ms: 500 }, |host| async move {
        let began = Instant::now();
        assert!(claim_all(&host).await > 5);
        sleep_until(began + Duration::from_millis(500)).await;
        assert!(stamps(&host).await.unwrap().contains(&None));
        sleep(Duration::from_secs(2)).await;
        assert_eq!(stamps(&host).await, Ok(vec![Some(7); 32]));
    });
    under(StoreFault::Slow { extra_ms: 500, ms: 1_000 }, |host| async move {
        let store = host.store();
        let claim = tokio::time::timeout(Duration::from_millis(10), store.claim("kind", &[0], 7));
        assert!(claim.await.is_err());
        sleep(Duration::from_secs(1)).await;
        assert_eq!(stamps(&host).await.unwrap()[0], Some(7));
    });
}

#[test]
fn nodes_start_while_they_cannot_compare_their_databases_and_then_take_shards() {
    for fault in [StoreFault::Down { ms: 20_000 }, StoreFault::Cut { node: 0, ms: 20_000 }] {
        let program = |host: Host| async move {
            let node = host.node().start().await?;
            let durables = Durables::start(&Ownership::start(&node).await?, host.store()).await?;
            durables.run::<Account>().await?.get("a").deposit(1).await?;
            Ok::<_, Failure>(node)
        };
        let world = World::new(0).strict().nodes(3, program).plan(Plan::new().at(0, fault));
        let world = world.finally("sum", |snapshot| {
            match snapshot.durable::<Account>().states.values().map(|it| it.cents).sum::<u64>() {
                3 => Ok(()),
                sum => Err(sum.to_string()),
            }
        });
        let outcome = world.lasts(Duration::from_secs(25)).run_once();
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn the_scenario_of_durable_actors_has_reads_and_commits_beside_commits() {
    let scenario = umbel_trials::Scenario::named("durable").expect("it is in the list");
    let outcome = scenario.run_once(15, &umbel_trials::Options { faults: None, keep_lines: true });
    assert!(outcome.ok, "{outcome}");
    for call in ["a read beside a commit", "a commit beside a commit"] {
        let count = outcome.lines.iter().filter(|it| it.contains(call)).count();
        assert!(count >= 10, "{call}: {count}");
    }
}
