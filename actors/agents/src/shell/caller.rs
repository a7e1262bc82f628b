//! The execution of the tools by which an agent delegates, sends messages and writes notes.

use std::collections::BTreeSet;

use crate::definition::bus::FROM;
use crate::runtime::mail::Request;
use crate::shell::delegate::Errand;
use crate::store::space_of;
use crate::tool::builtin::{Delegate, HOPS_MAX, Publish, Remember, SendTo};
use crate::{
    Action, AgentError, AgentRef, BoxFuture, Budget, Note, Permit, Prompt, StoreError, ToolError,
    ToolResult,
};

/// The turn that calls a built-in tool.
pub(super) struct Caller {
    pub(super) agent: AgentRef,
    pub(super) by: Option<String>,
    pub(super) tags: BTreeSet<String>,
    pub(super) remaining: Budget,
    pub(super) hops: u8,
    pub(super) errand: Option<Errand>,
}

impl Caller {
    /// Executes the built-in tool that the permit describes.
    pub(super) fn call(self, permit: Permit) -> BoxFuture<'static, ToolResult> {
        match permit.tool().action {
            Action::Delegate => Box::pin(self.delegate(permit)),
            Action::Send => Box::pin(self.send(permit)),
            Action::Publish => Box::pin(self.publish(permit)),
            _ => Box::pin(self.remember(permit)),
        }
    }

    fn passed_on(&self, permit: &Permit, text: String) -> Result<Prompt, ToolError> {
        if self.hops >= HOPS_MAX {
            return Err(ToolError::NotExecuted(format!(
                "the request has already passed {HOPS_MAX} agents"
            )));
        }
        let prompt = Prompt::new(text).id(permit.id().to_string());
        Ok(Prompt {
            labels: permit.holder.labels.clone(),
            tags: self.tags.clone(),
            hops: self.hops + 1,
            by: self.by.clone(),
            ..prompt
        })
    }

    async fn delegate(self, permit: Permit) -> ToolResult {
        let mut task = permit.parse::<Delegate>()?.task;
        if task.contains(FROM) {
            // A task must not pose as the message of another agent.
            task = serde_json::Value::from(task).to_string();
        }
        let mut prompt = self.passed_on(&permit, task)?.budget(self.remaining);
        let errand = self.errand.expect("an agent within the hops has delegates");
        prompt.tether = Some(errand.tether.clone());
        errand.follow(Request::Begin(Box::new(prompt))).await
    }

    async fn send(self, permit: Permit) -> ToolResult {
        let (SendTo { key, text }, sender) = (permit.parse()?, &self.agent);
        let kind = &permit.tool().resource;
        let (prompt, receiver) =
            (self.passed_on(&permit, text)?, AgentRef::keyed(&sender.runtime, kind, &key)?);
        if receiver.is_single_turn() {
            // It forgets the id of the message with its session, and would work a repeated one again.
            return Err(ToolError::NotExecuted(
                "the agent serves one chat, and takes no messages".into(),
            ));
        }
        if !permit.holder.is_retry {
            sender.pace(kind)?;
        }
        sender.deliver(&receiver, prompt).await.map_err(|why| match why {
            AgentError::Interrupted(why) => ToolError::Lost(why),
            other => other.into(),
        })?;
        Ok("delivered".into())
    }

    async fn publish(self, permit: Permit) -> ToolResult {
        let (sender, topic) = (&self.agent, &permit.tool().resource);
        let prompt = self.passed_on(&permit, permit.parse::<Publish>()?.text)?;
        sender.pace(topic)?;
        match &sender.broadcast(topic, prompt).await?[..] {
            [] => Ok("published".into()),
            all @ [why, ..] => Err(ToolError::Failed(format!(
                "published, but {} of the subscribers did not take it: {why}",
                all.len()
            ))),
        }
    }

    async fn remember(self, permit: Permit) -> ToolResult {
        let agent = &self.agent;
        let note = Note {
            space: space_of(agent.name(), &permit.tool().resource),
            id: permit.id().to_string(),
            text: permit.parse::<Remember>()?.text,
            source: format!("a note of {}", agent.kind.agent.name),
            author: agent.name().into(),
            labels: permit.holder.labels.clone(),
            tags: self.tags.clone(),
        };
        let memory = agent.setup.memory.as_ref().expect("the builder has checked the memory");
        memory.remember(note).await.map_err(|why| match why {
            StoreError::Failed(why) => ToolError::Lost(why),
            other => ToolError::Unknown(other.to_string()),
        })?;
        Ok("stored".into())
    }
}
