//! The scenario `attention`: the rules of `umbel why` fall silent after random faults.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;
use umbel_cluster::{Node, Observe, StartError};
use umbel_observe::schema::{Answer, Request};

use crate::host::Host;
use crate::world::World;

pub(super) const NAME: &str = "attention";

const NODES: usize = 3;
const SILENT_AFTER: Duration = Duration::from_secs(10);

/// The last answer of each node.
#[derive(Default)]
struct Verdicts(BTreeMap<usize, String>);

pub(super) fn world(seed: u64) -> World {
    World::new(seed).named(NAME).nodes(NODES, observed).workload(judge)
}

async fn observed(host: Host) -> Result<Node, StartError> {
    let node = host.node().observe(Observe::new().without_socket()).start().await?;
    let (system, observer) = (node.system().clone(), node.observer().expect("it was just started"));
    let watch = async move {
        let status = Request::get("status").to_line();
        // One question during the faults, which may leave it unanswered.
        sleep(Duration::from_millis(host.seed() % 8000) * u32::from(host.life() == 1)).await;
        observer.ask(&status).await;
        host.wait_for_end_of_faults().await;
        sleep(SILENT_AFTER).await;
        let line = observer.ask(&status).await;
        host.oracle::<Verdicts>().lock().0.insert(host.number(), line.to_string());
    };
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = system.stopped() => {}
            () = watch => {}
        }
    });
    Ok(node)
}

async fn judge(host: Host, _: Node) -> Result<(), String> {
    let verdicts = host.oracle::<Verdicts>();
    while verdicts.lock().0.len() < NODES {
        sleep(Duration::from_millis(200)).await;
    }
    for line in verdicts.lock().0.values() {
        let Answer { data, seen_by, .. } = Answer::parse(line)?;
        if data.summary != format!("All {} nodes are up. Nothing needs attention.", NODES + 1) {
            return Err(format!("{seen_by} reports: {} {:?}", data.summary, data.attention));
        }
    }
    Ok(())
}
