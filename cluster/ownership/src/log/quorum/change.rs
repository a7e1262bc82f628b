//! The change of the voters.

use std::collections::{BTreeMap, BTreeSet};

use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers, Raft};
use tokio::sync::RwLock;

use super::error::ChangeError;
use super::group::Group;
use super::leadership::{matched, while_leading};

/// Replaces the voters. New ones are first added without a vote, until they have the log.
pub(super) async fn run(
    raft: &Raft<Group>,
    log_end: &RwLock<()>,
    voters: BTreeMap<u64, BasicNode>,
) -> Result<(), ChangeError> {
    if voters.is_empty() {
        return Err(ChangeError::NoVoters);
    }
    let change = |change: ChangeMembers<u64, BasicNode>| async {
        let _growing = log_end.read().await;
        raft.change_membership(change, false).await.map(drop).map_err(change_error)
    };
    let members = raft.metrics().borrow().membership_config.membership().clone();
    let ids: BTreeSet<_> = voters.keys().copied().collect();
    let abandoned: BTreeSet<_> = members.learner_ids().filter(|id| !ids.contains(id)).collect();
    if !abandoned.is_empty() {
        change(ChangeMembers::RemoveNodes(abandoned)).await?;
    }
    // Each change of the members restarts the sending of a snapshot, so none is added twice.
    let mut unknown = voters;
    unknown.retain(|id, _| members.get_node(id).is_none());
    if !unknown.is_empty() {
        change(ChangeMembers::AddNodes(unknown)).await?;
    }
    let new = &ids - &members.voter_ids().collect();
    // The second round brings the entries that were added during the first one.
    for _ in 0..2 {
        let end = raft.metrics().borrow().last_log_index;
        while_leading(raft, |metrics| {
            new.iter().all(|id| matched(metrics, *id).map(|it| it.index) >= end).then_some(())
        })
        .await?;
    }
    change(ChangeMembers::ReplaceAllVoters(ids)).await
}

fn change_error(why: RaftError<u64, ClientWriteError<u64, BasicNode>>) -> ChangeError {
    match why {
        RaftError::APIError(ClientWriteError::ForwardToLeader(leader)) => {
            ChangeError::NotLeader(leader.into())
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => ChangeError::InProgress,
        _ => ChangeError::Unknown,
    }
}
