//! The scenario `attention`: the rules of `umbel why` fall silent after random faults.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;
use umbel_cluster::observe::schema::{Answer, Request};
use umbel_cluster::{Node, Observe, StartError};
use umbel_sims::{Host, World};

pub(super) const NAME: &str = "attention";

const NODES: usize = 3;
const SILENT_AFTER: Duration = Duration::from_secs(10);

/// The rules that report a fault for a minute after its end.
const REMEMBERING: [&str; 2] = ["lane_stalled", "link_flaps"];

/// The last answer of each node.
#[derive(Default)]
struct Verdicts(BTreeMap<usize, String>);

pub(super) fn world(seed: u64) -> World {
    World::new(seed)
        .named(NAME)
        .nodes(NODES, observed)
        .workload(judge)
        .faults(umbel_sims::Faults::Random(4))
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
        let are_all_up = data.summary.starts_with(&format!("All {} nodes are up.", NODES + 1));
        if !are_all_up || data.attention.iter().any(|it| !REMEMBERING.contains(&&*it.rule)) {
            return Err(format!("{seen_by} reports: {} {:?}", data.summary, data.attention));
        }
    }
    Ok(())
}
