//! A table that three or five voters replicate by the consensus algorithm Raft.
//!
//! A command is executed when a majority has it on disk, and then it is never lost. All voters
//! execute the same commands in the same order. The group works while a majority of the voters is
//! connected.
//!
//! [`Table`] is the replicated state, [`Wire`] carries packets between the voters, and [`Quorum`] is
//! one voter.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::errors::{InitializeError, RaftError};
use openraft::{BasicNode, Config, SnapshotPolicy};
use parking_lot::RwLock;
use tokio::sync::{RwLock as AsyncRwLock, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use umbel_actors::System;
use umbel_actors::storage::{Storage, StoragePath};

mod callers;
mod change;
mod election;
mod error;
mod file;
pub(crate) mod format;
mod group;
mod kept;
mod leadership;
mod log;
mod machine;
mod network;
mod packet;
mod peers;
mod recovery;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;
mod transfer;
mod wire;

pub use election::election_timeout;
pub use error::{
    ChangeError, FormError, NotLeader, RecoveryError, StartError, TransferError, Undecided,
};
pub use leadership::{Follower, Leadership, Progress};
pub use log::DiskUse;
pub use recovery::Recovery;
pub use table::Table;
pub use wire::{PACKET_BYTES_MAX, Wire};

use callers::Proposal;
use group::{Membership, Raft};
use kept::{KIND, Owner};
use leadership::with_metrics;
use log::Log;
use machine::{Machine, State};
use peers::Peers;

/// Maximum length of a command: 16 KiB.
pub const COMMAND_BYTES_MAX: usize = 16 * 1024;

/// Interval of the leader's heartbeats. It does not follow the lease, because each voter may have another one.
const HEARTBEAT: Duration = Duration::from_millis(375);

/// Maximum number of commands that wait for an entry. Further callers wait for a place.
const CALLERS_MAX: usize = 1024;

/// A voter: its id, and the name of its node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    /// The random id. A node that has lost its disk gets a new one.
    pub id: u64,
    /// The name of the node.
    pub node: String,
}

/// The place of a voter, its timing, and the limits of its file.
#[derive(Clone, Debug)]
pub struct VoterOptions {
    /// The storage that contains the voter's file.
    pub storage: Arc<dyn Storage>,
    /// The path of the file. Its directory must exist. A second file has the suffix `.new`.
    pub path: StoragePath,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the node.
    pub node: String,
    /// The lease that must outlast an election. The timeouts follow from it: see [`election_timeout`].
    pub lease: Duration,
    /// The length of the file at which a snapshot replaces the log, without the previous snapshot.
    /// Choose 64 MiB, or less for a small disk.
    pub log_bytes_max: u64,
    /// The number of entries in a snapshot that stay in memory, for voters that were away for a
    /// short time. Others get the whole snapshot. Choose 1,000.
    pub entries_kept: u64,
}

/// A voter of a group that replicates the table `T`.
///
/// Dropping it stops the voter without waiting. Call [`stop`](Self::stop) before the voter is started
/// again in the same process.
pub struct Quorum<T> {
    raft: Raft,
    log: Log,
    peers: Peers,
    state: Arc<RwLock<State<T>>>,
    /// Held for reading while an entry is added, and for writing while the lead is handed over.
    log_end: Arc<AsyncRwLock<()>>,
    proposals: mpsc::Sender<Proposal>,
    leadership: watch::Receiver<Leadership>,
    /// Ends the tasks when the quorum is dropped.
    _tasks: JoinSet<()>,
}

