//! The members of rooms under faults.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use umbel::Node;
use umbel::live::{Member, MemberId};
use umbel_sims::{Fault, Faults, Host, Lane, NetworkFault, Plan, World};

use crate::sweep;

const NODES: usize = 3;
const ROOMS: usize = 2;

type Members = BTreeMap<MemberId, u64>;

/// The final members of each node, and the list of its reader, by room and node.
#[derive(Default)]
struct Books {
    held: [[Option<Members>; NODES]; ROOMS],
    seen: [[Members; NODES]; ROOMS],
}

async fn serve(host: Host) -> Result<Node, Box<dyn Error + Send + Sync>> {
    let node = host.node().start().await?;
    for room in 0..ROOMS {
        tokio::spawn(read(host.clone(), node.clone(), room));
        tokio::spawn(come_and_go(host.clone(), node.clone(), room));
    }
    Ok(node)
}

async fn read(host: Host, node: Node, room: usize) {
    let mut feed = node.presence::<u64>(room.to_string()).watch();
    while let Ok(Some(change)) = feed.recv().await {
        change.apply(&mut host.oracle::<Books>().lock().seen[room][host.number()]);
    }
}

/// Stops in the middle of the faults, so that they can hit the last change.
async fn come_and_go(host: Host, node: Node, room: usize) {
    let presence = node.presence(room.to_string());
    let mut members: Vec<(Member<u64>, u64)> = vec![(presence.join(0), 0)];
    while host.now() < Duration::from_secs(4) {
        let value = node.system().random();
        let at = (value >> 32) as usize % members.len();
        match value % 3 {
            0 if members.len() > 1 => drop(members.swap_remove(at)),
            1 if members[at].0.set(value).is_ok() => members[at].1 = value,
            _ => members.push((presence.join(value), value)),
        }
        let pause = Duration::from_millis(value % 200);
        if tokio::time::timeout(pause, node.system().stopped()).await.is_ok() {
            return;
        }
    }
    if members[0].0.check().is_ok() {
        let held = members.iter().map(|(member, value)| (member.id(), *value)).collect();
        host.oracle::<Books>().lock().held[room][host.number()] = Some(held);
    }
    node.system().stopped().await;
}

fn check(books: &Books) -> Result<(), String> {
    for (held, seen) in books.held.iter().zip(&books.seen) {
        let mut members = Members::new();
        for of_node in held {
            members.extend(of_node.as_ref().ok_or("a node still changes its members")?);
        }
        if seen.iter().any(|it| *it != members) {
            return Err(format!("the members are {members:?}, but the nodes list {seen:?}"));
        }
    }
    Ok(())
}

/// Waits for the right lists. The world limits the time for this.
async fn settle(host: Host, _: Node) -> Result<(), String> {
    host.wait_for_end_of_faults().await;
    let compare = || check(&host.oracle::<Books>().lock());
    while let Err(why) = compare() {
        host.note(why);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

fn world(seed: u64) -> World {
    let world = World::new(seed).strict().nodes(NODES, serve).lasts(Duration::from_secs(12));
    world.workload(settle)
}

#[test]
fn after_random_faults_each_node_lists_the_right_members() {
    for seed in sweep::seeds(umbel_testkit::size(10, 20)) {
        let world = world(seed).faults(Faults::Random(6)).network_faults(2);
        let outcome = if seed == 0 { world.run_twice() } else { world.run() };
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn after_a_fault_that_loses_the_last_changes_each_node_lists_the_right_members() {
    for plan in [
        Plan::new().at(3000, Fault::Kill { node: 1, down_ms: 10 }),
        Plan::new().at(3000, Fault::PowerLoss { node: 1, down_ms: 2000 }),
        Plan::new().at(3000, NetworkFault::OneWayCut { from: 0, to: 1, ms: 8000 }),
        Plan::new().at(3000, NetworkFault::HostCut { node: 2, ms: 8000 }),
        Plan::new().at(3000, NetworkFault::DeadDirection { from: 0, to: 1, lane: Lane::Control }),
    ] {
        let outcome = world(1).plan(plan).run();
        assert!(outcome.ok, "{outcome}");
    }
}
