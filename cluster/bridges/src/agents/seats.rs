//! The sender's side of the requests to agents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::{Mutex, OnceCell, SetOnce};
use tokio::time::{Instant, sleep};
use umbel_actors::{Overflow, SupervisorRef};
use umbel_agents::__private::{Peers, Publications, Router, ServeNode, digest};
use umbel_agents::{AgentError, BoxFuture, Prompt, Publication, Status, Verdict};
use umbel_cluster::{Node, TopicError};
use umbel_ownership::Entities;

use crate::agents::departure::Departure;
use crate::agents::envelope::{Flaw, Keyring, Purpose};
use crate::agents::inbox::{Mail, Order, TICKET, refusal};
use crate::agents::sandboxes::{self, NODE};
use crate::agents::seat::{POLL, Seat};
use crate::agents::topic::Topic;

/// Time for which a repeatable request waits for an agent's next node.
const RETRY_WITHIN: Duration = Duration::from_secs(60);

/// Maximum time for a node's sandboxes to answer. Each caller has a shorter limit.
const NODE_ANSWERS_WITHIN: Duration = Duration::from_secs(300);

/// The seats of all agents, and their topics.
pub(crate) struct Seats {
    pub(crate) entities: SetOnce<Entities<Seat>>,
    pub(crate) departure: Departure,
    node: Node,
    topics: Mutex<BTreeMap<String, Arc<Topic>>>,
    keyring: Arc<Keyring>,
    /// The name under which nodes register their sandboxes.
    sandboxes: String,
    offered: OnceCell<()>,
}

impl Seats {
    pub(crate) fn new(node: &Node, name: &str, keyring: Arc<Keyring>) -> Self {
        Self {
            entities: SetOnce::new(),
            departure: Departure::default(),
            node: node.clone(),
            topics: Mutex::default(),
            keyring,
            sandboxes: format!("{name}/sandboxes"),
            offered: OnceCell::new(),
        }
    }

    /// Returns a topic, and opens it at its first use.
    pub(crate) async fn topic(&self, name: &str) -> Result<Arc<Topic>, TopicError> {
        let mut topics = self.topics.lock().await;
        if !topics.contains_key(name) {
            topics.insert(
                name.into(),
                Arc::new(Topic::open(&self.node, name, self.keyring.clone())?),
            );
        }
        Ok(topics[name].clone())
    }

    pub(crate) async fn once<T: DeserializeOwned>(
        &self,
        agent: &str,
        order: &Order,
    ) -> Result<T, AgentError> {
        self.departure.limit(Box::pin(self.attempt(agent, order, AgentError::Denied))).await
    }

    pub(crate) async fn repeated<T: DeserializeOwned>(
        &self,
        agent: &str,
        order: &Order,
    ) -> Result<T, AgentError> {
        self.departure.limit(Box::pin(self.attempts(agent, order))).await
    }

    async fn attempts<T: DeserializeOwned>(
        &self,
        agent: &str,
        order: &Order,
    ) -> Result<T, AgentError> {
        let since = Instant::now();
        let mut is_repeated = false;
        loop {
            let unsent: fn(String) -> AgentError =
                if is_repeated { AgentError::Interrupted } else { AgentError::Denied };
            match self.attempt(agent, order, unsent).await {
                Err(AgentError::Interrupted(_) | AgentError::Stopped)
                    if since.elapsed() < RETRY_WITHIN => {}
                Err(why @ AgentError::KindUnavailable(_)) if is_repeated => {
                    return Err(AgentError::Interrupted(why.to_string()));
                }
                other => return other,
            }
            // That attempt may have arrived, so no later error may claim that nothing was sent.
            is_repeated = true;
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Sends an order. `unsent` makes the error for a seat that has given no ticket.
    async fn attempt<T: DeserializeOwned>(
        &self,
        agent: &str,
        order: &Order,
        unsent: fn(String) -> AgentError,
    ) -> Result<T, AgentError> {
        let (from, order) = (order.sender(), json!(order).to_string());
        let answer = if self.keyring.seals() {
            let ticket = self.exchange(agent, from, TICKET).await?.map_err(unsent)?;
            // A refusal has no seal, so it does not prove that the order was left undone.
            let answer = self.exchange(agent, from, &format!("{ticket} {order}")).await?;
            answer.map_err(AgentError::Interrupted)?
        } else {
            self.post(agent, order).await?
        };
        match serde_json::from_str::<Result<T, AgentError>>(&answer) {
            Ok(Err(AgentError::NoSuchKind { kind, .. })) => Err(AgentError::KindUnavailable(kind)),
            Ok(result) => result,
            Err(why) => Err(AgentError::Interrupted(why.to_string())),
        }
    }

    /// Sends a sealed text. Returns the agent's answer, or the reason why another one has come.
    async fn exchange(
        &self,
        agent: &str,
        from: &str,
        body: &str,
    ) -> Result<Result<String, String>, AgentError> {
        let envelope = self.keyring.seal(Purpose::Order(agent), from, body);
        let digest = digest::plain(&envelope);
        let answer = self.post(agent, envelope).await?;
        // A model reads these errors, so they repeat no text that any member could have written.
        let reported = Flaw::ALL.into_iter().find(|it| answer == refusal(*it));
        Ok(match (self.keyring.open(Purpose::Answer(&digest), &answer), reported) {
            (Ok(letter), _) if letter.from == agent => Ok(letter.body),
            (_, Some(flaw)) => Err(format!("the agent's node has refused the message: {flaw}")),
            (opened, None) => {
                let flaw = opened.err().unwrap_or(Flaw::WrongSender);
                Err(format!("the answer of the agent's node is refused: {flaw}"))
            }
        })
    }

    async fn post(&self, agent: &str, text: String) -> Result<String, AgentError> {
        let mail = |reply| Mail(text, reply);
        let asked = match agent.strip_prefix(NODE) {
            None => self.entities.wait().await.ask_within(2 * POLL, agent.into(), mail).await,
            Some(node) => {
                let mut others = sandboxes::others(&self.node, &self.sandboxes).into_iter();
                let (_, address) = others.find(|it| it.0 == node).ok_or(AgentError::Stopped)?;
                address.ask_within(NODE_ANSWERS_WITHIN, mail).await
            }
        };
        asked.map_err(|why| AgentError::Interrupted(why.to_string()))
    }
}

impl Peers for Seats {
    fn has_peers(&self) -> bool {
        !self.node.linked().is_empty()
    }

    fn nodes_with_sandboxes(&self) -> Vec<String> {
        sandboxes::others(&self.node, &self.sandboxes).into_iter().map(|it| it.0).collect()
    }

    fn ask_node<'a>(
        &'a self,
        node: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<Value, AgentError>> {
        Box::pin(async move {
            self.attempt(&format!("{NODE}{node}"), &Order::Relay(request), AgentError::Denied).await
        })
    }
}

impl Router for Seats {
    fn outlasts_agents(&self) -> bool {
        self.departure.has_begun()
    }

    fn deliver<'a>(
        &'a self,
        agent: &'a str,
        prompt: Prompt,
    ) -> BoxFuture<'a, Result<(), AgentError>> {
        Box::pin(async move { self.repeated(agent, &Order::Send(Box::new(prompt))).await })
    }

