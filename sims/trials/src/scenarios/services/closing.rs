//! Ends a scenario in phases.

use std::time::Duration;

use umbel_cluster::Node;
use umbel_sims::Host;

use super::{Office, Phase, caller};

/// Time after the faults within which all nodes must find all services.
const WELL_WITHIN: Duration = Duration::from_secs(30);

/// Time for which all nodes must find all services before the peace phase starts. By then,
/// everything that was started before has ended. Links whose connection died in a fault have been
/// closed, after a node's `silence_max` of 5 s.
const FOUND_FOR: Duration = Duration::from_millis(5_500);

/// The duration of the peace phase.
const PEACE: Duration = Duration::from_secs(2);

/// Time within which all work must end in the rest phase.
const RESTS_WITHIN: Duration = Duration::from_secs(10);

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(50);

/// Calls services from a node without services, and ends the scenario. When no fault is left and
/// all nodes find all services, the peace phase starts, followed by the rest phase.
pub(crate) async fn close(
    host: Host,
    node: Node,
    nodes: usize,
    services: &'static [&'static str],
) -> Result<(), String> {
    let office = Office::new(&host, &node, true);
    let work = async {
        tokio::join!(caller::call(&office, services), office.look(services));
        office.0.day.lock().rests(host.number());
    };
    let (ended, ()) = tokio::join!(end(&office, nodes), work);
    ended
}

async fn end(office: &Office, nodes: usize) -> Result<(), String> {
    let day = || office.0.day.lock();
    office.0.host.wait_for_end_of_faults().await;
    let found = until_found(office, nodes).await;
    if found.is_ok() {
        day().becomes(Phase::Peace);
        tokio::time::sleep(PEACE).await;
    }
    day().becomes(Phase::Rest);
    found?;
    let resting = async {
        // This node counts as well.
        while day().how_many_rest() <= nodes {
            tokio::time::sleep(LOOK).await;
        }
    };
    let rested = tokio::time::timeout(RESTS_WITHIN, resting).await;
    rested.map_err(|_| {
        format!("{} of {nodes} nodes rest after {RESTS_WITHIN:?}", day().how_many_rest())
    })
}

/// Waits until all nodes have found all services for a while.
async fn until_found(office: &Office, nodes: usize) -> Result<(), String> {
    let mut amiss = String::new();
    let looking = async {
        let mut looks = 0;
        while LOOK * looks < FOUND_FOR {
            tokio::time::sleep(LOOK).await;
            looks += 1;
            if let Some(why) = office.0.day.lock().amiss(nodes + 1, nodes) {
                (looks, amiss) = (0, why);
            }
        }
    };
    tokio::time::timeout(WELL_WITHIN, looking)
        .await
        .map_err(|_| format!("not all find all {WELL_WITHIN:?} after the faults: {amiss}"))
}
