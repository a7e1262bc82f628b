//! The changes of the voters that an operator asks for.

use std::time::Duration;

use thiserror::Error;
use tokio::time::timeout;
use umbel_cluster::protocol::NodeName;
use umbel_derive::DebugAsDisplay;

use super::{VoterHealth, VoterRole, VoterState, states};
use crate::grants::Setting;
use crate::holding::shared::Shared;
use crate::ownership::Ownership;
use crate::table::packet::Request;

/// Time for which a caller waits for a change. A new voter must get the whole table in it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why the voters were not changed.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum VoterError {
    /// No voter, spare or removed node has this name. Nothing was changed.
    #[error("{0:?} is neither a voter nor a node with a storage")]
    NoSuchNode(String),
    /// The node is not a voter. Nothing was changed.
    #[error("{0} is not a voter")]
    NotAVoter(String),
    /// The node votes already. Nothing was changed.
    #[error("{0} is already a voter: name a spare")]
    NotASpare(String),
    /// The node cannot take a vote or the lead now. Nothing was changed.
    #[error(
        "{node} cannot take over, because its state is `{health}`: try again when it is healthy"
    )]
    Unhealthy {
        /// The name of the node.
        node: String,
        /// Its state.
        health: VoterHealth,
    },
    /// No other node can take the vote or the lead. Nothing was changed.
    #[error("no other node can take over: start one with a storage, and wait until it is healthy")]
    NoSuccessor,
    /// This node reaches no leader of the voters. Nothing was changed.
    #[error("this node reaches no leader of the voters (`umbel status` names the cause)")]
    NoQuorum,
    /// This node reaches the leader only by a relay. Nothing was changed.
    #[error("the leader {0} is not linked with this node: ask there")]
    LeaderNotLinked(String),
    /// The table has no room for the change. The voters were not changed.
    #[error("the table lists too many removed nodes: admit one first")]
    Full,
    /// The change was not complete in time. It may still take effect.
    #[error("the change was not complete within {CHANGE_TIMEOUT:?}; it may still take effect")]
    Unknown,
}

impl Ownership {
    /// Takes the vote of a node away, and keeps that name out until [`admit_voter`](Self::admit_voter).
    ///
    /// A spare gets the vote. Without one the group shrinks, from five voters to three or from three to
    /// one. The node may be down, and it may be a spare itself. Its actors go on.
    ///
    /// # Errors
    /// Returns [`VoterError::NoSuccessor`] if no other node could vote.
    pub async fn remove_voter(&self, node: &str) -> Result<(), VoterError> {
        remove(&self.shared, node).await
    }

    /// Lets a [removed](Self::remove_voter) node become a voter again, as soon as a seat is free.
    ///
    /// # Errors
    /// Returns a [`VoterError`].
    pub async fn admit_voter(&self, node: &str) -> Result<(), VoterError> {
        admit(&self.shared, node).await
    }

    /// [Removes](Self::remove_voter) the voter `old`, and gives its vote to the spare `new`.
    ///
    /// # Errors
    /// Returns [`VoterError::Unhealthy`] if `new` cannot vote now.
    pub async fn replace_voter(&self, old: &str, new: &str) -> Result<(), VoterError> {
        replace(&self.shared, old, new).await
    }

    /// [Removes](Self::remove_voter) this node from the voters. Its storage is then no longer needed.
    ///
    /// # Errors
    /// Returns [`VoterError::NoSuccessor`] if no other node could vote.
    pub async fn retire(&self) -> Result<(), VoterError> {
        remove(&self.shared, self.shared.links.me.as_str()).await
    }

    /// Hands the lead to the voter `to`, or to any other voter, and waits until that one leads.
    ///
    /// # Errors
    /// Returns [`VoterError::NotAVoter`] or [`VoterError::Unhealthy`] if `to` cannot lead.
    pub async fn transfer_lead(&self, to: Option<&str>) -> Result<(), VoterError> {
        transfer_lead(&self.shared, to).await
    }
}

pub(crate) async fn remove(shared: &Shared, node: &str) -> Result<(), VoterError> {
    let nodes = Nodes::of(shared)?;
    let succeeds = |it: &VoterState| {
        it.node != node && it.role != VoterRole::Removed && it.health == VoterHealth::Healthy
    };
    if nodes.get(node)?.role.votes() && !nodes.states.iter().any(succeeds) {
        return Err(VoterError::NoSuccessor);
    }
    in_time(async {
        set(shared, Setting::Removed(name(node)?, true)).await?;
        until_voters(shared, |votes| !votes(node)).await;
        Ok(())
    })
    .await
}