    fn publish<'a>(
        &'a self,
        topic: &'a str,
        publication: Publication,
    ) -> BoxFuture<'a, Result<(), AgentError>> {
        Box::pin(async move {
            let topic = self.topic(topic).await;
            topic.map_err(|why| AgentError::Denied(why.to_string()))?.publish(publication).await
        })
    }

    fn listen<'a>(
        &'a self,
        topic: &'a str,
        overflow: Overflow,
    ) -> BoxFuture<'a, Result<Publications, AgentError>> {
        Box::pin(async move {
            let topic = self.topic(topic).await;
            topic.map_err(|why| AgentError::Denied(why.to_string()))?.listen(overflow).await
        })
    }

    fn decide<'a>(
        &'a self,
        id: &'a str,
        verdict: Verdict,
        reason: &'a str,
    ) -> BoxFuture<'a, Result<(), AgentError>> {
        Box::pin(async move {
            let (kind, key) = root_of(id)?;
            let order = match verdict {
                Verdict::Refuse(by) if !reason.is_empty() => {
                    Order::Refuse { id: id.into(), by, reason: reason.into() }
                }
                plain => Order::Decide(id.into(), plain),
            };
            self.once(&format!("{kind}/{key}"), &order).await
        })
    }

    fn relay<'a>(
        &'a self,
        agent: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<Value, AgentError>> {
        Box::pin(async move { self.once(agent, &Order::Relay(request)).await })
    }

    fn relay_repeatedly<'a>(
        &'a self,
        agent: &'a str,
        request: Value,
    ) -> BoxFuture<'a, Result<Value, AgentError>> {
        Box::pin(async move { self.repeated(agent, &Order::Relay(request)).await })
    }

    fn wake<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move { drop(self.once::<Value>(agent, &Order::Status).await) })
    }

    fn status<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<Status, AgentError>> {
        Box::pin(self.repeated(agent, &Order::Status))
    }

    fn offer_sandboxes<'a>(
        &'a self,
        tree: &'a SupervisorRef,
        serve: ServeNode,
    ) -> BoxFuture<'a, Result<(), String>> {
        let offer =
            || sandboxes::offer(&self.node, tree, &self.sandboxes, self.keyring.clone(), serve);
        Box::pin(async move { self.offered.get_or_try_init(offer).await.copied() })
    }

    fn expire<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), AgentError>> {
        Box::pin(self.repeated(agent, &Order::Expire))
    }
}

/// Returns the kind and the key of the agent on whose node an approval waits.
pub(crate) fn root_of(id: &str) -> Result<(&str, &str), AgentError> {
    // A delegate, `kind/key~first~second/token`, lives with the agent `first/key`.
    match Vec::from_iter(id.split(['/', '~']))[..] {
        [kind, key, _] | [_, key, kind, _, ..] => Ok((kind, key)),
        _ => Err(AgentError::NoSuchApproval),
    }
}
