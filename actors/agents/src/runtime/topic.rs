//! Topics for the code around agents. These ends touch no session and no disk, so they are fast.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt};
use serde_json::{Value, json};
use umbel_actors::{Overflow, SUBSCRIPTION_CAPACITY};

use crate::definition::bus::receipt;
use crate::runtime::router::Publications;
use crate::session::Session;
use crate::tool::enforcer::{Case, Judgement};
use crate::trail::digest;
use crate::{Action, AgentError, AgentRef, Labels, PolicyRequest, Prompt, Publication};

const TEXT_BYTES_MAX: usize = 64 << 10;

/// The means to publish in the name of one agent. The policy decides on each message.
pub struct Publisher(Pass);

/// The messages of a topic that one agent may receive. Each arrives at most once, and none survives a crash.
pub struct Listener {
    pass: Pass,
    publications: Publications,
    /// The message that waits for the decision of the policy.
    pending: Option<Publication>,
    lost: u64,
}

/// A way through the enforcer that records a decision without conditions only when it changes.
struct Pass {
    agent: AgentRef,
    topic: String,
    /// An identity for the trail. The agent's real session may be on another node.
    session: Box<Session>,
    recorded: BTreeMap<(Action, String), Judgement>,
}

impl AgentRef {
    /// Returns the means to publish to a topic without a turn.
    ///
    /// # Errors
    /// Returns [`AgentError::NoSuchTopic`] if no kind publishes to the topic.
    pub fn publisher(&self, topic: &str) -> Result<Publisher, AgentError> {
        Pass::new(self, topic).map(Publisher)
    }

    /// Listens to a topic without turns. `overflow` decides what happens when the listener falls behind.
    ///
    /// # Errors
    /// Returns [`AgentError::NoSuchTopic`] if no kind publishes to the topic. In a cluster, returns
    /// [`AgentError::Denied`] if the node refuses the subscription.
    pub async fn listen(&self, topic: &str, overflow: Overflow) -> Result<Listener, AgentError> {
        let pass = Pass::new(self, topic)?;
        let publications = match &self.runtime.router {
            Some(router) => router.listen(topic, overflow).await?,
            None => {
                let listeners = &pass.agent.setup.bus.topics[topic].listeners;
                let queue = listeners.subscribe_with(SUBSCRIPTION_CAPACITY, overflow);
                stream::unfold(queue, |mut it| async { Some(((it.recv().await?, it.lost()), it)) })
                    .boxed()
            }
        };
        Ok(Listener { pass, publications: publications.fuse().boxed(), pending: None, lost: 0 })
    }
}

impl Publisher {
    /// Publishes up to 64 KiB, and returns the errors of the [subscribers](crate::Agent::subscribes) that refused it.
    ///
    /// The message has only the labels of `message`, not those of the agent's session.
    ///
    /// # Errors
    /// Returns [`AgentError::TooLarge`], [`AgentError::RateLimited`] or [`AgentError::Denied`] if the message
    /// was not sent. In a cluster, returns [`AgentError::Interrupted`] if the subscribers were served, but
    /// the node has not passed the message to the listeners.
    pub async fn publish(
        &mut self,
        message: impl Into<Prompt>,
    ) -> Result<Vec<AgentError>, AgentError> {
        let (prompt, topic) = (message.into(), &self.0.topic.clone());
        if prompt.text.len() > TEXT_BYTES_MAX {
            return Err(AgentError::TooLarge);
        }
        self.0.agent.pace(topic)?;
        let admitted = self
            .0
            .admit((Action::Publish, topic), &json!({ "text": prompt.text }), &prompt.labels)
            .await;
        admitted.map_err(|why| self.0.agent.runtime.refused(topic, why))?;
        self.0.agent.broadcast(topic, prompt).await
    }
}

impl Listener {
    /// Returns the next message that the policy allows, or `None` after a disconnection. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Publication> {
        loop {
            let Some(publication) = &self.pending else {
                let (publication, lost) = self.publications.next().await?;
                (self.pending, self.lost) = (Some(publication), lost);
                continue;
            };
            let Err(why) = self.pass.receive(publication).await else { return self.pending.take() };
            self.pass.agent.runtime.refused(&self.pass.session.kind, why);
            self.pending = None;
        }
    }

    /// Returns the number of messages that a full queue, a failed link or a broken seal had lost when the last one was read.
    pub fn lost(&self) -> u64 {
        self.lost
    }
}

impl Pass {
    fn new(agent: &AgentRef, topic: &str) -> Result<Self, AgentError> {
        let mut agent = agent.clone();
        agent.refresh();
        if !agent.setup.bus.topics.contains_key(topic) {
            return Err(AgentError::NoSuchTopic(topic.into()));
        }
        let session = Box::new(Session::new(&agent.kind.agent.name));
        Ok(Self { agent, topic: topic.into(), session, recorded: BTreeMap::new() })
    }

    async fn receive(
        &mut self,
        Publication { from, labels, .. }: &Publication,
    ) -> Result<(), AgentError> {
        // This also bounds `recorded` by the number of kinds.
        AgentRef::named(&self.agent.runtime, from)
            .map_err(|why| AgentError::Denied(why.to_string()))?;
        let (arguments, topic) = (json!({ "from": from }), self.topic.clone());
        for action in receipt(from, Some(&topic)) {
            self.admit(action, &arguments, labels).await?;
        }
        Ok(())
    }

    async fn admit(
        &mut self,
        (action, resource): (Action, &str),
        arguments: &Value,
        labels: &Labels,
    ) -> Result<(), AgentError> {
        let (enforcer, session) = (&self.agent.runtime.enforcer, &*self.session);
        let (key, remaining) = (self.agent.key(), self.agent.kind.agent.budget);
        let request = PolicyRequest {
            kind: &session.kind,
            key,
            action,
            resource,
            arguments,
            remaining,
            labels,
        };
        let (judgement, subject) = (enforcer.judge(&request), (action, resource.to_owned()));
        if self.recorded.get(&subject) == Some(&judgement) {
            return judgement.conditions.map(drop).map_err(AgentError::Denied);
        }
        let case =
            Case { request, session, tool: None, grant: None, id: Some(digest::random::<8>()) };
        let consent = enforcer.enforce(&case, judgement.clone()).await.consent();
        // The two differ if there are conditions, or if the trail has refused the record.
        if judgement.conditions == consent.clone().map(|()| Vec::new()) {
            self.recorded.insert(subject, judgement);
        }
        consent.map_err(AgentError::Denied)
    }
}
