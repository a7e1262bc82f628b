//! The decision whether a node may use its database, from the reports of the other nodes.

use std::cmp::Reverse;

use umbel_cluster::protocol::NodeName;

use crate::table::packet::{Report, Stage};

/// The outcome of an attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No node has or can get shards with another database.
    Same,
    /// This admitted node lacks the mark.
    Differs(NodeName),
    /// A node that lacks the mark goes first. It may yet be refused itself.
    Behind,
    /// A report is missing, or a node with another database has yet to give up.
    Open,
}

impl Report {
    /// Returns whether this report is enough, because all admitted nodes have one database.
    pub(super) fn decides(self) -> bool {
        self.stage == Stage::Admitted && self.has_mark.is_some()
    }
}

impl Verdict {
    /// Returns the verdict. An admitted node has precedence, then one that has run, then the lower name.
    pub(super) fn of(me: &NodeName, own: Report, reports: &[(NodeName, Option<Report>)]) -> Self {
        let arrived = || reports.iter().filter_map(|(node, it)| Some((node, (*it)?)));
        let rank = |node, it: Report| (it.stage == Stage::Admitted, it.has_run, Reverse(node));
        let first = arrived()
            .filter(|&(node, it)| it.has_mark.is_some() && rank(node, it) > rank(me, own))
            .max_by_key(|&(node, it)| rank(node, it));
        // A node that has run may only be waiting for its database. A new node must not replace that database.
        let is_known =
            own.has_run || arrived().any(|(_, it)| it.has_run && it.has_mark == Some(true));
        let agrees = |it: Report| {
            it.has_mark == Some(true) || (it.stage == Stage::Idle && (is_known || !it.has_run))
        };
        match first {
            Some((node, it)) if it.has_mark == Some(false) => match it.stage {
                Stage::Admitted => Self::Differs(node.clone()),
                Stage::Idle | Stage::Checking => Self::Behind,
            },
            Some((_, it)) if it.decides() => Self::Same,
            _ if reports.iter().all(|(_, it)| it.is_some_and(agrees)) => Self::Same,
            _ => Self::Open,
        }
    }
}
