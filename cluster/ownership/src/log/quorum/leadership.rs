use std::time::Duration;

use openraft::BasicNode;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::type_config::alias::WatchReceiverOf;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::Voter;
use super::error::NotLeader;
use super::format::Position;
use super::group::{Group, Metrics, Raft};
use super::peers::Peers;

/// The state of a voter in the elections of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The number of the newest election that this voter knows of.
    pub term: u64,
    /// The leader of this term, if this voter knows it. There is at most one.
    pub leader: Option<Voter>,
    /// Whether this voter is the leader. A later leader may already exist: see
    /// [`Quorum::confirm`](super::Quorum::confirm).
    pub is_here: bool,
    /// The fault that has stopped this voter, such as a full disk. It no longer votes: start it
    /// again when the fault is removed.
    pub fault: Option<String>,
}

/// The place of a voter in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The id of the voter.
    pub voter: u64,
    /// The term that the voter leads, if any.
    pub leads: Option<u64>,
    /// The index of the last entry.
    pub last: Option<u64>,
    /// The index and the term of the last applied entry.
    pub applied: Option<(u64, u64)>,
}

/// Another member of the group, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The member.
    pub voter: Voter,
    /// Whether it votes. A new member first gets the table.
    pub votes: bool,
    /// The number of entries that it is not known to have.
    pub lag: u64,
    /// The time since its last answer, if it has answered.
    pub silence: Option<Duration>,
}

/// Passes the newest metrics to `look`. openraft waits meanwhile.
pub(super) fn with_metrics<R>(raft: &Raft, look: impl FnOnce(&Metrics) -> R) -> R {
    let changes = raft.metrics();
    let metrics: watch::Ref<'_, Metrics> = changes.borrow_watched();
    look(&metrics)
}

/// Returns the leader that this voter knows. openraft still names one that was removed from the voters.
fn leader_of(metrics: &Metrics) -> Option<u64> {
    metrics
        .current_leader
        .filter(|leader| metrics.membership_config.voter_ids().any(|id| id == *leader))
}

/// Returns the other members if this voter leads.
pub(super) fn followers(metrics: &Metrics, peers: &Peers) -> Vec<Follower> {
    let members = &metrics.membership_config;
    let entries = |last: Option<u64>| last.map_or(0, |index| index + 1);
    let follower = |(&id, node): (&u64, &BasicNode)| Follower {
        voter: Voter { id, node: node.addr.clone() },
        votes: members.voter_ids().any(|voter| voter == id),
        lag: entries(metrics.last_log_index)
            .saturating_sub(entries(matched(metrics, id).map(|it| it.index))),
        silence: peers.since_answer(id),
    };
    let leads = metrics.replication.is_some();
    members.nodes().filter(|(id, _)| leads && **id != metrics.id).map(follower).collect()
}

/// Returns the last entry that the leader knows another member to have.
pub(super) fn matched(metrics: &Metrics, member: u64) -> Option<Position> {
    metrics.replication.as_ref()?.get(&member)?.map(Into::into)
}

/// Waits until `look` finds something, for as long as this voter leads.
pub(super) async fn while_leading<R>(
    raft: &Raft,
    look: impl Fn(&Metrics) -> Option<R>,
) -> Result<R, NotLeader> {
    let mut changes = raft.metrics();
    loop {
        {
            let metrics: watch::Ref<'_, Metrics> = changes.borrow_and_update();
            let Leadership { is_here, leader, .. } = (&*metrics).into();
            if !is_here || !metrics.state.is_leader() {
                return Err(NotLeader { leader });
            }
            if let Some(found) = look(&metrics) {
                return Ok(found);
            }
        }
        changes.changed().await.map_err(|_| NotLeader::default())?;
    }
}

impl From<&Metrics> for Progress {
    fn from(metrics: &Metrics) -> Self {
        Self {
            voter: metrics.id,
            leads: (leader_of(metrics) == Some(metrics.id)).then_some(metrics.current_term),
            last: metrics.last_log_index,
            applied: metrics.last_applied.map(|id| (id.index, id.leader_id.term)),
        }
    }
}

impl From<&Metrics> for Leadership {
    fn from(metrics: &Metrics) -> Self {
        let leader = leader_of(metrics).and_then(|id| {
            let node = metrics.membership_config.membership().get_node(&id)?;
            Some(Voter { id, node: node.addr.clone() })
        });
        let fault = match &metrics.running_state {
            Ok(()) | Err(Fatal::Stopped) => None,
            Err(fault) => Some(fault.to_string()),
        };
        let is_running = metrics.running_state.is_ok();
        let is_here = is_running && leader_of(metrics) == Some(metrics.id);
        Self { term: metrics.current_term, leader: leader.filter(|_| is_running), is_here, fault }
    }
}

/// Passes on the changes of openraft's metrics that concern the leadership, until the voter stops.
pub(super) async fn follow(
    mut metrics: WatchReceiverOf<Group, Metrics>,
    leadership: watch::Sender<Leadership>,
) {
    loop {
        let is_last = metrics.changed().await.is_err();
        let new = Leadership::from(&*metrics.borrow_and_update());
        leadership.send_if_modified(|old| {
            let is_new = *old != new;
            *old = new;
            is_new
        });
        if is_last {
            return;
        }
    }
}
