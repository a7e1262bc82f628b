//! Schedules, interruptions, and the clocks and disks of machines.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::actors::storage::OpenMode;
use umbel::durable::{Durables, Failure};
use umbel::ownership::Ownership;
use umbel::services::{ServiceHost, ServiceManager};
use umbel::{Node, ractor};
use umbel_sims::{Fault, Host, Interruption, Plan, Point, ProcessFault, Snapshot, World};

thread_local! {
    /// Each run has a thread of its own.
    static MARKS: std::cell::RefCell<String> = const { std::cell::RefCell::new(String::new()) };
}

fn mark(letter: char) {
    MARKS.with_borrow_mut(|marks| marks.push(letter));
}

#[derive(Default)]
struct Marker;

#[umbel::actor(entity(key = char), service)]
impl Marker {
    pub fn mark(&self, letter: char) {
        mark(letter);
    }
}

struct OnRactor;

#[derive(umbel::Message)]
struct Mark(char, umbel::Reply<()>);

impl ractor::Actor for OnRactor {
    type Msg = Mark;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ractor::ActorRef<Mark>, (): ()) -> umbel::ActorResult {
        Ok(())
    }

    async fn handle(
        &self,
        _: ractor::ActorRef<Mark>,
        Mark(letter, reply): Mark,
        (): &mut (),
    ) -> umbel::ActorResult {
        mark(letter);
        reply.send(());
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Account(i64);

#[umbel::actor(durable)]
impl Account {
    pub fn mark(&self, letter: char) {
        mark(letter);
    }

    pub fn add(&mut self, cents: i64) -> i64 {
        self.0 += cents;
        self.0
    }
}

async fn ada(host: &Host, system: &umbel::System) -> Result<AccountRef, Failure> {
    Ok(Durables::start(system, host.store()).await?.run::<Account>().await?.get("ada"))
}

fn short(seed: u64) -> World {
    World::new(seed).lasts(Duration::from_millis(300))
}

fn kill_at(at: Point, method: Option<&str>, skip: u32) -> Plan {
    Plan::new().at(0, ProcessFault::interrupt(at, method, skip, Interruption::Kill(1)))
}

/// Runs a world, and returns a value of its last snapshot.
fn at_end<T: Send + 'static>(world: World, read: fn(&Snapshot<'_>) -> T) -> T {
    let (sender, value) = std::sync::mpsc::channel();
    let outcome = world
        .finally("read", move |it| sender.send(read(it)).map_err(|why| why.to_string()))
        .run_once();
    assert!(outcome.ok, "{outcome}");
    value.recv().unwrap()
}

/// Returns the number of orders in which two calls run that are made at once.
async fn orders<C: IntoFuture<Output = Result<(), E>>, E: std::fmt::Debug>(
    call: impl Fn(usize, char) -> C,
) -> usize {
    let mut orders = Vec::new();
    for _ in 0..24 {
        futures_util::future::try_join(call(0, 'a').into_future(), call(1, 'b').into_future())
            .await
            .unwrap();
        orders.push(MARKS.take());
    }
    // The first calls start the actors.
    BTreeSet::from_iter(&orders[1..]).len()
}

async fn all_kinds(host: Host) -> Result<Node, Failure> {
    let node = host.node().start().await?;
    let system = node.system();
    let plain = [MarkerRef::start(system, Marker).await?, MarkerRef::start(system, Marker).await?];
    let on_ractor = [system.spawn(OnRactor, ()).await?, system.spawn(OnRactor, ()).await?];
    let entities = Ownership::start(&node).await?.entities::<Marker>("markers").await?;
    let accounts = Durables::start(system, host.store()).await?.run::<Account>().await?;
    let services = ServiceManager::builder(system).build();
    for name in ["a", "b"] {
        services.start(ServiceHost::new(name, || Marker)).await?;
    }
    let served = ["a", "b"].map(|name| MarkerRef::service(&services, name));
    let counts = vec![
        orders(|at, letter| plain[at].mark(letter)).await,
        orders(|at, letter| on_ractor[at].ask(move |reply| Mark(letter, reply))).await,
        orders(|_, letter| MarkerRef::entity(&entities, letter).mark(letter).ask_owned()).await,
        orders(|_, letter| accounts.get(letter.to_string()).mark(letter).ask_owned()).await,
        orders(|at, letter| served[at].mark(letter)).await,
    ];
    *host.oracle().lock() = counts;
    Ok(node)
}

#[test]
fn each_kind_of_actor_runs_in_other_orders_only_if_the_plan_says_so() {
    let counts = |plan| {
        at_end(World::new(1).nodes(1, all_kinds).plan(plan), |it| {
            it.oracle::<Vec<usize>>().lock().clone()
        })
    };
    assert_eq!(counts(Plan::new()), [1; 5]);
    assert_eq!(counts(Plan::new().at(0, ProcessFault::reorder(50))), [2; 5]);
    let slow = ProcessFault::slow_turns(100, 50, 8);
    assert_eq!(counts(Plan::new().at(0, slow)), [2; 5]);
}

/// Makes five deposits in the first process, and marks each answer.
fn deposits() -> World {
    short(1).system(|host, system| async move {
        let ada = ada(&host, &system).await?;
        for _ in (0..5).filter(|_| host.life() == 1) {
            ada.add(1).await?;
            mark('+');
        }
        Ok::<_, Failure>(())
    })
}

