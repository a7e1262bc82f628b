//! The caller's side of an agent and its turns.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use umbel_actors::AskError;

use crate::agent::Kind;
use crate::builtin::HOPS_MAX;
use crate::shell::{Mail, Request, Response};
use crate::{Action, AgentError, Agents, Approval, BoxFuture, Message, Outcome, Prompt, Status};

const TEXT_BYTES_MAX: usize = 1 << 20;

/// Number of events of a turn after which no more text is streamed. The outcome has the whole answer.
const EVENTS_MAX: usize = 1 << 17;

/// Maximum time for an agent to store a request.
const ACCEPT_WITHIN: Duration = Duration::from_secs(60);

/// A reference to one agent. The first request starts its actor.
#[derive(Clone)]
pub struct AgentRef {
    pub(crate) agents: Agents,
    pub(crate) kind: Arc<Kind>,
    pub(crate) name: Arc<str>,
}

/// The events of a turn. Dropping it cancels the turn, unless the prompt has an [id](Prompt::id).
#[must_use = "dropping a turn cancels it; call `detach` to let it run"]
pub struct Turn {
    events: watch::Receiver<Vec<Event>>,
    read: usize,
    guard: Guard,
}

/// An event of a [`Turn`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A piece of the model's text.
    Text(String),
    /// The model's answer broke off, and its text begins again.
    Retry,
    /// The named tool is called.
    ToolStarted(String),
    /// A call waits for a person.
    ApprovalRequested(Approval),
    /// The turn has ended. No event follows.
    Ended(Outcome),
    /// The agent has stopped or failed: see [`AgentError::Interrupted`]. No event follows.
    Interrupted(String),
}

/// All events of a turn so far. A slow reader never holds up the agent.
#[derive(Clone, Default)]
pub(crate) struct Feed(watch::Sender<Vec<Event>>);

impl Feed {
    pub(crate) fn push(&self, event: Event) {
        self.0.send_modify(|events| {
            let is_full = events.len() >= EVENTS_MAX && matches!(event, Event::Text(_));
            if !is_full && !is_closed(events) {
                events.push(event);
            }
        });
    }
}

fn is_closed(events: &[Event]) -> bool {
    matches!(events.last(), Some(Event::Ended(_) | Event::Interrupted(_)))
}

/// The duty to cancel a turn whose caller has gone away.
struct Guard(AgentRef, Option<String>);

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(id) = self.1.take()
            && let Some(actor) = self.0.agents.running(self.0.name())
        {
            let _ = actor.try_tell(Mail::Abandoned(id));
        }
    }
}

impl Turn {
    /// Returns the next event. A caller that has joined late gets the earlier ones too, except for decided approvals.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            let read = self.read;
            let event = self
                .events
                .wait_for(|it| it.len() > read || is_closed(it))
                .await
                .ok()?
                .get(read)?
                .clone();
            self.read += 1;
            match &event {
                Event::ApprovalRequested(approval) if !approval.agent.agents.is_open(approval) => {
                    continue;
                }
                Event::Ended(_) => self.guard.1 = None,
                _ => {}
            }
            return Some(event);
        }
    }

    /// Waits for the end of the turn, which includes waiting for approvals.
    pub async fn outcome(mut self) -> Result<Outcome, AgentError> {
        let last =
            self.events.wait_for(|it| is_closed(it)).await.ok().and_then(|it| it.last().cloned());
        match last {
            Some(Event::Ended(outcome)) => {
                self.detach();
                Ok(outcome)
            }
            Some(Event::Interrupted(why)) => Err(AgentError::Interrupted(why)),
            _ => Err(AgentError::interrupted("its actor has stopped")),
        }
    }

    /// Lets the turn continue without a caller.
    pub fn detach(mut self) {
        self.guard.1 = None;
    }
}

impl AgentRef {
    /// Returns `kind/key`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends a message, and waits for the end of its turn. Check [`Outcome::end`] before using the text.
    pub async fn ask(&self, prompt: impl Into<Prompt>) -> Result<Outcome, AgentError> {
        self.begin(prompt).await?.outcome().await
    }

    /// Asks for an answer of a type.
    pub async fn ask_for<T: JsonSchema + DeserializeOwned>(
        &self,
        prompt: impl Into<Prompt>,
    ) -> Result<T, AgentError> {
        let outcome = self
            .ask(Prompt { schema: Some(crate::method::schema_of::<T>()), ..prompt.into() })
            .await?;
        let json = outcome.text.trim().trim_start_matches("```json").trim_matches('`');
        serde_json::from_str(json)
            .map_err(|why| AgentError::Unfit { why: why.to_string(), outcome: Box::new(outcome) })
    }

    /// Sends a message, and returns when it is durable. Turns run in order, and 16 can wait.
    pub async fn begin(&self, prompt: impl Into<Prompt>) -> Result<Turn, AgentError> {
        let prompt = prompt.into();
        if prompt.text.len() > TEXT_BYTES_MAX || prompt.id.len() > 128 {
            return Err(AgentError::TooLarge);
        }
        let (is_attached, prompt) = (prompt.id.is_empty(), prompt.identified());
        let attached = is_attached.then(|| prompt.id.clone());
        self.turn(Request::Begin(Box::new(prompt)), attached).await
    }

    /// Returns the turn of a prompt with this [id](Prompt::id), and never begins one.
    pub async fn join(&self, id: &str) -> Result<Turn, AgentError> {
        self.turn(Request::Join(id.into()), None).await
    }

