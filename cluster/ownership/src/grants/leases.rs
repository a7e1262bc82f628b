//! The leases of all sessions, as a leader counts them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::grants::command::Command;
use crate::grants::row::SessionId;
use crate::grants::table::Grants;

/// The shortest time between two proofs that can be a gap. It spares most proofs a look at all sessions.
const GAP_MIN: Duration = Duration::from_millis(400);

/// The leases of all sessions during one leader epoch.
#[derive(Clone, Debug)]
pub struct Leases {
    leader_epoch: u64,
    /// The arrival of each session's last renewal, or the time at which this leader first saw it.
    heard: BTreeMap<SessionId, Duration>,
    /// The sessions that have renewed during this leader epoch.
    renewed: BTreeSet<SessionId>,
    /// The sessions whose expiry was proposed. It may take effect at any later time.
    expired: BTreeSet<SessionId>,
    /// The time of the last proof of the leadership, if the leader reports those.
    proved_at: Option<Duration>,
    /// The part of each session's silence that gaps between proofs excuse.
    excused: BTreeMap<SessionId, Duration>,
}

/// A leader's answer to a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The lease is extended.
    Confirmed,
    /// The session has ended.
    Lapsed,
    /// Another leader epoch has begun.
    Deposed,
}

impl Leases {
    /// Begins a leader epoch, after its [`Command::Lead`] was committed at this index.
    #[must_use]
    pub fn new(leader_epoch: u64) -> Self {
        let (heard, renewed, expired, proved_at, excused) = Default::default();
        Self { leader_epoch, heard, renewed, expired, proved_at, excused }
    }

    /// Records a proof of the leadership. From the first call on, sessions expire only by the time in which
    /// they could renew, and the leader must make the proofs that [`needs_proof`](Self::needs_proof) asks for.
    ///
    /// A lease begins anew after the first long gap between two proofs. Each further one counts as a sixth of it.
    pub fn proved(&mut self, now: Duration, table: &Grants) {
        let before = self.proved_at.replace(now).unwrap_or(now);
        if now.saturating_sub(before) < GAP_MIN {
            return;
        }
        for (id, session) in table.sessions() {
            let Some(&heard) = self.heard.get(id) else { continue };
            let (gap, lease) = (now.saturating_sub(before.max(heard)), session.enrolment.lease);
            if gap > lease / 3 {
                let excused = self.excused.entry(*id);
                excused.and_modify(|time| *time += gap - lease / 6).or_insert(now - heard);
            }
        }
    }

    /// Returns whether a session is late, so that its expiry depends on further proofs.
    #[must_use]
    pub fn needs_proof(&self, now: Duration, table: &Grants) -> bool {
        table.sessions().iter().any(|(id, session)| {
            let is_late =
                |heard: &Duration| now.saturating_sub(*heard) > session.enrolment.lease / 5;
            self.heard.get(id).is_some_and(is_late)
        })
    }

    /// Decides on a renewal. `table` must contain all commands that were committed when the renewal
    /// arrived, as a majority has confirmed since then.
    pub fn renew(&mut self, now: Duration, table: &Grants, session: SessionId) -> Verdict {
        if table.reign() != self.leader_epoch {
            return Verdict::Deposed;
        }
        if self.expired.contains(&session) || !table.sessions().contains_key(&session) {
            return Verdict::Lapsed;
        }
        self.heard.insert(session, now);
        self.excused.remove(&session);
        self.renewed.insert(session);
        Verdict::Confirmed
    }

    /// Returns the commands that close the sessions whose leases have ended.
    pub fn expire(&mut self, now: Duration, table: &Grants) -> Vec<Command> {
        let is_open = |id: &SessionId| table.sessions().contains_key(id);
        self.heard.retain(|id, _| is_open(id));
        self.excused.retain(|id, _| is_open(id));
        self.renewed.retain(is_open);
        self.expired.retain(is_open);
        for (id, session) in table.sessions() {
            let heard = *self.heard.entry(*id).or_insert(now);
            let since = heard + self.excused.get(id).copied().unwrap_or_default();
            if self.proved_at.unwrap_or(now).saturating_sub(since) >= session.enrolment.lease {
                self.expired.insert(*id);
            }
        }
        let expire = |&session| Command::Expire { session, reign: self.leader_epoch };
        self.expired.iter().map(expire).collect()
    }

    /// Returns the sessions that have renewed within half of their lease. Others get no new grants.
    #[must_use]
    pub fn responsive(&self, now: Duration, table: &Grants) -> BTreeSet<SessionId> {
        let is_recent = |id: &SessionId| {
            let both = self.heard.get(id).zip(table.sessions().get(id));
            both.is_some_and(|(heard, it)| now.saturating_sub(*heard) < it.enrolment.lease / 2)
        };
        self.renewed.iter().copied().filter(is_recent).collect()
    }
}
