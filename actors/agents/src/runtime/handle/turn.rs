//! The caller's side of a turn.

use std::fmt;
use std::time::Duration;

use tokio::sync::watch;

use super::relay::Replica;
use super::{AgentRef, Approval};
use crate::runtime::Halt;
use crate::runtime::feed::{Feed, Progress, is_closed};
use crate::runtime::mail::{Mail, Request, Response};
use crate::{AgentError, Outcome, ToolCall, Usage};

/// The events of a turn. Dropping it cancels the turn, unless the prompt has an [id](crate::Prompt::id).
#[must_use = "dropping a turn cancels it; call `detach` to let it run"]
pub struct Turn {
    events: watch::Receiver<Vec<Progress>>,
    read: usize,
    has_details: bool,
    guard: Guard,
    /// The source of the events, if the agent may be on another node.
    replica: Option<Box<Replica>>,
    /// True if an HTTP request waits for the turn.
    is_request: bool,
}

/// An event of a [`Turn`]. The *details* appear only after [`Turn::with_details`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A piece of the model's text.
    Text(String),
    /// The model's answer broke off or did not fit, and its text begins again.
    Retry,
    /// A detail: the model's reasoning for the answer that has just ended.
    Reasoning(String),
    /// A detail: the tokens of the answer that has just ended.
    Usage(Usage),
    /// A detail: a call of the model has failed, and is repeated.
    #[non_exhaustive]
    ModelUnavailable {
        /// The error.
        why: String,
        /// The time until the next attempt.
        wait: Duration,
    },
    /// A detail: the model asks for a call. The policy has not decided on it yet.
    ToolCalled(ToolCall),
    /// The named tool is called.
    ToolStarted(String),
    /// A detail: a call has ended, or was refused. The end of the turn also ends all open calls.
    #[non_exhaustive]
    ToolFinished {
        /// The id of the call, as in [`Event::ToolCalled`].
        id: String,
        /// The result or the error that the model reads, shortened to 32 KiB.
        result: Result<String, String>,
    },
    /// A call waits for a person.
    ApprovalRequested(Approval),
    /// The turn has ended. No event follows.
    Ended(Outcome),
    /// The agent has stopped or failed: see [`AgentError::Interrupted`]. No event follows.
    Interrupted(String),
}

/// The duty to cancel a turn whose caller has gone away.
struct Guard(AgentRef, Option<String>);

impl Guard {
    fn new(agent: &AgentRef, attached: Option<String>) -> Self {
        if agent.relay().is_some() {
            *agent.runtime.callers.lock().entry(agent.name.clone()).or_default() += 1;
        }
        Self(agent.clone(), attached)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.0.relay().is_some() {
            let mut callers = self.0.runtime.callers.lock();
            match callers.get_mut(self.0.name()) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = callers.remove(self.0.name()),
            }
        }
        let Some(id) = self.1.take() else { return };
        if self.0.relay().is_some() {
            if let Ok(tokio) = tokio::runtime::Handle::try_current() {
                let agent = self.0.clone();
                tokio.spawn(async move { drop(agent.request(Request::Revoke(id)).await) });
            }
        } else if let Some(actor) = self.0.runtime.running(self.0.name()) {
            let _ = actor.try_tell(Mail::Abandoned(id));
        }
    }
}

impl Turn {
    /// Makes a request for a turn. A drop cancels the turn with the id `attached`.
    pub(crate) async fn request(
        agent: &AgentRef,
        request: Request,
        attached: Option<String>,
    ) -> Result<Self, AgentError> {
        let guard = Guard::new(agent, attached);
        let relayed = agent.relay().and_then(|_| match &request {
            Request::Begin(prompt) => Some(prompt.id.clone()),
            Request::Join(id) => Some(id.clone()),
            _ => None,
        });
        let Response::Feed(feed) = agent.request(request).await? else {
            unreachable!("a response fits its request")
        };
        let replica = relayed.map(|id| Box::new(Replica::new(id, feed.clone())));
        Ok(Self {
            events: feed.subscribe(),
            read: 0,
            has_details: false,
            guard,
            replica,
            is_request: false,
        })
    }

    /// Adds the events for a user interface: reasoning, tokens, outages, and calls with their arguments and results.
    pub fn with_details(mut self) -> Self {
        self.has_details = true;
        self
    }

    /// Returns the next event. A caller that has joined late gets the earlier ones too, except for decided approvals.
    pub async fn next(&mut self) -> Option<Event> {
        self.read(self.has_details).await
    }

