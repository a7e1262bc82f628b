//! The types that openraft is used with.

use std::fmt;

use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use openraft::{BasicNode, EntryPayload};

use super::machine::Machine;

openraft::declare_raft_types!(
    /// The group of voters. Its elections are those of standard Raft, with one leader in each term.
    pub(super) Group:
        D = Batch,
        R = Vec<(u64, Vec<u8>)>,
        NodeId = u64,
        Node = BasicNode,
        LeaderId = LeaderId<u64, u64>,
        AsyncRuntime = openraft_rt_tokio::TokioRuntime,
);

pub(super) type Raft = openraft::Raft<Group, Machine>;
pub(super) type Metrics = openraft::RaftMetrics<Group>;
pub(super) type Vote = openraft::Vote<LeaderId<u64, u64>>;
pub(super) type LogId = openraft::LogId<CommittedLeaderId<u64>>;
pub(super) type Entry = openraft::Entry<CommittedLeaderId<u64>, EntryPayload<Batch, Membership>>;
pub(super) type Membership = openraft::Membership<u64, BasicNode>;
pub(super) type StoredMembership = openraft::StoredMembership<CommittedLeaderId<u64>, Membership>;

/// The commands of one entry of the log. A voter syncs its disk once for each entry, so commands
/// that arrive together share one.
#[derive(Clone)]
pub(super) struct Batch(pub(super) Vec<Vec<u8>>);

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.0.len())
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
