//! The scenario `failover`: one of four nodes fails, and its durable actors must move as fast as is safe, and no faster.

mod actors;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use umbel_actors::storage::{OpenMode, Storage};
use umbel_bridges::durable::OnCluster;
use umbel_cluster::{Node, StartError};
use umbel_durable::store::shard_of;
use umbel_durable::{Actors, Durable, Failover, Failure, Options};
use umbel_ownership::__private::record_sessions;
use umbel_ownership::Ownership;
use umbel_sims::__private::{Chance, Place, TrialHost, TrialWorld, plan_of};
use umbel_sims::{AnyFault, Fault, Host, Interruption, Operation, Plan, ProcessFault, World};

use self::actors::{Effects, Job, Tally};
use super::database::Database;
use super::durable::persist;
use super::planted::Planted;
use crate::mutant::{HasMutant, Mutant};

pub(super) const NAME: &str = "failover";

const NODES: usize = 4;

/// The earliest time of the fault. All shards have holders by then.
const FAULT_MS: u64 = 5_000;

/// The time at which shards move to a node that has joined.
const BALANCE_MS: u64 = 12_700;

/// The longest pause of a failover that waits for the lease.
const LEASE_PAUSE_MS: u128 = 4_500;

/// The choices of one seed.
#[derive(Clone, Copy)]
struct Story {
    victim: usize,
    has_voters: bool,
    /// True if nodes with a shared log record their sessions, as development nodes do and production nodes do not.
    records_sessions: bool,
    /// True if the fault is so short that it must fail no call, even one without an id.
    is_brief: bool,
}

/// The disk of the victim.
#[derive(Default)]
struct Original(Option<Arc<dyn Storage>>);

/// Returns a world with one fault, which the seed modulo 5 selects. Odd seeds have a shared log, unless the fault needs disks.
pub(super) fn world(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let has_twin = seed % 5 == 4;
    // The first node usually leads, and the last one does not vote.
    let node = if has_twin { NODES - 1 } else { chance.below(NODES + 2).saturating_sub(2) };
    let is_brief = matches!(seed % 20, 12 | 13 | 17 | 18);
    let ms = if is_brief { 2_000 } else { 7_000 };
    let has_voters = has_twin || seed.is_multiple_of(2);
    // These are half of the seeds with a shared log and a kill.
    let records_sessions = matches!(seed % 20, 1 | 5);
    let story = Story { victim: node, has_voters, records_sessions, is_brief };
    let (fault, pause_max_ms) = match seed % 5 {
        0 => (Some(Fault::Kill { node, down_ms: 7_000 }), 1_500),
        1 => (Some(Fault::Kill { node, down_ms: 1 + chance.below(300) as u64 }), 2_500),
        2 => (Some(Fault::Partition { side: vec![node], ms }), LEASE_PAUSE_MS),
        3 => (Some(Fault::Pause { node, ms }), LEASE_PAUSE_MS),
        _ => (None, 2_500),
    };
    let has_proof = seed % 5 == 1 && story.has_voters;
    let has_move = seed % 60 >= 40 && !has_twin && !is_brief;
    let joins = has_move && seed % 20 >= 15;
    let at_ms = if joins { BALANCE_MS } else { FAULT_MS } + chance.below(1_000) as u64;
    let (plan, move_ms) =
        if has_move { planned_move(&mut chance, node, at_ms, joins) } else { (Plan::new(), 0) };
    let plan = fault.into_iter().fold(plan, |plan, fault| plan.at(at_ms, fault));
    let mut world = World::new(seed)
        .named(NAME)
        .nodes(NODES - usize::from(joins), move |host| start(host, story))
        .spares(usize::from(joins), move |host| start(host, story))
        .plan(plan)
        .lasts(Duration::from_secs(if joins { 22 } else { 14 }))
        .invariant("effects-apart", |it| it.oracle::<Effects>().lock().are_apart())
        .invariant("stalls-pass", |it| {
            it.oracle::<Effects>().lock().failure.clone().map_or(Ok(()), Err)
        })
        .invariant("no-fight", actors::no_fight)
        .invariant("pause-short", move |it| {
            let effects = it.oracle::<Effects>();
            let effects = effects.lock();
            let plan = plan_of(it);
            let pause = effects.longest_call.max(if has_proof && !loses_power(&plan) {
                effects.longest_gap
            } else {
                Duration::ZERO
            });
            let after_outage_ms = if has_voters { LEASE_PAUSE_MS } else { pause_max_ms };
            let pause_max_ms =
                second_outage_ms(&plan).map_or(pause_max_ms, |ms| ms + after_outage_ms);
            if pause.as_millis() > pause_max_ms + move_ms + stall_ms(&plan) {
                Err(format!("actors have paused for {pause:?}"))
            } else {
                Ok(())
            }
        });
    world = world.step(Duration::from_millis(10));
    if has_twin {
        world.workload(move |host, _| twin(host, node, at_ms))
    } else {
        world.workload(|host, _| last_answers(host))
    }
}

