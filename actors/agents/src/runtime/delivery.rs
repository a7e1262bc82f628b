//! The delivery of an agent's messages to other agents and to topics.

use futures_util::future::join_all;
use serde_json::json;
use tokio::time::Instant;

use crate::definition::bus::{Audience, FROM};
use crate::trail::digest;
use crate::{AgentError, AgentRef, Prompt, Publication, UNTRUSTED};

impl Prompt {
    /// Returns the agent that has sent this message, as `kind/key`.
    #[doc(hidden)]
    pub fn sent_by(&self) -> Option<&str> {
        self.sender.as_deref()
    }
}

impl AgentRef {
    /// Counts a message against this agent's rate. The agent lives on one node, so this covers all receivers.
    pub(crate) fn pace(&self, to: &str) -> Result<(), AgentError> {
        let paced = self.runtime.setup().bus.pace(&self.name, Instant::now());
        paced.map_err(|wait| self.runtime.refused(to, AgentError::RateLimited { wait }))
    }

    /// Returns when the receiver has stored a message from this agent.
    pub(crate) async fn deliver(&self, to: &Self, prompt: Prompt) -> Result<(), AgentError> {
        // A model can choose both a key and a text. In quotes, neither can pose as another sender.
        let on = prompt.topic.as_ref().map(|it| format!(" on the topic {it}")).unwrap_or_default();
        let text = format!("{FROM} {}{on}] {}", json!(self.name()), json!(prompt.text));
        let prompt = Prompt { text, sender: Some(self.name().into()), ..prompt }.label(UNTRUSTED);
        let delivered = match &self.runtime.router {
            Some(router) => router.deliver(to.name(), prompt).await,
            None => to.begin(prompt).await.map(drop),
        };
        delivered.map_err(|why| self.runtime.refused(&to.kind.agent.name, why))
    }

    /// Passes a message to the audience of a topic, and returns the errors of its subscribers.
    pub(crate) async fn broadcast(
        &self,
        topic: &str,
        prompt: Prompt,
    ) -> Result<Vec<AgentError>, AgentError> {
        let setup = self.runtime.setup();
        let audience = setup.bus.topics.get(topic);
        let Audience { subscribers, listeners } =
            audience.ok_or_else(|| AgentError::NoSuchTopic(topic.into()))?;
        let deliveries: Vec<_> = subscribers
            .iter()
            .filter(|it| *it != self.name())
            .map(|name| {
                // Two publishers can choose the same id.
                let prompt = prompt.clone().identified();
                let id = digest::plain(format!("{topic}/{}/{}", self.name(), prompt.id));
                let prompt = Prompt { id, topic: Some(topic.into()), ..prompt };
                async move { self.deliver(&Self::named(&self.runtime, name)?, prompt).await }
            })
            .collect();
        let errors = join_all(deliveries).await.into_iter().filter_map(Result::err).collect();
        let Prompt { text, labels, .. } = prompt.label(UNTRUSTED);
        let publication = Publication { from: self.name().into(), text, labels };
        match &self.runtime.router {
            Some(router) => router.publish(topic, publication).await?,
            None => _ = listeners.publish_wait(publication).await,
        }
        Ok(errors)
    }
}
