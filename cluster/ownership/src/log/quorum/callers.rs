//! The calls that need a majority. Callers that wait at the same time share one entry of the log.

use std::sync::Arc;
use std::time::Duration;

use openraft::ReadPolicy;
use openraft::errors::{
    ClientWriteError, ForwardReason, ForwardToLeader, LinearizableReadError, RaftError,
};
use tokio::sync::{RwLock, mpsc, oneshot};
use tokio::time::timeout;

use super::error::{NotLeader, Undecided};
use super::group::{Batch, Group, Raft};
use super::leadership::with_metrics;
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
    raft: Raft,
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
async fn decide(raft: &Raft, proposals: Vec<Proposal>) {
    let proposals = proposals.into_iter().map(|proposal| (proposal.command, proposal.caller));
    let (commands, callers): (Vec<_>, Vec<_>) = proposals.unzip();
    let written = timeout(MAJORITY_TIMEOUT, write(raft, Batch(commands))).await;
    match written.unwrap_or(Err(Undecided::Unknown)) {
        Ok(answers) => {
            for (caller, answer) in callers.into_iter().zip(answers) {
                let _ = caller.send(Ok(answer));
            }
        }
        Err(why) => {
            for caller in callers {
                let _ = caller.send(Err(why.clone()));
            }
        }
    }
}

/// Adds an entry to the log. Returns the indices and the answers of its commands.
async fn write(raft: &Raft, batch: Batch) -> Result<Vec<(u64, Vec<u8>)>, Undecided> {
    if with_metrics(raft, |it| it.running_state.is_err()) {
        return Err(Undecided::Stopped);
    }
    loop {
        let refusal = match raft.client_write(batch.clone()).await {
            Ok(response) => return Ok(response.data),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(refusal))) => refusal,
            // The entry may be on a disk, also if a new leader has removed it from this one.
            Err(_) => return Err(Undecided::Unknown),
        };
        if refusal.reason != ForwardReason::LeaseExpired {
            return Err(Undecided::NotLeader(refusal.into()));
        }
        // openraft takes an entry only if a majority has answered lately. None has answered a new leader.
        confirm(raft).await?;
    }
}

/// Returns when a majority has answered a heartbeat that follows the call, and the table has all earlier commands.
pub(super) async fn confirm(raft: &Raft) -> Result<(), NotLeader> {
    // That heartbeat waits for the answer to the previous one. openraft gives both the time of its lease.
    let within = MAJORITY_TIMEOUT.max(Duration::from_millis(raft.config().election_timeout_max));
    match timeout(within, raft.ensure_linearizable(ReadPolicy::ReadIndex)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(leader)))) => {
            Err(leader.into())
        }
        Ok(Err(_)) | Err(_) => Err(NotLeader::default()),
    }
}

impl From<ForwardToLeader<Group>> for NotLeader {
    fn from(forward: ForwardToLeader<Group>) -> Self {
        let leader = forward.leader_id.zip(forward.leader_node);
        Self { leader: leader.map(|(id, node)| Voter { id, node: node.addr }) }
    }
}