impl<T: Table> Quorum<T> {
    /// Starts a voter. `table` must be empty: the voter restores it from the last snapshot. The rest
    /// follows when there is a leader.
    ///
    /// With an empty disk, the voter gets a new id. It belongs to no group until
    /// [`form`](Self::form) is called, or the leader adds it by
    /// [`change_voters`](Self::change_voters).
    ///
    /// # Errors
    /// Returns a [`StartError`]. Everything on the disk is kept.
    pub async fn start(
        system: &System,
        options: VoterOptions,
        table: T,
        wire: impl Wire,
    ) -> Result<Self, StartError> {
        let VoterOptions { storage, path, cluster, node, lease, log_bytes_max, entries_kept } =
            options;
        let election_timeout = election_timeout(lease);
        // openraft refuses commands once the newest heartbeat that a majority has answered is this old.
        // A distant voter has one heartbeat at a time, so that age reaches two round trips.
        let raft_lease = 2 * election_timeout + HEARTBEAT;
        let config = Config {
            cluster_name: cluster.clone(),
            heartbeat_interval: millis(HEARTBEAT),
            // The module `election` has the timer, and asks for a pre-vote each time.
            enable_elect: false,
            // The range has one value, so nothing depends on openraft's own random numbers.
            election_timeout_min: millis(raft_lease) - 1,
            election_timeout_max: millis(raft_lease),
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: entries_kept,
            ..Config::default()
        };
        let owner = Owner { kind: KIND.to_owned(), cluster, node, voter: system.random() };
        let log = Log::open(storage, path, owner).await?;
        let state = Arc::new(RwLock::new(State::open(table, log.base().as_deref())?));
        let machine = Machine::new(state.clone(), log.clone());
        let peers = Peers::new(wire, log.clone(), election_timeout, system.random());
        let raft = Raft::new(log.voter(), Arc::new(config), peers.clone(), log.clone(), machine);
        let raft = raft.boxed().await.map_err(|why| StartError::Stopped(why.to_string()))?;
        // The metrics are empty until openraft handles its first request. A former leader begins an election
        // before that. If its disk fails then, the leadership reports the fault.
        let _ = raft.is_initialized().await;
        let (proposals, proposed) = mpsc::channel(CALLERS_MAX);
        let (led, leadership) = watch::channel::<Leadership>(with_metrics(&raft, |it| it.into()));
        let log_end = Arc::new(AsyncRwLock::new(()));
        let mut tasks = JoinSet::new();
        tasks.spawn(election::run(raft.clone(), peers.clone(), system.clone()).boxed());
        tasks.spawn(callers::propose(raft.clone(), log_end.clone(), proposed).boxed());
        tasks.spawn(leadership::follow(raft.metrics(), led).boxed());
        tasks.spawn(compact(raft.clone(), log.grown_bytes(), log_bytes_max).boxed());
        tasks.spawn(network::release_entries(raft.clone(), peers.clone()).boxed());
        Ok(Self { raft, log, peers, state, log_end, proposals, leadership, _tasks: tasks })
    }

