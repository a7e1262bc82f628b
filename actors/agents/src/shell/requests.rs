//! The requests of callers.

use serde_json::json;
use tracing::Span;

use super::work::{INTERRUPTED, Work};
use crate::definition::bus::receipt;
use crate::runtime::feed::{Feed, Progress};
use crate::runtime::mail::{Request, Response};
use crate::session::Change;
use crate::text::clip;
use crate::tool::enforcer::{Case, canonical};
use crate::trail::Entry;
use crate::{AgentError, BoxFuture, PolicyRequest, Prompt, ToolError, Transcript, Verdict};

/// Maximum number of prompts that wait for a turn, and of texts that wait to steer one.
const WAITING_MAX: usize = 16;

impl Work {
    pub(super) async fn serve(&mut self, request: Request) -> Result<Response, AgentError> {
        match request {
            Request::Begin(prompt) => return self.begin(*prompt).await.map(Response::Feed),
            Request::Join(id) => return self.feed_of(&id).map(Response::Feed),
            Request::Revoke(id) => {
                self.cancel(Some(id.clone()));
                return self.feed_of(&id).map(Response::Feed);
            }
            Request::Status => {
                let delegate = self.session.open_calls().find_map(|(at, _)| self.delegate(at));
                let kind = delegate.map(|it| it.kind.agent.name.clone());
                return Ok(Response::Status(self.status(), kind));
            }
            Request::Messages => return Ok(Response::Messages(self.window().messages())),
            Request::Transcript => return Ok(Response::Transcript(Transcript::of(&self.session))),
            Request::Steer(text) => {
                match self.session.turn.as_ref().ok_or(AgentError::NoTurn)?.steering.len() {
                    waiting @ WAITING_MAX.. => return Err(AgentError::Busy { waiting }),
                    _ => self.change(Change::Steered(text)),
                }
            }
            Request::Cancel => self.cancel(None),
            Request::Suspend(is) => self.change(Change::Suspended(is)),
            Request::Decide(id, verdict, reason) => self.decide(&id, verdict, &reason)?,
            Request::Expire => {}
            Request::Forget | Request::Discard => unreachable!("the shell removes sessions itself"),
        }
        Ok(Response::Done)
    }

    async fn begin(&mut self, prompt: Prompt) -> Result<Feed, AgentError> {
        let id = prompt.id.clone();
        if let Some(known) = self.session.prompts().find(|it| it.id == id) {
            known.tether = prompt.tether.clone();
        }
        if let Ok(feed) = self.feed_of(&id) {
            return Ok(feed);
        } else if self.session.has_retired(&id) {
            return Err(AgentError::Forgotten);
        } else if let waiting @ WAITING_MAX.. = self.session.inbox.len() {
            if self.is_deferred {
                // The router repeats the request until the agent has moved.
                return Err(AgentError::Stopped);
            }
            return Err(AgentError::Busy { waiting });
        }
        // A reload may have removed the kind. Its agents only finish their turns.
        self.agent.runtime.setup().kind(&self.agent.kind.agent.name)?;
        if let Some(sender) = &prompt.sender {
            let arguments = &json!({ "from": sender });
            let labels = &(&self.session.labels | &prompt.labels);
            for (action, resource) in receipt(sender, prompt.topic.as_deref()) {
                let request =
                    PolicyRequest { arguments, labels, ..self.policy_request(action, resource) };
                self.admit(request, &id).await.map_err(AgentError::Denied)?;
            }
        }
        if self.agent.is_delegate() {
            // A delegate has one task at a time, so its parent has given up all earlier ones.
            self.cancel_all();
        }
        let asker = Span::current();
        if !asker.is_disabled() {
            self.askers.insert(id.clone(), asker);
        }
        self.change(Change::Received(Box::new(prompt)));
        self.feed_of(&id)
    }

    fn feed_of(&mut self, id: &str) -> Result<Feed, AgentError> {
        if self.session.prompts().any(|it| it.id == id) {
            return Ok(self.feeds.entry(id.into()).or_default().clone());
        }
        if let Some((_, feed)) = self.ended_feeds.iter().find(|it| it.0 == id) {
            return Ok(feed.clone());
        }
        let (ended, feed) = (self.session.outcomes.iter().find(|it| it.0 == id), Feed::default());
        feed.push(Progress::Ended(ended.ok_or(AgentError::Forgotten)?.1.clone()));
        Ok(feed)
    }

    /// Passes an action that is no tool call through the enforcer.
    pub(super) fn admit<'a>(
        &'a self,
        request: PolicyRequest<'a>,
        id: &str,
    ) -> BoxFuture<'a, Result<(), String>> {
        let id = Some(self.session.digest(&format!("{} {id}", request.action.name())));
        let case = Case { request, session: &self.session, tool: None, grant: None, id };
        let enforcer = &self.agent.runtime.enforcer;
        Box::pin(async move { enforcer.rule(&case).await.consent() })
    }

    fn decide(&mut self, id: &str, verdict: Verdict, reason: &str) -> Result<(), AgentError> {
        let (session, now_ms) = (&self.session, self.now_ms());
        let open = session.questions().find(|(_, it)| it.id == id && it.expires_ms > now_ms);
        let (at, question) = open.ok_or(AgentError::NoSuchApproval)?;
        let is_granted = matches!(verdict, Verdict::Grant(_));
        let (Verdict::Grant(by) | Verdict::Refuse(by)) = verdict;
        if by.name.trim().is_empty() {
            return Err(AgentError::Denied("the approver needs a name".into()));
        }
        if let Some(role) = question.roles.difference(&by.roles).next() {
            return Err(AgentError::Denied(format!(
                "the approver needs the role {role:?}; add it by `Approver::role`, or as `roles` in JSON"
            )));
        }
        let is_own =
            session.turn.as_ref().is_some_and(|it| it.prompt.by.as_ref() == Some(&by.name));
        let action = if question.is_about_outcome { "confirmation" } else { "approval" };
        let reason = Some(reason).filter(|it| !it.is_empty());
        let entry = Entry {
            // A person's words can name the customer, and the trail cannot forget.
            reason: reason.map(|it| format!("digest {}", session.digest(it))).unwrap_or_default(),
            by: clip(&by.name, 256),
            policy: question.policy.clone(),
            digest: session.digest(&canonical(&question.arguments)),
            labels: is_own.then(|| "own-request".into()).into_iter().collect(),
            ..session.entry(action, &question.tool, if is_granted { "granted" } else { "refused" })
        };
        // A queued record would be written later, although its decision has failed.
        let trail = self.agent.runtime.trail();
        let recorded = trail.status().write_error.map_or_else(|| trail.append(entry), Err);
        recorded.map_err(|why| AgentError::Denied(why.to_string()))?;
        let because =
            reason.map(|it| format!(", with the reason {}", json!(it))).unwrap_or_default();
        match (question.is_about_outcome, is_granted) {
            (false, true) => self.change(Change::Granted(at)),
            (false, false) => {
                let why = format!("a person has refused the call{because}");
                self.refuse(at, why.clone());
                // The refusal of a repetition gives no result, so only the recovery can carry the reason.
                if reason.is_some() && self.session.calls()[at].started.is_some() {
                    self.recover(at, format!("{INTERRUPTED}, and then: {why}"));
                }
            }
            (true, true) => {
                self.finish(at, Ok("a person has confirmed that the call took effect".into()))
            }
            (true, false) => {
                let why = format!("a person has found no effect{because}");
                self.finish(at, Err(ToolError::NotExecuted(why)))
            }
        }
        Ok(())
    }
}
