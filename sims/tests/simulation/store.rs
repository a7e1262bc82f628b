//! The simulated store of durable actors, and its faults.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};
use umbel::Node;
use umbel::durable::store::Read;
use umbel::durable::{Durables, Failure, Store, StoreError, Turn};
use umbel_sims::{Fault, Faults, Host, Plan, StoreFault, World};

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
    let world = World::new(seed).nodes(1, bank).lasts(Duration::from_secs(3));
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
    let world = World::new(1).nodes(1, program).plan(Plan::new().at(0, fault));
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
    for seed in 0..3 {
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