    /// Makes a request for a turn. A drop cancels the turn with the id `attached`.
    pub(crate) async fn turn(
        &self,
        request: Request,
        attached: Option<String>,
    ) -> Result<Turn, AgentError> {
        let guard = Guard(self.clone(), attached);
        let Response::Feed(feed) = self.request(request).await? else {
            unreachable!("a response fits its request")
        };
        Ok(Turn { events: feed.0.subscribe(), read: 0, guard })
    }

    /// Adds a text to the current turn. The model reads it at its next call.
    pub async fn steer(&self, text: &str) -> Result<(), AgentError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(AgentError::TooLarge);
        }
        self.request(Request::Steer(text.into())).await.map(drop)
    }

    /// Ends the current turn, if there is one. Running tools may still take effect.
    ///
    /// The outcome follows when a delegate has stopped. With [`OnUnknown::AskPerson`](crate::OnUnknown::AskPerson),
    /// it also waits until the outcome of each running tool is known.
    pub async fn cancel(&self) -> Result<(), AgentError> {
        self.request(Request::Cancel).await.map(drop)
    }

    /// Starts no further step until [`resume`](Self::resume), also after a restart.
    pub async fn suspend(&self) -> Result<(), AgentError> {
        self.request(Request::Suspend(true)).await.map(drop)
    }

    /// Continues after [`suspend`](Self::suspend).
    pub async fn resume(&self) -> Result<(), AgentError> {
        self.request(Request::Suspend(false)).await.map(drop)
    }

    /// Returns the state, and the open approvals of the agent and its delegates.
    pub async fn status(&self) -> Result<Status, AgentError> {
        let Response::Status(mut status, delegate) = self.request(Request::Status).await? else {
            unreachable!("a response fits its request")
        };
        if let Some(delegate) = delegate {
            match Box::pin(delegate.status()).await {
                Ok(below) => {
                    status.approvals.extend(below.approvals);
                    status.failure = below.failure;
                }
                Err(why) => status.failure = Some(format!("its delegate: {why}")),
            }
        }
        Ok(status)
    }

    /// Returns the conversation as the model sees it.
    pub async fn messages(&self) -> Result<Vec<Message>, AgentError> {
        let Response::Messages(messages) = self.request(Request::Messages).await? else {
            unreachable!("a response fits its request")
        };
        Ok(messages)
    }

    /// Removes the session, its key, its notes, its sandboxes and its delegates. Repeat the call after an error.
    pub async fn forget(&self) -> Result<(), AgentError> {
        self.request(Request::Forget).await.map(drop)
    }

    /// Removes the session if it is too old.
    #[doc(hidden)]
    pub async fn expire(&self) -> Result<(), AgentError> {
        self.request(Request::Expire).await.map(drop)
    }

    /// Stops the actors of the agent and its delegates, so that another node can continue.
    #[doc(hidden)]
    pub fn release(&self) {
        for agent in self.descendants().iter().chain([self]) {
            self.agents.running(agent.name()).iter().for_each(|it| _ = it.stop());
        }
    }

    pub(crate) fn key(&self) -> &str {
        &self.name[self.kind.agent.name.len() + 1..]
    }

    pub(crate) fn is_delegate(&self) -> bool {
        self.name.contains('~')
    }

    /// Returns whether the session is removed when its work is done.
    pub(crate) fn is_single_turn(&self) -> bool {
        let kind = &self.kind.agent;
        kind.is_single_turn
            || (!self.is_delegate() && self.key().starts_with(&guest_prefix(&kind.name)))
    }

    /// Returns this agent's own delegate of a kind. Its key is this key, `~` and this kind.
    pub(crate) fn delegate(&self, kind: &str) -> Self {
        let name = format!("{kind}/{}~{}", self.key(), self.kind.agent.name);
        self.agents.named(&name).expect("the builder has checked the kind")
    }

    pub(crate) fn delegates(&self) -> Vec<Self> {
        let may_delegate = self.key().matches('~').count() < HOPS_MAX.into();
        self.kind
            .agent
            .reached(Action::Delegate)
            .filter(|_| may_delegate)
            .map(|it| self.delegate(it))
            .collect()
    }

    fn descendants(&self) -> Vec<Self> {
        self.delegates()
            .into_iter()
            .flat_map(|it| it.descendants().into_iter().chain([it]))
            .collect()
    }

    pub(crate) fn request(&self, request: Request) -> BoxFuture<'_, Result<Response, AgentError>> {
        let attempts = async move {
            loop {
                let mail = |reply| Mail::Request(Box::new(request.clone()), reply);
                match self.agents.activate(self).await?.ask_within(ACCEPT_WITHIN, mail).await {
                    // The actor was passivated before it read the request.
                    Err(AskError::Closed) => tokio::time::sleep(Duration::from_millis(1)).await,
                    other => return other.map_err(AgentError::interrupted)?,
                }
            }
        };
        Box::pin(async {
            tokio::time::timeout(ACCEPT_WITHIN, attempts).await.map_err(AgentError::interrupted)?
        })
    }
}

impl fmt::Debug for AgentRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AgentRef").field(&self.name).finish()
    }
}

impl fmt::Debug for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Turn").field(&self.guard.0.name).finish()
    }
}

/// Returns the start of the keys of agents that serve one chat. Agents of other kinds get the same key with a message,
/// and keep their sessions.
pub(crate) fn guest_prefix(kind: &str) -> String {
    format!("guest:{kind}:")
}
