//! The tasks between callers and openraft. Callers that wait at the same time share one entry of
//! the log, or one check of the leader.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::BasicNode;
use openraft::Raft;
use openraft::error::{CheckIsLeaderError, ClientWriteError, ForwardToLeader, RaftError};
use tokio::sync::{RwLock, mpsc, oneshot};
use tokio::time::timeout;

use super::error::{NotLeader, Undecided};
use super::group::{Batch, Group};
use super::{COMMAND_BYTES_MAX, Voter};

/// Maximum time for a majority to answer. A leader that has lost its majority may never learn of it.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(4);

/// A command, and its caller.
pub(super) struct Proposal {
    pub(super) command: Vec<u8>,
    pub(super) caller: oneshot::Sender<Result<(u64, Vec<u8>), Undecided>>,
}

/// Proposes the commands of all callers, one entry at a time.
pub(super) async fn propose(
    raft: Raft<Group>,
    log_end: Arc<RwLock<()>>,
    mut proposals: mpsc::Receiver<Proposal>,
) {
    let mut next = None;
    loop {
        let first = match next.take() {
            Some(first) => first,
            None => match proposals.recv().await {
                Some(first) => first,
                None => return,
            },
        };
        let _growing = log_end.read().await;
        let mut bytes = first.command.len();
        let mut batch = vec![first];
        while let Ok(proposal) = proposals.try_recv() {
            bytes += proposal.command.len();
            if bytes > COMMAND_BYTES_MAX {
                next = Some(proposal);
                break;
            }
            batch.push(proposal);
        }
        // Callers that have given up need no command.
        batch.retain(|proposal| !proposal.caller.is_closed());
        if !batch.is_empty() {
            decide(&raft, batch).await;
        }
    }
}

/// Proposes an entry, and answers its callers.
async fn decide(raft: &Raft<Group>, proposals: Vec<Proposal>) {
    let proposals = proposals.into_iter().map(|proposal| (proposal.command, proposal.caller));
    let (commands, callers): (Vec<_>, Vec<_>) = proposals.unzip();
    let batch = Batch::new(commands);
    let is_written = batch.is_written.clone();
    let why = match timeout(MAJORITY_TIMEOUT, raft.client_write(batch)).await {
        Ok(Ok(response)) => {
            for (caller, answer) in callers.into_iter().zip(response.data) {
                let _ = caller.send(Ok(answer));
            }
            return;
        }
        // openraft also returns `ForwardToLeader` when a new leader has removed the entry. A later
        // leader may still have it.
        Err(_) => Undecided::Unknown,
        Ok(Err(_)) if is_written.load(Ordering::Relaxed) => Undecided::Unknown,
        Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(leader)))) => {
            Undecided::NotLeader(leader.into())
        }
        Ok(Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(_)))) => {
            Undecided::Unknown
        }
        Ok(Err(RaftError::Fatal(_))) => Undecided::Stopped,
    };
    for caller in callers {
        let _ = caller.send(Err(why.clone()));
    }
}

/// A caller that waits for a check of the leader.
pub(super) type Doubt = oneshot::Sender<Result<(), NotLeader>>;

/// Confirms the leader to all callers, with one check at a time. Each check begins after the calls
/// that it answers.
pub(super) async fn confirm(raft: Raft<Group>, mut doubts: mpsc::Receiver<Doubt>) {
    while let Some(first) = doubts.recv().await {
        let mut callers = vec![first];
        while let Ok(caller) = doubts.try_recv() {
            callers.push(caller);
        }
        let confirmed = match timeout(MAJORITY_TIMEOUT, raft.ensure_linearizable()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(leader)))) => {
                Err(leader.into())
            }
            Ok(Err(_)) | Err(_) => Err(NotLeader::default()),
        };
        for caller in callers {
            let _ = caller.send(confirmed.clone());
        }
    }
}

impl From<ForwardToLeader<u64, BasicNode>> for NotLeader {
    fn from(forward: ForwardToLeader<u64, BasicNode>) -> Self {
        let leader = forward.leader_id.zip(forward.leader_node);
        Self { leader: leader.map(|(id, node)| Voter { id, node: node.addr }) }
    }
}
