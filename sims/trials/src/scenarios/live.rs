//! The scenario `live`: readers of events, watches, streamed answers and presence, under faults of nodes and of the store.

mod actors;
mod readers;
mod site;

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use umbel_bridges::durable::OnCluster;
use umbel_cluster::{Node, StartError};
use umbel_durable::Failure;
use umbel_ownership::Ownership;
use umbel_sims::__private::{Chance, TrialWorld};
use umbel_sims::{Faults, Host, StoreFault, World};

use self::site::{Books, INVARIANTS, NODES, PAUSE, Site, Story};
use super::database::Database;
use super::durable::persist;

pub(super) const NAME: &str = "live";

/// Returns a cluster of three nodes. The seed modulo 6 selects the way in which events are lost, if any.
pub(super) fn world(seed: u64) -> World {
    let story = match seed % 6 {
        1 => Story::Restores,
        3 => Story::Expires,
        5 => Story::Purges,
        _ => Story::Keeps,
    };
    let mut world = World::new(seed)
        .named(NAME)
        .nodes(NODES, move |host| start(host, story))
        .workload(|host, _| wait_for_readers(host))
        .lasts(Duration::from_secs(15))
        .settles_within(Duration::from_secs(90))
        .faults(Faults::Random(4))
        .network_faults(1)
        .store_faults(2);
    for name in INVARIANTS {
        world = world.invariant(name, move |it| it.oracle::<Books>().lock().holds(name));
    }
    world = world.step(Duration::from_millis(10));
    if story != Story::Restores {
        return world;
    }
    let mut chance = Chance::new(seed);
    let mut plan = world.all_planned();
    for most_ms in [300, 3_000] {
        let back_ms = 1 + chance.below(most_ms) as u64;
        plan = plan.at(3_000 + chance.below(11_000) as u64, StoreFault::Restored { back_ms });
    }
    world.plan(plan)
}

async fn start(host: Host, story: Story) -> Result<Node, StartError> {
    host.oracle::<Books>().lock().restarts(host.number());
    let node = host.node().start().await?;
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
    persist(host, || database.forbid_event(actors::FORGED_LINE)).await;
    let owned = persist(host, || async { Ok(Ownership::start(node).await?) }).await;
    let durables = persist(host, || database.durables::<OnCluster>(&owned)).await;
    let site = persist(host, || Site::open(host, node, &owned, &durables, story)).await;
    tokio::join!(
        site.write_and_compare(),
        join_all((0..readers::OF_EVENTS).map(|reader| site.read_events(reader))),
        site.load_and_follow(),
        site.watch_all(),
        site.read_streams(),
        site.attend(),
    );
}

async fn wait_for_readers(host: Host) -> Result<(), Failure> {
    while !host.oracle::<Books>().lock().are_closed() {
        sleep(PAUSE).await;
    }
    Ok(())
}
