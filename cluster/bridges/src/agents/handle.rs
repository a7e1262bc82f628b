//! The way to agents on any node.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use umbel_actors::Overflow;
use umbel_agents::__private::{Control, Router, all_approvals};
use umbel_agents::__private::{Expectation, Judged, concluded};
use umbel_agents::schemars::JsonSchema;
use umbel_agents::trail::Trail;
use umbel_agents::{
    AgentError, AgentRef, Agents, AgentsBuilder, ApprovalRequest, Approver, Listener, Outcome,
    Prompt, Publisher, StartError, Status, Transcript, Verdict,
};
use umbel_cluster::{Node, TopicError};
use umbel_derive::DebugAsDisplay;
use umbel_ownership::__private::{Declaration, withdraw_entities};
use umbel_ownership::{EntityOptions, Ownership, OwnershipError};

use crate::agents::envelope::Keyring;
use crate::agents::inbox::Order;
use crate::agents::seat::{Host, SEATS, Seat};
use crate::agents::seats::{Seats, root_of};

/// Number of shards of the seats. It is stored, and all nodes must agree on it.
const SHARDS: u16 = 256;

/// The agents of a cluster. All nodes must define the same kinds, and share one store of sessions.
///
/// Each request returns [`AgentError::KindUnavailable`] while the agent's node lacks the kind.
/// With [`AgentsBuilder::sealed`], each request returns [`AgentError::Denied`] if the agent's node lacks the secret.
#[derive(Clone)]
pub struct ClusterAgents {
    local: Agents,
    seats: Arc<Seats>,
}

/// A reference to one agent, on whichever node it lives.
#[derive(Clone)]
pub struct ClusterAgent {
    name: String,
    /// The reference for all that needs no session.
    local: AgentRef,
    seats: Arc<Seats>,
}

