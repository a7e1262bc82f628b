//! Both ends of the requests that a module's [`AgentRef`] sends to the node of its agent.

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::AgentRef;
use crate::AgentError;
use crate::runtime::feed::{Feed, Progress, is_closed};
use crate::runtime::mail::{Request, Response};
use crate::runtime::router::Router;
use crate::trail::digest;

/// Maximum time for which one request waits for events. The caller then asks again.
const POLL: Duration = Duration::from_secs(4);

/// Size after which an answer takes no further event.
const BATCH_BYTES: usize = 64 << 10;

/// A request in JSON. Nodes of other releases read it, so a variant never changes.
#[derive(Serialize, Deserialize)]
enum Relayed {
    Join(String),
    Revoke(String),
    Events(Cursor),
    End(String),
    Steer(String),
    Cancel,
    Suspend(bool),
    Status,
    Messages,
    Transcript,
    Forget,
    Expire,
}

/// The position of a caller in the events of a turn.
#[derive(Clone, Serialize, Deserialize)]
struct Cursor {
    id: String,
    read: usize,
    /// The digest of the last event that was read. The events begin again after a move.
    last: String,
}

/// The copy of a turn's events on the caller's node.
pub(super) struct Replica {
    feed: Feed,
    cursor: Cursor,
}

impl Replica {
    pub(super) fn new(id: String, feed: Feed) -> Self {
        Self { feed, cursor: Cursor { id, read: 0, last: String::new() } }
    }

    /// Copies the next events, if there are any within the time of a poll.
    pub(super) async fn fetch(&mut self, agent: &AgentRef) {
        self.copy(agent, Relayed::Events(self.cursor.clone())).await;
    }

    /// Copies only the last event, if the turn ends within the time of a poll.
    pub(super) async fn fetch_end(&mut self, agent: &AgentRef) {
        self.copy(agent, Relayed::End(self.cursor.id.clone())).await;
    }

    async fn copy(&mut self, agent: &AgentRef, request: Relayed) {
        match agent.send::<(Vec<Progress>, Cursor)>(request).await {
            Ok((events, cursor)) => {
                self.cursor = cursor;
                events.into_iter().for_each(|it| self.feed.push(it));
            }
            Err(AgentError::Interrupted(why)) => self.feed.push(Progress::Interrupted(why)),
            Err(why) => self.feed.push(Progress::Interrupted(why.to_string())),
        }
    }
}

impl AgentRef {
    /// Returns the router if the requests of this reference go through it.
    pub(super) fn relay(&self) -> Option<&Arc<dyn Router>> {
        self.runtime.relay().filter(|_| self.handle.is_some())
    }

    /// Makes a request on the agent's node. A feed is empty, and a [`Replica`] fills it.
    pub(super) async fn relayed(
        &self,
        router: &dyn Router,
        request: Request,
    ) -> Result<Response, AgentError> {
        let is_routed = router.outlasts_agents() && !self.runtime.system.is_stopping();
        if self.runtime.is_stopping() && !is_routed {
            return Err(AgentError::Stopped);
        }
        let feed = |()| Response::Feed(Feed::default());
        let done = |()| Response::Done;
        match request {
            Request::Begin(prompt) => router.deliver(self.name(), *prompt).await.map(feed),
            Request::Join(id) => self.send(Relayed::Join(id)).await.map(feed),
            Request::Revoke(id) => self.send(Relayed::Revoke(id)).await.map(feed),
            Request::Steer(text) => self.send(Relayed::Steer(text)).await.map(done),
            Request::Cancel => self.send(Relayed::Cancel).await.map(done),
            Request::Suspend(is) => self.send(Relayed::Suspend(is)).await.map(done),
            Request::Status => {
                self.send(Relayed::Status).await.map(|it| Response::Status(it, None))
            }
            Request::Messages => self.send(Relayed::Messages).await.map(Response::Messages),
            Request::Transcript => self.send(Relayed::Transcript).await.map(Response::Transcript),
            Request::Forget => self.send(Relayed::Forget).await.map(done),
            Request::Expire => self.send(Relayed::Expire).await.map(done),
            Request::Decide(..) | Request::Discard => {
                unreachable!("only the runtime's own references make these")
            }
        }
    }

