//! The nodes that hold up a check, because they have run the kind and cannot read their database.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use umbel_cluster::protocol::NodeName;

use crate::grants::Kind;
use crate::table::packet::{Report, Stage};

/// One node's wait for the others.
#[derive(Default)]
pub(crate) struct Wait {
    since: Option<Instant>,
    /// Empty until the wait has lasted. Nodes notice the end of a common outage at different times.
    overdue: BTreeSet<NodeName>,
}

impl Wait {
    /// Returns the nodes that an operator should repair or stop.
    pub(crate) fn overdue(&self) -> impl Iterator<Item = &str> {
        self.overdue.iter().map(NodeName::as_str)
    }

    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    /// Takes the reports that have left an attempt open. Warns once if the wait has lasted for `patience`.
    pub(super) fn follow(
        &mut self,
        kind: &Kind,
        reports: &[(NodeName, Option<Report>)],
        patience: Duration,
    ) {
        let holds_up =
            |it: Report| it.has_mark.is_none() && (it.has_run || it.stage == Stage::Admitted);
        let awaited = reports.iter().filter(|(_, it)| it.is_some_and(holds_up));
        let nodes: BTreeSet<_> = awaited.map(|(node, _)| node.clone()).collect();
        let Some(node) = nodes.first() else { return self.end() };
        if self.since.get_or_insert_with(Instant::now).elapsed() < patience {
            return;
        }
        if self.overdue.is_empty() {
            tracing::warn!(
                target: "umbel", entities = %kind.name(), %node,
                "this node takes no shards yet, because another node cannot read the database to compare it: repair or stop that node"
            );
        }
        self.overdue = nodes;
    }
}