    pub(super) async fn read(&mut self, has_details: bool) -> Option<Event> {
        loop {
            let read = self.read;
            let is_ready = |events: &[Progress]| events.len() > read || is_closed(events);
            if !is_ready(&self.events.borrow()) {
                Box::pin(self.wait_for(is_ready, Wanted::Events)).await;
            }
            let event = self.events.borrow().get(self.read)?.clone();
            self.read += 1;
            return Some(match event {
                _ if event.is_detail() && !has_details => continue,
                Progress::Text(text) => Event::Text(text),
                Progress::Retry => Event::Retry,
                Progress::Reasoning(text) => Event::Reasoning(text),
                Progress::Usage(usage) => Event::Usage(usage),
                Progress::ModelUnavailable(why, wait) => Event::ModelUnavailable { why, wait },
                Progress::ToolCalled(call) => Event::ToolCalled(call),
                Progress::ToolStarted(tool) => Event::ToolStarted(tool),
                Progress::ToolFinished(id, result) => Event::ToolFinished { id, result },
                Progress::ApprovalRequested(agent, request) => {
                    let runtime = &self.guard.0.runtime;
                    if self.replica.is_none() && !runtime.is_open(&agent, &request.id) {
                        continue;
                    }
                    // A reload may have removed the kind, whose approvals can no longer be decided.
                    let Ok(mut agent) = AgentRef::named(runtime, &agent) else { continue };
                    agent.handle = self.guard.0.handle.clone();
                    Event::ApprovalRequested(Approval { request, agent })
                }
                Progress::Ended(outcome) => {
                    self.guard.1 = None;
                    Event::Ended(outcome)
                }
                Progress::Interrupted(why) => Event::Interrupted(why),
            });
        }
    }

    /// Waits for the end of the turn, which includes waiting for approvals.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if the agent has stopped or failed before the turn ended.
    pub async fn outcome(mut self) -> Result<Outcome, AgentError> {
        Box::pin(self.wait_for(is_closed, Wanted::End)).await;
        let last = self.events.borrow().last().cloned();
        match last {
            Some(Progress::Ended(outcome)) => {
                self.detach();
                Ok(outcome)
            }
            Some(Progress::Interrupted(why)) => Err(AgentError::Interrupted(why)),
            _ => Err(AgentError::interrupted("its actor has stopped")),
        }
    }

    /// Lets the turn continue without a caller.
    pub fn detach(mut self) {
        self.guard.1 = None;
    }

    /// Waits until the events are ready, or none can follow. A halt replaces them by an interruption.
    async fn wait_for(&mut self, is_ready: impl Fn(&[Progress]) -> bool, wanted: Wanted) {
        let (agent, events, replica) = (&self.guard.0, &mut self.events, &mut self.replica);
        let ready = async move {
            while let Some(replica) = replica
                && !is_ready(&events.borrow())
            {
                match wanted {
                    Wanted::Events => replica.fetch(agent).await,
                    Wanted::End => replica.fetch_end(agent).await,
                }
            }
            drop(events.wait_for(|it| is_ready(it)).await);
        };
        tokio::select! {
            biased;
            () = ready => return,
            () = halted(agent, self.is_request), if agent.handle.is_some() => {}
        }
        let feed = Feed::default();
        feed.push(Progress::Interrupted(
            "its node is stopping, and the turn continues later".into(),
        ));
        // A cancellation could leave a running tool without an outcome.
        (self.events, self.read, self.replica, self.guard.1) = (feed.subscribe(), 0, None, None);
    }
}

/// Marks a turn as one that an HTTP request waits for. A shutdown interrupts it before it closes the connection.
pub fn of_request(mut turn: Turn) -> Turn {
    turn.is_request = true;
    turn
}

/// The events that a caller fetches from another node.
#[derive(Clone, Copy)]
enum Wanted {
    Events,
    End,
}

/// Returns when the end of this node would wait in vain for a caller of the agent.
async fn halted(agent: &AgentRef, is_request: bool) {
    let mut halt = agent.runtime.halt.subscribe();
    drop(halt.wait_for(|it| *it >= Halt::Turns).await);
    if agent.runtime.active.lock().get(agent.name()).is_some_and(|it| it.status.open_turns > 0) {
        return;
    }
    drop(halt.wait_for(|it| is_request && *it >= Halt::Requests).await);
}

impl fmt::Debug for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Turn").field(&self.guard.0.name).finish()
    }
}
