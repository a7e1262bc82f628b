//! The change of the voters.

use std::collections::{BTreeMap, BTreeSet};

use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers};
use tokio::sync::RwLock;

use super::callers::confirm;
use super::error::ChangeError;
use super::group::{Group, Raft};
use super::leadership::{matched, while_leading, with_metrics};

/// Replaces the voters. New ones are first added without a vote, until they have the log.
pub(super) async fn run(
    raft: &Raft,
    log_end: &RwLock<()>,
    voters: BTreeMap<u64, BasicNode>,
) -> Result<(), ChangeError> {
    if voters.is_empty() {
        return Err(ChangeError::NoVoters);
    }
    // A change without a majority would stay in the log, and take effect much later.
    confirm(raft).await?;
    let change = |change: ChangeMembers<u64, BasicNode>| async {
        let _growing = log_end.read().await;
        raft.change_membership(change, false).await.map(drop).map_err(change_error)
    };
    let members = with_metrics(raft, |it| it.membership_config.membership().clone());
    let ids: BTreeSet<_> = voters.keys().copied().collect();
    let abandoned: BTreeSet<_> =
        members.non_write_voter_ids().filter(|id| !ids.contains(id)).collect();
    if !abandoned.is_empty() {
        change(ChangeMembers::RemoveNodes(abandoned)).await?;
    }
    let mut unknown = voters;
    unknown.retain(|id, _| members.get_node(id).is_none());
    if !unknown.is_empty() {
        change(ChangeMembers::AddNodes(unknown)).await?;
    }
    let new = &ids - &members.voter_ids().collect();
    // The second round brings the entries that were added during the first one.
    for _ in 0..2 {
        let end = with_metrics(raft, |it| it.last_log_index);
        while_leading(raft, |metrics| {
            new.iter().all(|id| matched(metrics, *id).map(|it| it.index) >= end).then_some(())
        })
        .await?;
    }
    change(ChangeMembers::ReplaceAllVoters(ids)).await
}

fn change_error(why: RaftError<Group, ClientWriteError<Group>>) -> ChangeError {
    match why {
        RaftError::APIError(ClientWriteError::ForwardToLeader(leader)) => {
            ChangeError::NotLeader(leader.into())
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        )) => ChangeError::InProgress,
        _ => ChangeError::Unknown,
    }
}
