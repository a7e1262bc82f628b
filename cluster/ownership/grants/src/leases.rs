//! The leases of all sessions, as a leader counts them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::command::Command;
use crate::grants::Grants;
use crate::row::SessionId;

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
        let (heard, renewed, expired) = Default::default();
        Self { leader_epoch, heard, renewed, expired }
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
        self.renewed.insert(session);
        Verdict::Confirmed
    }

    /// Returns the commands that close the sessions whose leases have ended.
    pub fn expire(&mut self, now: Duration, table: &Grants) -> Vec<Command> {
        let is_open = |id: &SessionId| table.sessions().contains_key(id);
        self.heard.retain(|id, _| is_open(id));
        self.renewed.retain(is_open);
        self.expired.retain(is_open);
        for (id, session) in table.sessions() {
            let heard = *self.heard.entry(*id).or_insert(now);
            if now.saturating_sub(heard) >= session.enrolment.lease {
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
