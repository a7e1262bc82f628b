//! The application of the scenarios `ownership` and `sharding`: a singleton, a spawned actor, a name
//! that all nodes compete for, and entities that count.

mod actors;
mod client;
mod history;

use std::time::Duration;

use tokio::time::sleep;
use umbel_cluster::{Node, StartError};
use umbel_ownership::{Entities, EntityOptions, Kind, Ownership, OwnershipError};

use self::actors::{Beacon, Count, Counter, Signal};
use self::history::History;
use crate::chance::Chance;
use crate::fault::{Fault, Faults, Planned};
use crate::host::Host;
use crate::mutant::Mutant;
use crate::world::World;

pub(crate) const OWNERSHIP: &str = "ownership";
pub(crate) const SHARDING: &str = "sharding";

const SINGLETON: &str = "singleton";
const SPAWNED: &str = "spawned";
const LOCK: &str = "lock";
const COUNTERS: &str = "counters";
const BEACON: Kind<(), Signal> = Kind::new("beacon");

/// Number of entities.
const KEYS: u64 = 16;

/// Pause between two steps of a node.
const PAUSE: Duration = Duration::from_millis(100);

/// Returns a world with faults of every kind.
pub(crate) fn ownership(seed: u64) -> World {
    stage(seed).named(OWNERSHIP).faults(Faults::Random(5)).workload(client::after_faults)
}

/// Returns a world in which one node after the other restarts as planned. Nothing may be lost.
pub(crate) fn sharding(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let mut faults = Vec::new();
    for round in 0..2 {
        let (at_ms, node) = (4_000 + 7_000 * round + chance.below(1_000) as u64, chance.below(3));
        // The messages and markers of another node come late.
        let (from, extra_ms) = ((node + 1 + chance.below(2)) % 3, chance.below(80) as u64 + 1);
        faults.push(Planned {
            at_ms: at_ms - 200,
            fault: Fault::Delay { from, to: node, extra_ms, ms: 1_000 },
        });
        let down_ms = 1 + chance.below(1_000) as u64;
        faults.push(Planned { at_ms, fault: Fault::Leave { node, down_ms } });
    }
    stage(seed).named(SHARDING).faults(Faults::Planned(faults)).workload(client::without_losses)
}

fn stage(seed: u64) -> World {
    let world = World::new(seed).nodes(3, start).lasts(Duration::from_secs(15));
    history::INVARIANTS.into_iter().fold(world, |world, name| {
        world.invariant(name, move |snapshot| snapshot.oracle::<History>().lock().holds(name))
    })
}

async fn start(host: Host) -> Result<Node, StartError> {
    let node = host.node().start().await?;
    let started = node.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            () = work(&host, &node) => {}
        }
    });
    Ok(started)
}

async fn work(host: &Host, node: &Node) {
    let builder = || Ownership::builder(node).voters(["n0", "n1", "n2"]).storage(host.storage());
    let owned = persist(host, || builder().start()).await;
    let counters = persist(host, || declare(host, node, &owned)).await;
    tokio::join!(compete(host, node, &owned), count(host, &counters));
}

/// Repeats a step until it succeeds.
async fn persist<T, E: ToString, F: Future<Output = Result<T, E>>>(
    host: &Host,
    step: impl Fn() -> F,
) -> T {
    loop {
        match step().await {
            Ok(value) => return value,
            Err(why) => host.note(why.to_string()),
        }
        sleep(PAUSE).await;
    }
}

async fn declare(
    host: &Host,
    node: &Node,
    owned: &Ownership,
) -> Result<Entities<Counter>, OwnershipError> {
    let [singleton, spawned] = [SINGLETON, SPAWNED].map(|name| Beacon::new(host, node, name));
    owned.singleton(SINGLETON, move || singleton.clone()).await?;
    owned.offer(&BEACON, move |()| spawned.clone()).await?;
    let options = EntityOptions::new().shards(8).workers(2);
    let here = host.clone();
    let options = options.prepare(move |counter: &mut Counter| counter.host = Some(here.clone()));
    let forgets = host.mutant() == Some(Mutant::Amnesia);
    owned.entities_with(COUNTERS, if forgets { options } else { options.move_states() }).await
}

/// Claims, reads and releases one name.
async fn compete(host: &Host, node: &Node, owned: &Ownership) {
    let (history, mut cached) = (host.oracle::<History>(), None);
    loop {
        let known = history.lock().known(LOCK);
        match node.system().random() % 4 {
            0 => drop(owned.claim(LOCK, Beacon::new(host, node, LOCK)).await),
            1 if owned.stop(LOCK).await.is_ok() => history.lock().found(LOCK, known, None),
            _ => {
                if let Ok(holder) = owned.holder(LOCK).await {
                    let epoch = holder.map(|holder| holder.epoch);
                    let stale = std::mem::replace(&mut cached, epoch);
                    let is_stale = host.mutant() == Some(Mutant::StaleRead);
                    history.lock().found(LOCK, known, if is_stale { stale } else { epoch });
                }
            }
        }
        sleep(4 * PAUSE).await;
    }
}

/// Sends numbered messages to the entities, two at a time, while there are faults.
async fn count(host: &Host, counters: &Entities<Counter>) {
    let (history, sender) = (host.oracle::<History>(), (host.number(), host.life()));
    for round in (1..).take_while(|_| !host.faults_are_over()) {
        let mut numbers = [2 * round, 2 * round + 1];
        if host.mutant() == Some(Mutant::Reorders) {
            numbers.reverse();
        }
        for number in numbers {
            if counters.tell(round % KEYS, Count::Add { sender, number }).await.is_ok() {
                history.lock().sent += 1;
            }
        }
        sleep(PAUSE / 3).await;
    }
}
