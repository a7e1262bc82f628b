//! The requests of callers.

use umbel_trail::Entry;

use super::work::Work;
use crate::gate::{Case, Ruling, canonical};
use crate::handle::Feed;
use crate::session::Change;
use crate::window::clip;
use crate::{Action, AgentError, End, Event, Message, Prompt, Status, ToolError, Verdict};

/// Maximum number of prompts that wait for a turn, and of texts that wait to steer one.
const WAITING_MAX: usize = 16;

#[derive(Clone)]
pub(crate) enum Request {
    Begin(Prompt),
    Steer(String),
    Cancel(Option<String>),
    Suspend(bool),
    Decide(String, Verdict),
    Status,
    Messages,
    Forget,
}

pub(crate) enum Response {
    Done,
    Feed(Feed),
    Status(Status),
    Messages(Vec<Message>),
}

impl Work {
    pub(super) fn serve(&mut self, request: Request) -> Result<Response, AgentError> {
        match request {
            Request::Begin(prompt) => return self.begin(prompt).map(Response::Feed),
            Request::Status => return Ok(Response::Status(self.status())),
            Request::Messages => return Ok(Response::Messages(self.window().messages())),
            Request::Steer(text) => {
                match self.session.turn.as_ref().ok_or(AgentError::NoTurn)?.steering.len() {
                    waiting @ WAITING_MAX.. => return Err(AgentError::Busy { waiting }),
                    _ => self.change(Change::Steered(text)),
                }
            }
            Request::Cancel(id) => self.cancel(id),
            Request::Suspend(is) => self.change(Change::Suspended(is)),
            Request::Decide(id, verdict) => self.decide(&id, verdict)?,
            Request::Forget => unreachable!("the shell removes sessions itself"),
        }
        Ok(Response::Done)
    }

    fn begin(&mut self, prompt: Prompt) -> Result<Feed, AgentError> {
        let (session, id) = (&self.session, prompt.id.clone());
        if let Some((_, outcome)) = session.outcomes.iter().find(|it| it.0 == id) {
            let feed = Feed::default();
            feed.push(Event::Ended(outcome.clone()));
            return Ok(feed);
        }
        if !session.turn.iter().map(|it| &it.prompt).chain(&session.inbox).any(|it| it.id == id) {
            if let waiting @ WAITING_MAX.. = session.inbox.len() {
                return Err(AgentError::Busy { waiting });
            }
            if let Some(sender) = &prompt.sender {
                self.admit(Action::Receive, sender).map_err(AgentError::Denied)?;
            }
            if self.agent.key().contains('~') {
                // A delegate has one task at a time. An earlier one was given up before a crash.
                self.cancel(None);
            }
            self.change(Change::Received(Box::new(prompt)));
        }
        Ok(self.feeds.entry(id).or_default().clone())
    }

    /// Passes an action that is no tool call through the gate.
    pub(super) fn admit(&self, action: Action, resource: &str) -> Result<(), String> {
        let case = Case {
            request: self.policy_request(action, resource),
            session: &self.session,
            tool: None,
            grant: None,
        };
        match self.agent.agents.0.gate.rule(&case) {
            Ruling::Allowed(_) => Ok(()),
            Ruling::Held(question) => Err(question.reason),
            Ruling::Denied(reason) => Err(reason),
        }
    }

    /// Cancels the turn with an id, or else the current one.
    pub(super) fn cancel(&mut self, id: Option<String>) {
        if self
            .session
            .turn
            .as_ref()
            .is_some_and(|it| id.as_ref().is_none_or(|id| *id == it.prompt.id))
        {
            self.end(End::Cancelled);
        } else if let Some(id) = id.filter(|id| self.session.inbox.iter().any(|it| it.id == *id)) {
            self.conclude(Change::Withdrawn(id));
        }
    }

    fn decide(&mut self, id: &str, verdict: Verdict) -> Result<(), AgentError> {
        let (session, now_ms) = (&self.session, self.now_ms());
        let open = session.questions().find(|(_, it)| it.id == id && it.expires_ms > now_ms);
        let (at, question) = open.ok_or(AgentError::NoSuchApproval)?;
        let is_granted = matches!(verdict, Verdict::Grant(_));
        let (Verdict::Grant(by) | Verdict::Refuse(by)) = verdict;
        if by.name.trim().is_empty() {
            return Err(AgentError::Denied("the approver needs a name".into()));
        }
        if let Some(role) = question.roles.difference(&by.roles).next() {
            return Err(AgentError::Denied(format!("the approver needs the role {role:?}")));
        }
        let is_own =
            session.turn.as_ref().is_some_and(|it| it.prompt.by.as_ref() == Some(&by.name));
        let action = if question.is_about_outcome { "confirmation" } else { "approval" };
        let entry = Entry {
            by: clip(&by.name, 256),
            policy: question.policy.clone(),
            digest: session.digest(&canonical(&question.arguments)),
            labels: is_own.then(|| "own-request".into()).into_iter().collect(),
            ..session.entry(action, &question.tool, if is_granted { "granted" } else { "refused" })
        };
        self.agent
            .agents
            .trail()
            .append(entry)
            .map_err(|why| AgentError::Denied(why.to_string()))?;
        match (question.is_about_outcome, is_granted) {
            (false, true) => self.change(Change::Granted(at)),
            (false, false) => self.refuse(at, "a person has refused the call".into()),
            (true, true) => {
                self.finish(at, Ok("a person has confirmed that the call took effect".into()))
            }
            (true, false) => {
                self.finish(at, Err(ToolError::NotExecuted("a person has found no effect".into())))
            }
        }
        Ok(())
    }
}