    async fn send<T: DeserializeOwned>(&self, request: Relayed) -> Result<T, AgentError> {
        let router = self.relay().expect("only a reference with a router relays");
        let answer = match request {
            // A repetition could reach a later turn.
            Relayed::Steer(_) | Relayed::Cancel => router.relay(self.name(), json!(request)),
            _ => router.relay_repeatedly(self.name(), json!(request)),
        };
        serde_json::from_value(answer.await?).map_err(AgentError::interrupted)
    }

    /// Carries out the request of another node.
    ///
    /// # Errors
    /// Returns [`AgentError::Denied`] for an unknown request, and otherwise the request's own error.
    #[doc(hidden)]
    pub async fn serve_relayed(&self, request: Value) -> Result<Value, AgentError> {
        match serde_json::from_value(request).map_err(|why| AgentError::Denied(why.to_string()))? {
            Relayed::Events(cursor) => return self.events(cursor).await,
            Relayed::End(id) => {
                let cursor = Cursor { id, read: 0, last: String::new() };
                let ended =
                    timeout(POLL, async { self.join(&cursor.id).await?.outcome().await }).await;
                let events = Vec::from_iter(ended.ok().transpose()?.map(Progress::Ended));
                return Ok(json!((events, cursor)));
            }
            Relayed::Status => return Ok(json!(self.status().await?)),
            Relayed::Messages => return Ok(json!(self.messages().await?)),
            Relayed::Transcript => return Ok(json!(self.transcript().await?)),
            Relayed::Join(id) => self.join(&id).await?.detach(),
            Relayed::Revoke(id) => drop(self.request(Request::Revoke(id)).await?),
            Relayed::Steer(text) => self.steer(&text).await?,
            Relayed::Cancel => self.cancel().await?,
            Relayed::Suspend(is) => drop(self.request(Request::Suspend(is)).await?),
            Relayed::Forget => self.forget().await?,
            Relayed::Expire => self.expire().await?,
        }
        Ok(Value::Null)
    }

    /// Returns the events after a cursor, and the next cursor.
    async fn events(&self, mut cursor: Cursor) -> Result<Value, AgentError> {
        let Response::Feed(feed) = self.request(Request::Join(cursor.id.clone())).await? else {
            unreachable!("a response fits its request")
        };
        let mut events = feed.subscribe();
        let _ = timeout(POLL, events.wait_for(|it| it.len() != cursor.read || is_closed(it))).await;
        let events = events.borrow();
        if let Some(Progress::Interrupted(why)) = events.last() {
            return Err(AgentError::interrupted(why));
        }
        let mut batch = Vec::new();
        let last = cursor.read.checked_sub(1).and_then(|at| events.get(at));
        if cursor.read > 0
            && last.is_none_or(|it| digest::plain(json!(it).to_string()) != cursor.last)
        {
            cursor.read = 0;
            batch.push(Progress::Retry);
        }
        if let [Progress::Ended(outcome)] = &events[..]
            && !outcome.text.is_empty()
        {
            // The pieces of the answer are no longer kept.
            batch.push(Progress::Text(outcome.text.clone()));
        }
        let mut bytes = 0;
        while let Some(event) = events.get(cursor.read).filter(|_| bytes < BATCH_BYTES) {
            let text = json!(event).to_string();
            bytes += text.len();
            cursor.read += 1;
            cursor.last = digest::plain(text);
            if !matches!(event, Progress::ApprovalRequested(agent, it) if !self.runtime.is_open(agent, &it.id))
            {
                batch.push(event.clone());
            }
        }
        Ok(json!((batch, cursor)))
    }
}
