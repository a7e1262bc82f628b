//! Messages between agents: their senders, their rate, and their dead letters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;
use umbel_actors::{DeadLetter, DeadLetterReason, Topic};
use umbel_trail::digest;

use crate::agents::check_key;
use crate::{Action, Agent, AgentError, AgentRef, Agents, Prompt, Publication, UNTRUSTED};

/// The words by which a model recognises the sender of a message.
pub(crate) const FROM: &str = "[from the agent";

/// The time whose messages an agent may send at once.
const BURST: Duration = Duration::from_secs(2);

pub(crate) struct Bus {
    pub(crate) topics: BTreeMap<String, Audience>,
    interval: Duration,
    pace: Mutex<Pace>,
}

/// The receivers of a topic.
pub(crate) struct Audience {
    subscribers: Vec<String>,
    /// The listeners, unless a cluster has them.
    pub(crate) listeners: Topic<Publication>,
}

/// The time up to which each recent sender has used its rate.
#[derive(Default)]
struct Pace {
    used: BTreeMap<Arc<str>, Instant>,
    prune_at: usize,
}

impl Bus {
    pub(crate) fn new(kinds: &[Agent], messages_per_second: u32) -> Result<Self, String> {
        let audience = |topic: &str| {
            (topic.to_owned(), Audience { subscribers: Vec::new(), listeners: Topic::new(topic) })
        };
        let mut topics = BTreeMap::from_iter(
            kinds.iter().flat_map(|it| it.reached(Action::Publish)).map(audience),
        );
        for Agent { name, subscriptions, is_single_turn, .. } in kinds {
            for (topic, key) in subscriptions {
                let invalid =
                    |why: &str| format!("the kind {name:?} cannot subscribe to {topic:?}: {why}");
                check_key(key).map_err(|why| invalid(&why.to_string()))?;
                if *is_single_turn {
                    return Err(invalid("replace its `single_turn` by `keep(0)`"));
                }
                let audience = topics.get_mut(topic).ok_or(invalid("no kind publishes to it"))?;
                audience.subscribers.push(format!("{name}/{key}"));
            }
        }
        let interval = Duration::from_secs(1).checked_div(messages_per_second);
        let interval = interval.ok_or("keep `messages_per_second` above 0")?;
        Ok(Self { topics, interval, pace: Mutex::default() })
    }

    /// Counts a message, or returns the time to wait.
    fn pace(&self, sender: &Arc<str>, now: Instant) -> Result<(), Duration> {
        let mut pace = self.pace.lock();
        if pace.used.len() >= pace.prune_at {
            pace.used.retain(|_, it| *it > now);
            pace.prune_at = 64 + 2 * pace.used.len();
        }
        let used = pace.used.entry(sender.clone()).or_insert(now);
        let next = now.max(*used) + self.interval;
        if next > now + BURST {
            return Err(next - (now + BURST));
        }
        *used = next;
        Ok(())
    }
}

impl AgentRef {
    /// Counts a message against this agent's rate. The agent lives on one node, so this covers all receivers.
    pub(crate) fn pace(&self, to: &str) -> Result<(), AgentError> {
        let paced = self.agents.0.bus.pace(&self.name, Instant::now());
        paced.map_err(|wait| self.agents.refused(to, AgentError::RateLimited { wait }))
    }

    /// Returns when the receiver has stored a message from this agent.
    pub(crate) async fn deliver(&self, to: &Self, prompt: Prompt) -> Result<(), AgentError> {
        // A model can choose both a key and a text. In quotes, neither can pose as another sender.
        let on = prompt.topic.as_ref().map(|it| format!(" on the topic {it}")).unwrap_or_default();
        let text = format!("{FROM} {}{on}] {}", json!(self.name()), json!(prompt.text));
        let prompt = Prompt { text, sender: Some(self.name().into()), ..prompt }.label(UNTRUSTED);
        let delivered = match &self.agents.0.router {
            Some(router) => router.deliver(to.name(), prompt).await,
            None => to.begin(prompt).await.map(drop),
        };
        delivered.map_err(|why| self.agents.refused(&to.kind.agent.name, why))
    }

    /// Passes a message to the audience of a topic, and returns the errors of its subscribers.
    pub(crate) async fn broadcast(
        &self,
        topic: &str,
        prompt: Prompt,
    ) -> Result<Vec<AgentError>, AgentError> {
        let Audience { subscribers, listeners } = &self.agents.0.bus.topics[topic];
        let deliveries: Vec<_> = subscribers
            .iter()
            .filter(|it| *it != self.name())
            .map(|name| {
                // Two publishers can choose the same id.
                let prompt = prompt.clone().identified();
                let id = digest::plain(format!("{topic}/{}/{}", self.name(), prompt.id));
                let prompt = Prompt { id, topic: Some(topic.into()), ..prompt };
                async move { self.deliver(&self.agents.named(name)?, prompt).await }
            })
            .collect();
        let errors = join_all(deliveries).await.into_iter().filter_map(Result::err).collect();
        let Prompt { text, labels, .. } = prompt.label(UNTRUSTED);
        let publication = Publication { from: self.name().into(), text, labels };
        match &self.agents.0.router {
            Some(router) => router.publish(topic, publication).await?,
            None => _ = listeners.publish_wait(publication).await,
        }
        Ok(errors)
    }
}

impl Agents {
    /// Returns the names of all topics.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.bus.topics.keys().map(String::as_str)
    }

    /// Reports a dead letter for a kind or a topic, and returns its cause. It has no key and no text to forget.
    pub(crate) fn refused(&self, to: &str, why: AgentError) -> AgentError {
        let reason = match why {
            AgentError::Denied(_) => DeadLetterReason::Denied,
            AgentError::RateLimited { .. } => DeadLetterReason::RateLimited,
            _ => DeadLetterReason::NotStored,
        };
        self.0.system.dead_letter(DeadLetter::new(format!("agents/{to}"), "Prompt", 1, reason));
        why
    }
}

/// Returns the actions that the receiver of a message needs.
pub(crate) fn receipt<'a>(sender: &'a str, topic: Option<&'a str>) -> Vec<(Action, &'a str)> {
    let kind = sender.split_once('/').map_or(sender, |it| it.0);
    topic.map(|it| (Action::Subscribe, it)).into_iter().chain([(Action::Receive, kind)]).collect()
}
