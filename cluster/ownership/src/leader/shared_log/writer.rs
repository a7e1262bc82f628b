//! The leader's end of the shared log. All commands and renewals that wait share one write.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::LogError;
use super::records::Pen;
use crate::grants::SessionId;
use crate::log::quorum::{COMMAND_BYTES_MAX, Table, Undecided};
use crate::table::replicated::Replicated;

/// Maximum number of jobs in one write. As many again wait for the next one, and further ones for a place.
const JOBS_MAX: usize = 512;

/// The table of a leader, which has all commands that the log has acknowledged.
pub(crate) struct Writer {
    table: RwLock<Replicated>,
    jobs: mpsc::Sender<Job>,
    written_at: Mutex<Instant>,
    leader_timeout: Duration,
}

pub(super) enum Job {
    Propose(Vec<u8>, oneshot::Sender<(u64, Vec<u8>)>),
    /// Contains the session that the confirmation renews, if any.
    Confirm(Option<SessionId>, oneshot::Sender<()>),
}

impl Writer {
    pub(super) fn new(
        table: Replicated,
        leader_timeout: Duration,
    ) -> (Arc<Self>, mpsc::Receiver<Job>) {
        let (jobs, receiver) = mpsc::channel(JOBS_MAX);
        let (table, written_at) = (RwLock::new(table), Mutex::new(Instant::now()));
        (Arc::new(Self { table, jobs, written_at, leader_timeout }), receiver)
    }

    /// Executes a command. Returns its index and its answer.
    pub(crate) async fn propose(&self, command: Vec<u8>) -> Result<(u64, Vec<u8>), Undecided> {
        let bytes = command.len();
        if bytes > COMMAND_BYTES_MAX {
            return Err(Undecided::TooLong { bytes, bytes_max: COMMAND_BYTES_MAX });
        }
        let (caller, answer) = oneshot::channel();
        self.jobs.send(Job::Propose(command, caller)).await.map_err(|_| Undecided::Stopped)?;
        answer.await.map_err(|_| Undecided::Unknown)
    }

    /// Returns whether a write that began after this call has succeeded. A read would not prove the leadership:
    /// a former primary still answers it.
    pub(crate) async fn confirm(&self, session: Option<SessionId>) -> bool {
        let (caller, answer) = oneshot::channel();
        self.jobs.send(Job::Confirm(session, caller)).await.is_ok() && answer.await.is_ok()
    }

    pub(crate) fn read<R>(&self, look: impl FnOnce(&Replicated) -> R) -> R {
        look(&self.table.read())
    }

    /// Returns whether a write has succeeded so recently that the other nodes still wait.
    pub(crate) fn is_current(&self) -> bool {
        self.written_at.lock().elapsed() < self.leader_timeout
    }

    /// Writes at least once in each `heartbeat`, until the log is fenced, or until `resigns` returns true.
    pub(super) async fn run(
        &self,
        mut pen: Pen<'_>,
        mut jobs: mpsc::Receiver<Job>,
        heartbeat: Duration,
        mut resigns: impl FnMut() -> bool,
    ) -> Result<(), LogError> {
        let mut batch = Vec::new();
        while !resigns() {
            let _ = timeout(heartbeat, jobs.recv_many(&mut batch, JOBS_MAX)).await;
            let commands: Vec<_> = batch.iter().filter_map(Job::command).collect();
            pen.append(&commands, || self.read(Table::snapshot)).await?;
            *self.written_at.lock() = Instant::now();
            let mut table = self.table.write();
            // A caller may have given up.
            for job in batch.drain(..) {
                match job {
                    Job::Propose(command, caller) => {
                        let index = table.grants.index() + 1;
                        let _ = caller.send((index, table.apply(index, &command)));
                    }
                    Job::Confirm(session, caller) => {
                        if let Some(renewed) =
                            session.and_then(|it| table.grants.sessions().get(&it))
                        {
                            pen.head.keep(&renewed.enrolment.node);
                        }
                        let _ = caller.send(());
                    }
                }
            }
        }
        tracing::info!(target: "umbel", "this node hands over the lead");
        pen.head.is_vacant = true;
        pen.touch().await
    }
}

impl Job {
    fn command(&self) -> Option<&[u8]> {
        match self {
            Self::Propose(command, _) => Some(command),
            Self::Confirm(..) => None,
        }
    }
}