/// The reason why a node's agents or anchors were not started.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The agents cannot start.
    #[error(transparent)]
    Agents(#[from] StartError),
    /// The cluster has not accepted the agents' shards.
    #[error(transparent)]
    Ownership(#[from] OwnershipError),
    /// A topic cannot be opened.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// The anchor cannot start.
    #[error("cannot keep the checkpoints of other nodes: {0}")]
    Anchor(String),
}

impl ClusterAgents {
    /// Starts this node's agents, in place of [`AgentsBuilder::start`].
    ///
    /// # Errors
    /// Returns [`ClusterError::Agents`] with the errors of [`AgentsBuilder::start`], and also if the builder
    /// has no store of sessions or has a kind with `single_turn`. Returns [`ClusterError::Topic`] if a topic
    /// cannot be opened, and [`ClusterError::Ownership`] if the cluster has not accepted the agents' shards.
    pub async fn start(
        node: &Node,
        ownership: &Ownership,
        builder: AgentsBuilder,
    ) -> Result<Self, ClusterError> {
        let (control, Membership { seats, .. }) =
            Membership::start(node, ownership, builder, None).await?;
        Ok(Self { local: control.detach(), seats })
    }

    /// Returns the agent of a kind for a key.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::get`].
    pub fn get(&self, kind: &str, key: &str) -> Result<ClusterAgent, AgentError> {
        let local = self.local.get(kind, key)?;
        Ok(ClusterAgent { name: local.name().into(), local, seats: self.seats.clone() })
    }

    /// Returns the open approvals of all nodes. An agent that gives no status within 10 s is logged and left out.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the store cannot list the unfinished turns.
    pub async fn approvals(&self) -> Result<Vec<ApprovalRequest>, AgentError> {
        Ok(all_approvals(&self.local).await?.0)
    }

    /// Decides an approval of any node.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::decide`], and those of [`Agents::get`] for the agent that the id
    /// names. Returns [`AgentError::Interrupted`] if the agent's node has not answered within 10 s. The
    /// decision may then have been stored.
    pub async fn decide(&self, id: &str, verdict: Verdict) -> Result<(), AgentError> {
        root_of(id).and_then(|(kind, key)| self.get(kind, key))?;
        self.seats.decide(id, verdict, "").await
    }

    /// Refuses a call of any node with a reason: see [`Agents::refuse_because`].
    ///
    /// # Errors
    /// Returns the errors of [`Self::decide`] and of [`Agents::refuse_because`].
    pub async fn refuse_because(
        &self,
        id: &str,
        by: impl Into<Approver>,
        reason: &str,
    ) -> Result<(), AgentError> {
        root_of(id).and_then(|(kind, key)| self.get(kind, key))?;
        self.seats.decide(id, Verdict::Refuse(by.into()), reason).await
    }

    /// Returns this node's audit trail.
    pub fn trail(&self) -> &Trail {
        self.local.trail()
    }

    /// Returns this node's runtime, for its health, approvals and policy.
    ///
    /// Do not talk to agents through it: that takes their sessions from their nodes, and interrupts their turns.
    pub fn local(&self) -> &Agents {
        &self.local
    }
}

/// The part of a node's agents in their cluster.
pub struct Membership {
    ownership: Ownership,
    declaration: Arc<Declaration>,
    seats: Arc<Seats>,
    agents: watch::Sender<Option<Agents>>,
}

impl Membership {
    /// Starts the agents of a node, or those of one module, and offers seats for them.
    ///
    /// # Errors
    /// Returns the errors of [`ClusterAgents::start`].
    pub async fn start(
        node: &Node,
        ownership: &Ownership,
        builder: AgentsBuilder,
        module: Option<&str>,
    ) -> Result<(Control, Self), ClusterError> {
        let keyring = Arc::new(Keyring::new(builder.sealing()));
        let name = module.map_or(SEATS.into(), seats_of);
        let seats = Arc::new(Seats::new(node, &name, keyring.clone()));
        let control = builder.router(seats.clone()).launch(module).await?;
        for topic in Vec::from_iter(control.agents().topics()) {
            seats.topic(topic).await?;
        }
        let (agents, hosted) = watch::channel(Some(control.agents().clone()));
        let host = Arc::new(Host { agents: hosted, ownership: ownership.clone(), keyring });
        let options =
            || EntityOptions::<Seat>::with_resources(host.clone()).shards(SHARDS).end_with_lease();
        let declaration = Arc::new(Declaration::entities(&name, options())?);
        if module.is_some() {
            declaration.offer(ownership).await?;
        }
        let _ = seats.entities.set(ownership.entities_with(&name, options()).await?);
        // An earlier start that has failed may have left its seats.
        declaration.apply(ownership);
        Ok((control, Self { ownership: ownership.clone(), declaration, seats, agents }))
    }

    /// Lets references reach other nodes until this one has left. Call it before the agents stop.
    pub fn keep_routing(&self) {
        self.seats.departure.begin();
    }

    /// Returns whether the node ends, so that its leave moves the seats.
    pub fn is_leaving(&self) -> bool {
        self.ownership.node().system().is_ending()
    }

    /// Hands the seats of stopped agents to other nodes. Returns a line for each loss.
    pub async fn end(&self, until: Instant) -> Vec<String> {
        self.agents.send_replace(None);
        // A leave hands everything over at once.
        if self.is_leaving() {
            if let Some(seats) = self.seats.entities.get() {
                self.seats.departure.vacate(
                    self.ownership.clone(),
                    self.declaration.clone(),
                    seats.clone(),
                );
            }
            return Vec::new();
        }
        self.declaration.withdraw(&self.ownership, until).await
    }

    /// Hands over the seats that a failed or cancelled start of a module has left. Returns a line for each loss.
    pub async fn clear(ownership: &Ownership, module: &str, until: Instant) -> Vec<String> {
        if ownership.node().system().is_ending() {
            return Vec::new();
        }
        withdraw_entities(ownership, &seats_of(module), SHARDS, until).await
    }
}

fn seats_of(module: &str) -> String {
    format!("{SEATS}.{module}")
}

impl ClusterAgent {
    /// Sends a message, and waits for its outcome, also while the agent moves. A drop does not cancel the turn.
    ///
    /// # Errors
    /// Returns the errors of [`Self::send`]. Returns [`AgentError::Forgotten`] if the agent no longer knows
    /// the turn.
    pub async fn ask(&self, prompt: impl Into<Prompt>) -> Result<Outcome, AgentError> {
        let prompt = prompt.into().identified();
        // Only the id is repeated, so that a poll can never begin a turn.
        let order = Order::Join(prompt.identity().into());
        self.send(prompt).await?;
        loop {
            if let Some(outcome) = self.seats.repeated(&self.name, &order).await? {
                return Ok(outcome);
            }
        }
    }

    /// Asks for an answer of a type: see [`AgentRef::ask_for`].
    ///
    /// # Errors
    /// Returns [`AgentError::Unfit`] if the last answer is not a `T` in JSON, and the errors of [`Self::ask`].
    pub async fn ask_for<T: JsonSchema + DeserializeOwned>(
        &self,
        prompt: impl Into<Prompt>,
    ) -> Result<T, AgentError> {
        let (mut expectation, mut prompt) = Expectation::new(prompt.into());
        loop {
            let outcome = self.ask(prompt).await?;
            match expectation.judge(outcome) {
                Judged::Again(correction) => prompt = *correction,
                Judged::Final(result, outcome) => return concluded(result, outcome).map(|it| it.0),
            }
        }
    }

    /// Sends a message, and returns when it is durable.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the agent was unreachable for 60 s, and the other errors of
    /// [`AgentRef::begin`].
    pub async fn send(&self, prompt: impl Into<Prompt>) -> Result<(), AgentError> {
        self.seats.deliver(&self.name, prompt.into().identified()).await
    }

    /// Returns the means to publish from this node: see [`AgentRef::publisher`].
    ///
    /// # Errors
    /// Returns the errors of [`AgentRef::publisher`].
    pub fn publisher(&self, topic: &str) -> Result<Publisher, AgentError> {
        self.local.publisher(topic)
    }

    /// Listens on this node: see [`AgentRef::listen`]. Waits for up to 5 s until the linked nodes know of it.
    ///
    /// # Errors
    /// Returns the errors of [`AgentRef::listen`].
    pub async fn listen(&self, topic: &str, overflow: Overflow) -> Result<Listener, AgentError> {
        self.local.listen(topic, overflow).await
    }

    /// Returns the state and the open approvals.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the agent was unreachable for 60 s, and the other errors of
    /// [`AgentRef::status`].
    pub async fn status(&self) -> Result<Status, AgentError> {
        self.seats.repeated(&self.name, &Order::Status).await
    }

    /// Returns the conversation: see [`AgentRef::transcript`].
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the agent was unreachable for 60 s.
    pub async fn transcript(&self) -> Result<Transcript, AgentError> {
        self.seats.repeated(&self.name, &Order::Transcript).await
    }

    /// Ends the current turn.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the agent's node has not answered within 10 s, and the errors
    /// of [`AgentRef::cancel`]. The request is not repeated, because it could then end a later turn.
    pub async fn cancel(&self) -> Result<(), AgentError> {
        self.seats.once(&self.name, &Order::Cancel).await
    }

    /// Removes the agent's data.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the agent was unreachable for 60 s, and the other errors of
    /// [`AgentRef::forget`].
    pub async fn forget(&self) -> Result<(), AgentError> {
        self.seats.repeated(&self.name, &Order::Forget).await
    }
}