pub(crate) async fn admit(shared: &Shared, node: &str) -> Result<(), VoterError> {
    Nodes::of(shared)?.get(node)?;
    in_time(set(shared, Setting::Removed(name(node)?, false))).await
}

pub(crate) async fn replace(shared: &Shared, old: &str, new: &str) -> Result<(), VoterError> {
    let nodes = Nodes::of(shared)?;
    nodes.voter(old)?;
    if healthy(nodes.get(new)?)?.role.votes() {
        return Err(VoterError::NotASpare(new.to_owned()));
    }
    in_time(async {
        set(shared, Setting::Preferred(name(new)?, true)).await?;
        set(shared, Setting::Removed(name(new)?, false)).await?;
        set(shared, Setting::Removed(name(old)?, true)).await?;
        until_voters(shared, |votes| !votes(old) && votes(new)).await;
        set(shared, Setting::Preferred(name(new)?, false)).await
    })
    .await
}

pub(crate) async fn transfer_lead(shared: &Shared, to: Option<&str>) -> Result<(), VoterError> {
    let (nodes, links) = (Nodes::of(shared)?, &shared.links);
    if let Some(to) = to {
        healthy(nodes.voter(to)?)?;
    }
    let is_next = |it: &NodeName| to.map_or(*it != nodes.leader, |to| it.as_str() == to);
    let mut leaders = links.leader.subscribe();
    let has_changed = leaders.wait_for(|it| it.as_ref().is_some_and(|it| is_next(&it.0.node)));
    let has_changed = async { drop(has_changed.await) };
    let refusal = async {
        let request = || Request::Abdicate(to.and_then(|to| to.parse().ok()));
        if links.retry(request).await.is_ok() {
            std::future::pending().await
        }
    };
    in_time(async {
        // The request ends with the change, so that the next leader does not get it too.
        tokio::select! {
            biased;
            () = has_changed => Ok(()),
            () = refusal => Err(VoterError::NoSuccessor),
        }
    })
    .await
}

/// The nodes of a group whose leader takes commands.
struct Nodes {
    leader: NodeName,
    states: Vec<VoterState>,
}

impl Nodes {
    fn of(shared: &Shared) -> Result<Self, VoterError> {
        let (path, _) = shared.links.leader.borrow().clone().ok_or(VoterError::NoQuorum)?;
        if !shared.links.read(|roster| roster.has_heard(&path.node)) {
            return Err(VoterError::LeaderNotLinked(path.node.to_string()));
        }
        Ok(Self { leader: path.node, states: states(shared) })
    }

    fn get(&self, node: &str) -> Result<&VoterState, VoterError> {
        let state = self.states.iter().find(|it| it.node == node);
        state.ok_or_else(|| VoterError::NoSuchNode(node.to_owned()))
    }

    fn voter(&self, node: &str) -> Result<&VoterState, VoterError> {
        let voter = Some(self.get(node)?).filter(|it| it.role.votes());
        voter.ok_or_else(|| VoterError::NotAVoter(node.to_owned()))
    }
}

fn healthy(state: &VoterState) -> Result<&VoterState, VoterError> {
    match state.health {
        VoterHealth::Healthy => Ok(state),
        health => Err(VoterError::Unhealthy { node: state.node.clone(), health }),
    }
}

async fn set(shared: &Shared, setting: Setting) -> Result<(), VoterError> {
    shared.set(setting).await.map_err(|_| VoterError::Full)
}

fn name(node: &str) -> Result<NodeName, VoterError> {
    node.parse().map_err(|_| VoterError::NoSuchNode(node.to_owned()))
}

/// Waits until a leader announces voters for which `holds` returns true.
async fn until_voters(shared: &Shared, holds: impl Fn(&dyn Fn(&str) -> bool) -> bool) {
    let check = || {
        let voters = shared.links.status_of_leader()?.voters;
        holds(&|node| voters.iter().any(|it| it.as_str() == node)).then_some(())
    };
    shared.until(|_| check()).await;
}

async fn in_time(change: impl Future<Output = Result<(), VoterError>>) -> Result<(), VoterError> {
    timeout(CHANGE_TIMEOUT, change).await.unwrap_or(Err(VoterError::Unknown))
}
