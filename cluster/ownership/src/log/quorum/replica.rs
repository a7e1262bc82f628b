//! Another voter as the target of openraft's requests, which pause while that voter is away.
//!
//! openraft logs up to five lines for each failed request, and tries again several times a second. So after
//! one failure, it stays in its back-off. This module sends the heartbeats meanwhile, until one is answered.

use std::time::Duration;

use openraft::Vote;
use openraft::error::{InstallSnapshotError, RPCError};
use openraft::network::{Backoff, RPCOption, RaftNetwork};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use tokio::time::{sleep, timeout};

use super::group::Group;
use super::log::Log;
use super::peers::{Answered, NoAnswer, Peer};
use super::{HEARTBEAT, runtime};

/// Maximum time of a back-off. The log then reminds of the voter.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Time by which a request fails before openraft's own timeout, after which there would be no back-off.
const MARGIN: Duration = Duration::from_millis(5);

pub(super) struct Replica {
    peer: Peer,
    log: Log,
    election_timeout: Duration,
    is_used: bool,
}

impl Replica {
    pub(super) fn new(peer: Peer, log: Log, election_timeout: Duration) -> Self {
        Self { peer, log, election_timeout, is_used: false }
    }

    fn time_for(&self, option: &RPCOption) -> Duration {
        option.hard_ttl().max(self.election_timeout) - MARGIN
    }

    /// Returns the outcome of a request. If it has no answer, the next back-off lasts until the voter is back.
    #[expect(clippy::result_large_err, reason = "openraft prescribes the type")]
    fn conclude<T, E: std::error::Error>(
        &self,
        vote: Vote<u64>,
        answer: Option<Answered<T, E>>,
    ) -> Answered<T, E> {
        let answer = answer.unwrap_or_else(|| Err(NoAnswer::Late.into()));
        if let Err(RPCError::Unreachable(_)) = answer {
            let (peer, log) = (self.peer.clone(), self.log.clone());
            runtime::extend_sleep(async move {
                tokio::select! {
                    biased;
                    () = until_answered(&peer, vote) => {}
                    // openraft keeps all entries that a request in its back-off needs.
                    () = until_compacted(&log) => {}
                    () = sleep(BACKOFF_MAX) => {}
                }
            });
        }
        answer
    }
}

impl RaftNetwork<Group> for Replica {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Group>,
        option: RPCOption,
    ) -> Answered<AppendEntriesResponse<u64>> {
        let (vote, time) = (request.vote, self.time_for(&option));
        // Each check of the leader sends one empty request through a client of its own.
        let is_check = !std::mem::replace(&mut self.is_used, true) && request.entries.is_empty();
        let answer = timeout(time, self.peer.append_entries(request, option)).await.ok();
        if is_check && matches!(answer, Some(Err(_))) {
            // A check logs only the failures that come before the answers of a majority.
            sleep(HEARTBEAT).await;
        }
        self.conclude(vote, answer)
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Group>,
        option: RPCOption,
    ) -> Answered<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        let (vote, time) = (request.vote, self.time_for(&option));
        let answer = timeout(time, self.peer.install_snapshot(request, option)).await.ok();
        self.conclude(vote, answer)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Answered<VoteResponse<u64>> {
        self.peer.vote(request, option).await
    }

    fn backoff(&self) -> Backoff {
        self.peer.backoff()
    }
}

/// Returns at any answer of a running voter. [`Peer::ask`] repeats a heartbeat that is lost.
async fn until_answered(peer: &Peer, vote: Vote<u64>) {
    let heartbeat = || AppendEntriesRequest::<Group> {
        vote,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    while peer.ask(heartbeat()).await.is_err() {
        sleep(HEARTBEAT).await;
    }
}

/// Returns shortly after the next snapshot has replaced the log.
async fn until_compacted(log: &Log) {
    let (mut grown_bytes, mut before) = (log.grown_bytes(), 0);
    // The log holds the sender.
    let _ = grown_bytes.wait_for(|bytes| *bytes < std::mem::replace(&mut before, *bytes)).await;
    sleep(HEARTBEAT).await;
}