#[test]
fn a_kill_falls_just_before_or_after_the_chosen_commit() {
    for (point, committed) in [(Point::BeforeCommit, 2), (Point::Commit, 3)] {
        let world = deposits().plan(kill_at(point, Some("Account::add"), 2));
        let end = at_end(world, |it| (it.durable::<Account>().states["ada"].0, MARKS.take()));
        assert_eq!(end, (committed, "++".to_owned()), "{point:?}");
    }
}

#[test]
fn an_interruption_of_a_misspelt_method_fails_the_run() {
    let outcome = deposits().plan(kill_at(Point::Commit, Some("add"), 0)).run_once();
    assert!(outcome.to_string().contains("ended before the point"), "{outcome}");
}

#[test]
fn an_invariant_sees_each_commit() {
    for cents in 1..=4 {
        let differs = move |it: &Snapshot<'_>| {
            let is_met = it.durable::<Account>().states.values().any(|it| it.0 == cents);
            if is_met { Err("it is met".to_owned()) } else { Ok(()) }
        };
        let outcome = deposits().plan(Plan::new()).invariant("differs", differs).run_once();
        assert_eq!(outcome.violations[0].invariant, "differs");
    }
}

#[test]
fn a_kill_falls_between_two_synced_writes() {
    let world = short(1).system(|host, _| async move {
        let file = host.storage().open(&"file".parse()?, OpenMode::Create).await?;
        for at in (0..9).filter(|_| host.life() == 1) {
            file.write_and_sync(at, vec![1]).await?;
            mark('+');
        }
        Ok::<_, Failure>(())
    });
    let synced = |plan| at_end(world.clone().plan(plan), |_| MARKS.take().len());
    assert_eq!([Point::BeforeSync, Point::Sync].map(|it| synced(kill_at(it, None, 3))), [3, 3]);
    let kill = Plan::new().at(6, Fault::Kill { node: 0, down_ms: 1 });
    assert!((1..9).contains(&synced(kill.at(0, ProcessFault::no_destructors()))));
}

#[test]
fn in_a_world_that_does_not_explore_only_the_sync_before_a_crash_takes_time() {
    let world = short(1).system(|host, _| async move {
        let file = host.storage().open(&"file".parse()?, OpenMode::Create).await?;
        while host.life() == 1 {
            mark('(');
            file.write_and_sync(0, vec![1]).await?;
            mark(')');
            sleep(Duration::from_millis(1)).await;
        }
        Ok::<_, Failure>(())
    });
    let kill = Plan::new().at(6, Fault::Kill { node: 0, down_ms: 1 });
    assert_eq!(at_end(world.plan(kill), |_| MARKS.take()), "()()()()()(");
}

#[test]
fn a_killed_process_keeps_the_lock_that_its_destructor_would_release() {
    struct Guard(Arc<Mutex<u32>>);
    impl Drop for Guard {
        fn drop(&mut self) {
            *self.0.lock() -= 1;
        }
    }
    let world = short(1).system(|host, _| async move {
        let guard = Guard(host.oracle());
        *guard.0.lock() += 1;
        tokio::spawn(async move { (guard, std::future::pending::<()>().await) });
        Ok::<_, Failure>(())
    });
    let locks = |plan| at_end(world.clone().plan(plan), |it| *it.oracle::<u32>().lock());
    let kill = Plan::new().at(100, Fault::Kill { node: 0, down_ms: 1 });
    assert_eq!(locks(kill.clone().at(0, ProcessFault::no_destructors())), 2);
    assert_eq!(locks(kill), 1);
}

#[test]
fn the_time_of_the_system_is_that_of_the_machine() {
    let world = short(1).system(|host, system| async move {
        for _ in 0..2 {
            let times = (SystemTime::UNIX_EPOCH.elapsed()?, system.clock().now());
            host.oracle::<Vec<(Duration, Duration)>>().lock().push(times);
            sleep(Duration::from_millis(200)).await;
        }
        Ok::<_, Failure>(())
    });
    let world = world.plan(Plan::new().at(100, Fault::ClockJump { node: 0, by_ms: -1_000 }));
    let times = at_end(world, |it| it.oracle::<Vec<(Duration, Duration)>>().lock().clone());
    assert!(times.iter().all(|it| it.0 == it.1) && times[1] < times[0], "{times:?}");
}

#[test]
fn each_drawn_plan_is_admitted_and_can_be_parsed_again() {
    for seed in 0..600 {
        let world = World::new(seed).nodes(1 + seed as usize % 4, all_kinds);
        let world = world.lasts(Duration::from_millis([1, 300, 10_000][seed as usize % 3]));
        let plan = world.all_planned();
        assert_eq!(plan.to_string().parse::<Plan>().unwrap(), plan);
        world.plan(plan).admits().unwrap();
    }
}

#[test]
fn a_run_that_explores_is_replayed_by_its_plan() {
    for seed in 0..umbel_testkit::size(2, 6) {
        let world = short(seed).nodes(1, all_kinds);
        let drawn = world.run_once();
        assert_eq!(world.plan(drawn.plan()).run_once().trace, drawn.trace);
    }
}
