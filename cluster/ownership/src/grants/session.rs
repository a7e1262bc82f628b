//! The registration of a node in the table.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::{NodeId, Profile};

use crate::grants::row::{Kind, Purpose, Row};

/// The registration of a node. It has one lease for everything that the node holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The facts that never change.
    pub enrolment: Enrolment,
    /// The kinds of actors that the node can run.
    pub kinds: BTreeSet<Kind>,
    /// True if the node wants to give up everything that it holds.
    pub is_leaving: bool,
}

/// The facts with which a node opens a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The incarnation of the node.
    pub node: NodeId,
    /// The roles and the version of the node.
    pub profile: Profile,
    /// The duration of the lease. It is stored, so that nodes with different settings agree.
    pub lease: Duration,
    /// The id of the node's actor that receives the messages of planned moves.
    pub inbox: u64,
}

impl Session {
    /// Returns whether the node can become the holder of a row.
    #[must_use]
    pub fn accepts(&self, row: &Row) -> bool {
        let has_role = |role| self.enrolment.profile.has_role(role);
        !self.is_leaving
            && matches!(&row.purpose, Purpose::Placed { kind, .. } if self.kinds.contains(kind))
            && row.policy.role.as_ref().is_none_or(|role| has_role(role.as_str()))
    }

    /// Returns the numbers in the version of the node's program, so that 1.10 sorts after 1.9.
    pub(crate) fn version(&self) -> Vec<u64> {
        let release = self.enrolment.profile.program().split(['-', '+']).next().unwrap_or_default();
        release.trim_start_matches('v').split('.').map_while(|part| part.parse().ok()).collect()
    }
}
