//! The leader's end of the reports by which nodes learn that they must give way.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::grants::{Condition, Fitness, Grants, SESSIONS_MAX, SessionId, Verdicts};
use crate::table::links::Links;
use crate::table::packet::{Packet, Path};

/// The reports of one leader epoch.
pub(super) struct Conditions<'a> {
    links: &'a Links,
    arrived: mpsc::Receiver<(Path, Condition)>,
    fitness: Fitness,
}

impl<'a> Conditions<'a> {
    pub(super) fn new(links: &'a Links, lease: Duration) -> Self {
        let (sender, arrived) = mpsc::channel(SESSIONS_MAX);
        links.receivers.write().conditions = Some(sender);
        Self { links, arrived, fitness: Fitness::new(lease) }
    }

    /// Judges the reports so far, and answers the new ones whose nodes give way or have done so.
    pub(super) fn judge(
        &mut self,
        now: Duration,
        table: &Grants,
        responsive: &BTreeSet<SessionId>,
    ) -> Verdicts {
        let mut senders = Vec::new();
        for _ in 0..self.arrived.len() {
            let Ok((from, condition)) = self.arrived.try_recv() else { break };
            let session = table.sessions().get(&condition.session);
            if session.is_some_and(|it| it.enrolment.node.name == from.node) {
                senders.push((from, condition.session, !condition.verdict.is_empty()));
                self.fitness.hear(now, table, responsive, condition);
            }
        }
        let verdicts = self.fitness.step(table);
        for (from, session, gives_way) in senders {
            let defects = verdicts.of(session);
            if gives_way || !defects.is_empty() {
                // The next report gets another answer.
                let _ = self.links.send(&from, Packet::Verdict { session, defects });
            }
        }
        verdicts
    }
}