/// Returns whether a machine may reboot. Its next process then has no proof of the old one's end, and waits for the lease.
fn loses_power(plan: &Plan) -> bool {
    plan.faults().any(|(_, it)| {
        matches!(
            it,
            AnyFault::Process(ProcessFault::Interrupt { by: Interruption::PowerLoss(_), .. })
        )
    })
}

/// Returns the longest time for which an explored fault stops a node. The plan does not name that node.
///
/// A machine without power refuses no dial, so its peers learn of its end only at its restart. If it is not the victim, three
/// voters can lack a majority for that time, and the failover may wait for the lease afterwards.
fn second_outage_ms(plan: &Plan) -> Option<u128> {
    let down_ms = |(_, fault): (u64, &AnyFault)| match fault {
        AnyFault::Process(ProcessFault::Interrupt {
            by: Interruption::Kill(ms) | Interruption::PowerLoss(ms),
            ..
        }) => Some(u128::from(*ms)),
        _ => None,
    };
    plan.faults().filter_map(down_ms).max()
}

/// Returns the milliseconds that slow turns add to a pause: one stall on the old holder, and one on the new.
pub(super) fn stall_ms(plan: &Plan) -> u128 {
    let added = |(_, fault): (u64, &AnyFault)| match fault {
        AnyFault::Process(ProcessFault::SlowTurns { max_ms, .. }) => 2 * u128::from(*max_ms),
        _ => 0,
    };
    plan.faults().map(added).sum()
}

/// Returns a leave or a join whose shards move at the time of the fault. A node that gives shards away is then mostly busy.
///
/// Also returns the milliseconds that this adds to a pause: a shard that moves waits for its busy holder, and for the lease.
fn planned_move(chance: &mut Chance, victim: usize, at_ms: u64, joins: bool) -> (Plan, u128) {
    let node = (victim + 1 + chance.below(NODES - 1)) % NODES;
    let plan = if joins {
        Plan::new().at(2_500, Operation::Add { node: NODES - 1 })
    } else {
        Plan::new().at(at_ms - 200 - chance.below(600) as u64, Operation::Remove { node })
    };
    if chance.below(4) == 0 {
        (plan, 7_500)
    } else {
        (plan.at(at_ms, ProcessFault::busy(node, 7_500)), 15_000)
    }
}

async fn start(host: Host, story: Story) -> Result<Node, StartError> {
    let node = host.node().start().await?;
    if host.number() == story.victim {
        host.oracle::<Original>().lock().0 = Some(host.storage());
    }
    let started = node.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            () = work(&host, &node, story) => {}
        }
    });
    Ok(started)
}

