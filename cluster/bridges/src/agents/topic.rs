//! The way of publications to the listeners on all nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel_actors::{Message, Overflow, SUBSCRIPTION_CAPACITY, System};
use umbel_agents::__private::{Publications, digest};
use umbel_agents::{AgentError, Publication};
use umbel_cluster::{ClusterTopic, Node, TopicError};

use crate::agents::envelope::{Flaw, Keyring, Purpose};
use crate::agents::replays::{Seen, Stamp};
use crate::agents::seat::POLL;

/// A topic of agents.
pub(crate) struct Topic {
    name: String,
    topic: ClusterTopic<Posted>,
    system: System,
    keyring: Arc<Keyring>,
    origin: String,
    published: AtomicU64,
}

/// A publication. A sealed one has no sender, and its envelope as the text.
#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AgentPublication")]
struct Posted(Publication);

impl Topic {
    pub(crate) fn open(node: &Node, name: &str, keyring: Arc<Keyring>) -> Result<Self, TopicError> {
        Ok(Self {
            name: name.into(),
            topic: node.topic(&format!("umbel-agents.{name}"))?,
            system: node.system().clone(),
            keyring,
            origin: digest::random::<16>(),
            published: AtomicU64::new(0),
        })
    }

    pub(crate) async fn publish(&self, mut publication: Publication) -> Result<(), AgentError> {
        if self.keyring.seals() {
            let number = self.published.fetch_add(1, Ordering::Relaxed);
            let stamp = Stamp { origin: self.origin.clone(), number, sent_ms: self.now_ms() };
            let body = json!((stamp, &publication)).to_string();
            let from = std::mem::take(&mut publication.from);
            publication.text = self.keyring.seal(Purpose::Topic(&self.name), &from, &body);
            publication.labels.clear();
        }
        let published = self.topic.publish(Posted(publication)).await;
        published.map(drop).map_err(|why| AgentError::Interrupted(why.to_string()))
    }

    pub(crate) async fn listen(
        self: Arc<Self>,
        overflow: Overflow,
    ) -> Result<Publications, AgentError> {
        let queue = self.topic.subscribe_with(SUBSCRIPTION_CAPACITY, overflow);
        let queue = queue.map_err(|why| AgentError::Denied(why.to_string()))?;
        let seen = Seen::new(self.now_ms());
        queue.wait_until_known(POLL).await;
        let state = (self, queue, seen, 0);
        let all = stream::unfold(state, |(topic, mut queue, mut seen, mut refused)| async move {
            loop {
                match topic.read(queue.recv().await?, &mut seen) {
                    Ok(publication) => {
                        let lost = queue.lost() + queue.missed() + refused;
                        return Some(((publication, lost), (topic, queue, seen, refused)));
                    }
                    Err(flaw) => topic.system.dead_letter(flaw.dead_letter(&topic.name)),
                }
                refused += 1;
            }
        });
        Ok(all.boxed())
    }

    fn read(&self, Posted(posted): Posted, seen: &mut Seen) -> Result<Publication, Flaw> {
        if !posted.from.is_empty() {
            return self.keyring.admit_plain().map(|()| posted);
        }
        let letter = self.keyring.open(Purpose::Topic(&self.name), &posted.text)?;
        let (stamp, publication): (Stamp, Publication) =
            serde_json::from_str(&letter.body).map_err(|_| Flaw::UnknownVersion)?;
        if publication.from != letter.from {
            return Err(Flaw::WrongSender);
        }
        seen.admit(stamp).map(|()| publication)
    }

    fn now_ms(&self) -> u64 {
        self.system.clock().now().as_millis() as u64
    }
}
