//! The requests by which nodes let each other look for their marks.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{FuturesUnordered, poll_fn};
use tokio::sync::mpsc;
use tokio::time::timeout;
use umbel_cluster::protocol::NodeName;

use crate::grants::Kind;
use crate::holding::shared::{Shared, State};
use crate::table::packet::{Lookup, Packet, Path, Report, Stage};

/// Time after which the answer to a lookup counts as lost.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of lookups in progress. As many again wait, and the senders of further ones try again.
const LOOKUPS_MAX: usize = 1024;

/// Answers the lookups of other nodes, for ever.
pub(crate) async fn serve(shared: &Shared) {
    let (sender, mut lookups) = mpsc::channel(LOOKUPS_MAX);
    shared.links.receivers.write().lookups = Some(sender);
    let answer = |(from, Lookup { id, kind, mark }): (Path, Lookup)| async move {
        let report = match shared.database(&kind) {
            Some(database) => database.report(mark).await,
            None => Report::default(),
        };
        // The other node tries again.
        let _ = shared.links.send(&from, Packet::Report { id, report });
    };
    poll_fn(|context| lookups.poll_recv(context)).for_each_concurrent(LOOKUPS_MAX, answer).await;
}

/// Asks the other nodes for a mark. Returns their reports when one decides, or when all have arrived.
pub(super) async fn consult(
    shared: &Shared,
    kind: &Kind,
    mark: i64,
) -> Vec<(NodeName, Option<Report>)> {
    let mut peers: BTreeSet<_> = shared.state.lock().table.database_checkers().cloned().collect();
    peers.extend(shared.links.present().into_keys().filter(|node| answers_lookups(shared, node)));
    peers.remove(&shared.links.me);
    let ask = |node| async move { (look_up(shared, &node, kind, mark).await, node) };
    let mut lookups: FuturesUnordered<_> = peers.into_iter().map(ask).collect();
    let mut reports = Vec::new();
    while let Some((report, node)) = lookups.next().await {
        reports.push((node, report));
        if report.is_some_and(Report::decides) {
            break;
        }
    }
    reports
}

/// Returns the report of a node, or `None` if it is lost. An absent node without a session counts as idle.
async fn look_up(shared: &Shared, node: &NodeName, kind: &Kind, mark: i64) -> Option<Report> {
    let links = &shared.links;
    let relay = links.leader.borrow().clone().map(|(path, _)| path.via.unwrap_or(path.node));
    let path = Path { node: node.clone(), via: relay.filter(|_| links.status(node).is_none()) };
    let send =
        |id| links.send(&path, Packet::Lookup(Lookup { id, kind: kind.clone(), mark })).is_ok();
    let has_session = |state: &State| state.table.database_checkers().any(|it| it == node);
    let expired = shared.until(|state| (!has_session(state)).then_some(()));
    let report = tokio::select! {
        biased;
        report = timeout(LOOKUP_TIMEOUT, links.lookups.call(send)) => report.ok()??,
        () = expired, if !answers_lookups(shared, node) => Report::default(),
    };
    // An admission ends with its session, which a node without its database may not have noticed.
    let has_given_way = report.stage == Stage::Admitted && !report.has_run;
    Some(if has_given_way && !has_session(&shared.state.lock()) {
        Report::default()
    } else {
        report
    })
}

/// Returns whether a node is present and can be asked without a session, which it lacks during an outage.
fn answers_lookups(shared: &Shared, node: &NodeName) -> bool {
    shared.links.status(node).is_some_and(|it| !it.leaves())
}