async fn work(host: &Host, node: &Node, story: Story) {
    let database = Database::open(host).await;
    let open = || async {
        let mut builder = Ownership::builder(node);
        if host.mutant() == Some(Mutant::OutlastsLoan) {
            builder = builder.probe(Planted(host.mutant()));
        }
        if !story.has_voters {
            builder = builder.shared_log(database.log());
        }
        if story.records_sessions {
            builder = record_sessions(builder, host.storage());
        }
        database.durables::<OnCluster>(&builder.start().await?).await
    };
    let durables = persist(host, open).await;
    let mut options = Options::new().resource(host.clone());
    if host.mutant() == Some(Mutant::RevokesLeased) {
        options = options.failover(Failover::OnEvidence);
    }
    let run = || async {
        Ok(tokio::try_join!(durables.run::<Tally>(), durables.run_with::<Job>(options.clone()))?)
    };
    let (tallies, jobs) = persist(host, run).await;
    // Neighbouring shards have different holders.
    let key = |shard| (0_u32..).map(|it| it.to_string()).find(|it| shard_of(it) == shard);
    let keys: Vec<_> = (0..NODES as u8).filter_map(key).collect();
    tokio::join!(
        join_all(keys.iter().map(|key| call(host, &tallies, key, story))),
        join_all(keys.iter().map(|key| call(host, &jobs, key, story))),
    );
}

/// Calls an actor until the faults have ended. Each node but the victim times a pure one from a call to the next answer.
async fn call<A: Durable<Message = ()>>(host: &Host, actors: &Actors<A>, key: &str, story: Story) {
    let is_timed = A::PURE && host.number() != story.victim;
    let place = Place { machine: host.number(), life: host.life() };
    host.oracle::<Effects>().lock().callers.extend(is_timed.then_some(place));
    let mut failed_since = None;
    while !host.faults_are_over() || failed_since.is_some() {
        let began = host.now();
        let id = format!("{} {began:?}", host.name());
        let answer = match story.is_brief {
            true => actors.ask(key, ()).await,
            false => actors.ask_once(key, &id, ()).await,
        };
        let since = failed_since.unwrap_or(began);
        failed_since = answer.is_err().then_some(since);
        if let Some(why) = answer.err().filter(|_| story.is_brief) {
            host.oracle::<Effects>().lock().failure = Some(why.to_string());
        }
        if is_timed && host.now().as_millis() > u128::from(FAULT_MS) {
            let effects = host.oracle::<Effects>();
            let longest = &mut effects.lock().longest_call;
            *longest = (host.now() - since).max(*longest);
        }
        sleep(Duration::from_millis(200)).await;
    }
    let effects = host.oracle::<Effects>();
    let callers = &mut effects.lock().callers;
    if let Some(own) = callers.iter().position(|it| is_timed && *it == place) {
        callers.swap_remove(own);
    }
}

/// Lets the run last until each timed caller has its last answer.
async fn last_answers(host: Host) -> Result<(), Failure> {
    // A killed process may run no destructor.
    let runs = |place: &Place| host.runs(*place);
    while !host.faults_are_over() || host.oracle::<Effects>().lock().callers.iter().any(runs) {
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Runs a second process under the name of a running node for some seconds, with a copy of the record of its session.
async fn twin(host: Host, of: usize, at_ms: u64) -> Result<(), Failure> {
    sleep(Duration::from_millis(at_ms).saturating_sub(host.now())).await;
    let original = host.oracle::<Original>().lock().0.clone().ok_or("the node has not started")?;
    let path = "ownership.session".parse()?;
    let line = original.open(&path, OpenMode::Existing).await?.read(0, 1024).await?;
    host.storage().open(&path, OpenMode::New).await?.write(0, line).await?;
    let node = host.twin_of(of).start().await?;
    let builder = Ownership::builder(&node).voters(["n0", "n1", "n2"]).storage(host.storage());
    let _ = timeout(Duration::from_secs(3), builder.probe(Planted(host.mutant())).start()).await;
    sleep(Duration::from_secs(2)).await;
    node.system().shutdown(Duration::ZERO).await;
    last_answers(host).await
}