    /// Returns the id of this voter.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.log.voter()
    }

    /// Returns the voters of the group, as far as this voter knows. Empty before the group is formed.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<Voter> {
        with_metrics(&self.raft, |it| voters_of(it.membership_config.membership()))
    }

    /// Returns whether a change of the voters has begun and is not complete.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        with_metrics(&self.raft, |it| {
            let voters = it.membership_config.get_joint_config();
            voters.len() > 1 || voters != it.committed_membership_config.get_joint_config()
        })
    }

    /// Forms a group of these voters.
    ///
    /// Call this on one of them, once, when all of them have empty disks. Two groups would exist if
    /// another voter formed one with other members. If this voter ends before the call returns, look
    /// at [`voters`](Self::voters) after its restart.
    ///
    /// # Errors
    /// Returns a [`FormError`].
    pub async fn form(&self, voters: impl IntoIterator<Item = Voter>) -> Result<(), FormError> {
        self.raft.initialize(nodes(voters)).await.map_err(|why| match why {
            RaftError::APIError(InitializeError::NotAllowed(_)) => FormError::AlreadyFormed,
            RaftError::APIError(
                InitializeError::NotInMembers(_) | InitializeError::InvalidMembership(_),
            ) => FormError::NotIncluded,
            RaftError::Fatal(_) => FormError::Stopped,
        })
    }

    /// Executes a command on the table. Returns its index, which no other command has, and its
    /// answer. Later commands have higher indices.
    ///
    /// Only the leader can do this. Commands of callers that wait at the same time are written
    /// together.
    ///
    /// # Errors
    /// Returns an [`Undecided`], which says whether the command may be executed.
    pub async fn propose(&self, command: Vec<u8>) -> Result<(u64, Vec<u8>), Undecided> {
        let bytes = command.len();
        if bytes > COMMAND_BYTES_MAX {
            return Err(Undecided::TooLong { bytes, bytes_max: COMMAND_BYTES_MAX });
        }
        let (caller, answer) = oneshot::channel();
        let sent = self.proposals.send(Proposal { command, caller }).await;
        sent.map_err(|_| Undecided::Stopped)?;
        answer.await.unwrap_or(Err(Undecided::Unknown))
    }

    /// Returns when this voter is proved to be the leader, by a check that began after the call. Its
    /// table then contains every command that was answered before the call.
    ///
    /// # Errors
    /// Returns [`NotLeader`] if there is a later leader, or if no majority answers.
    pub async fn confirm(&self) -> Result<(), NotLeader> {
        callers::confirm(&self.raft).boxed().await
    }

    /// Returns the leadership, and all changes of it.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns the place of this voter in the log.
    #[must_use]
    pub fn progress(&self) -> Progress {
        with_metrics(&self.raft, |it| it.into())
    }

    /// Returns the other members of the group if this voter leads it, and otherwise none.
    #[must_use]
    pub fn followers(&self) -> Vec<Follower> {
        with_metrics(&self.raft, |it| leadership::followers(it, &self.peers))
    }

    /// Returns the length of this voter's file, and the time of its syncs.
    #[must_use]
    pub fn disk(&self) -> DiskUse {
        self.log.disk()
    }

    /// Checks that this voter can write its file. If it cannot, stop it.
    pub(crate) async fn probe_disk(&self) -> std::io::Result<()> {
        Ok(self.log.probe().await?)
    }

    /// Passes this voter's copy of the table to `look`. It may lack the newest commands: call
    /// [`confirm`](Self::confirm) first, on the leader, to see all of them.
    ///
    /// No command is executed meanwhile, so `look` should be quick.
    pub fn read<R>(&self, look: impl FnOnce(&T) -> R) -> R {
        look(&self.state.read().table)
    }

    /// Handles a packet that the voter on another node has sent through its [`Wire`]. Returns at once.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn heard(&self, node: &str, packet: &[u8]) {
        self.peers.heard(&self.raft, node, packet);
    }

    /// Begins or supports an election at once if the leader is on this node, until a leader is heard again.
    pub(crate) fn suspect(&self, node: &str) {
        if self.leadership.borrow().leader.as_ref().is_some_and(|it| it.node == node) {
            self.peers.suspect_leader();
        }
    }

    /// Replaces the voters of the group. New ones first get the table, and the group works all the
    /// time. Only the leader can do this.
    ///
    /// The call waits for the new voters without a limit. If the caller gives up, they go on receiving
    /// the table until a later call makes them voters or leaves them out.
    ///
    /// # Errors
    /// Returns a [`ChangeError`].
    pub async fn change_voters(
        &self,
        voters: impl IntoIterator<Item = Voter>,
    ) -> Result<(), ChangeError> {
        change::run(&self.raft, &self.log_end, nodes(voters)).boxed().await
    }

    /// Hands the lead to the voter with the id `to`. Returns when
    /// it leads, after four times the [`election_timeout`] at most. Commands wait meanwhile.
    ///
    /// This voter stops leading before the call returns. If the call is dropped then, the voters elect
    /// a leader as after a failure.
    ///
    /// # Errors
    /// Returns a [`TransferError`], which says whether this voter still leads.
    pub async fn transfer_lead(&self, to: u64) -> Result<(), TransferError> {
        transfer::run(&self.raft, &self.peers, &self.log_end, to).boxed().await
    }

    /// Stops the voter, also one that has failed. When this method returns, nothing more is written,
    /// and the voter can be started again.
    pub async fn stop(&self) {
        // A failed voter has stopped already.
        let _ = self.raft.shutdown().await;
        self.peers.close();
        self.log.close().await;
    }
}

impl<T> Drop for Quorum<T> {
    fn drop(&mut self) {
        self.peers.close();
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

fn nodes(voters: impl IntoIterator<Item = Voter>) -> BTreeMap<u64, BasicNode> {
    voters.into_iter().map(|voter| (voter.id, BasicNode { addr: voter.node })).collect()
}

fn voters_of(members: &Membership) -> BTreeSet<Voter> {
    let voter = |id| Some(Voter { id, node: members.get_node(&id)?.addr.clone() });
    members.voter_ids().filter_map(voter).collect()
}

/// Has a snapshot replace the log whenever the log has grown beyond its limit.
async fn compact(raft: Raft, mut grown_bytes: watch::Receiver<u64>, bytes_max: u64) {
    while grown_bytes.wait_for(|bytes| *bytes > bytes_max).await.is_ok() {
        // Returns at once, and does nothing if a snapshot is in progress.
        if raft.trigger().snapshot().await.is_err() || grown_bytes.changed().await.is_err() {
            return;
        }
    }
}

impl<T> fmt::Debug for Quorum<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leadership = self.leadership.borrow();
        f.debug_struct("Quorum")
            .field("id", &self.log.voter())
            .field("leadership", &*leadership)
            .finish_non_exhaustive()
    }
}
