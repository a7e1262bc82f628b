//! The decision that the node of a session has probably failed. A wrong one costs time, and is never unsafe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use umbel_cluster::protocol::{NodeId, NodeName};

use crate::grants::SessionId;
use crate::table::packet::Absence;
use crate::table::roster::Roster;

/// Time after which a node that is not heard becomes a suspect. It sends a status each second.
const SILENCE: Duration = Duration::from_secs(2);

/// Time between two steps from which this node was paused. Its own status causes a step each second.
const PAUSE: Duration = Duration::from_millis(1500);

/// Maximum number of sessions that a node announces as unheard. Its status must fit into a packet.
const UNHEARD_MAX: usize = 256;

/// One node's record of the sessions that it misses.
pub(crate) struct Evidence {
    stepped_at: Instant,
    /// The end of this node's last pause. No silence counts from an earlier time.
    awake_since: Instant,
    /// The beginning of the silence of each session that is not heard.
    missed: BTreeMap<SessionId, Instant>,
}

/// The result of a step.
pub(crate) struct Verdict {
    /// The sessions that this node does not hear.
    pub(crate) unheard: Vec<(SessionId, Absence)>,
    /// The sessions that no node hears.
    pub(crate) suspects: BTreeMap<SessionId, Absence>,
    /// The time at which the next silence becomes too long.
    pub(crate) wakes_at: Instant,
}

impl Evidence {
    pub(crate) fn new(now: Instant) -> Self {
        Self { stepped_at: now, awake_since: now, missed: BTreeMap::new() }
    }

    /// Judges the sessions of all other processes.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        me: &NodeName,
        sessions: &BTreeMap<SessionId, NodeId>,
        roster: &Roster,
    ) -> Verdict {
        if now - std::mem::replace(&mut self.stepped_at, now) >= PAUSE {
            *self = Self::new(now);
        }
        let before = std::mem::take(&mut self.missed);
        let heard_at = |node: &NodeName| Some(roster.heard_at(node)?.max(self.awake_since));
        let hears = |node: &NodeName| heard_at(node).is_some_and(|at| now < at + SILENCE);
        let (mut unheard, mut suspects) = (Vec::new(), BTreeMap::new());
        let mut wakes_at = now + SILENCE;
        for (id, node) in sessions {
            let goes_on = roster.status(&node.name).is_some_and(|it| it.session == Some(*id));
            let heard = heard_at(&node.name).filter(|_| goes_on || roster.has(node));
            let since = heard.or(before.get(id).copied()).unwrap_or(now);
            let is_overdue = now >= since + SILENCE;
            if !is_overdue {
                wakes_at = wakes_at.min(since + SILENCE);
            }
            if is_overdue || heard.is_none() {
                self.missed.insert(*id, since);
            }
            let absence = if node.name == *me { Some(Absence::Gone) } else { roster.absence(node) };
            let absence = absence.filter(|_| !goes_on);
            let Some(own) = absence.or(is_overdue.then_some(Absence::Silent)) else { continue };
            unheard.push((*id, own));
            let mut witnesses = roster.statuses().filter(|(peer, status)| {
                hears(peer)
                    && status.group == roster.own.group
                    // A starting peer without a table misses no session. Its index is announced late.
                    && (status.index > 0 || status.session.is_some())
            });
            let agreed = witnesses.try_fold(own, |strongest, (_, status)| {
                status.unheard.iter().find(|(it, _)| it == id).map(|(_, it)| strongest.max(*it))
            });
            if let Some(absence) = agreed.filter(|it| is_overdue || *it == Absence::Gone) {
                suspects.insert(*id, absence);
            }
        }
        // A node that misses most others is probably the one that is cut off.
        let nodes: BTreeSet<_> = sessions.values().map(|it| &it.name).chain([me]).collect();
        if 2 * (1 + nodes.iter().filter(|it| hears(it)).count()) < nodes.len() {
            suspects.clear();
        }
        unheard.truncate(UNHEARD_MAX);
        Verdict { unheard, suspects, wakes_at }
    }
}

#[cfg(test)]
mod tests;
