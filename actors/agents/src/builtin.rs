//! The tools by which an agent delegates, sends messages and writes notes.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::bus::FROM;
use crate::memory::space_of;
use crate::method::describe;
use crate::shell::Request;
use crate::{
    Action, AgentError, BoxFuture, Note, OWN_SPACE, Permit, Prompt, Tool, ToolError, ToolResult,
    ToolSource,
};

/// Maximum number of agents through which a request passes, by delegation or by messages.
pub(crate) const HOPS_MAX: u8 = 3;

/// Gives a task to another agent, and returns its answer.
#[derive(Deserialize, JsonSchema)]
struct Delegate {
    task: String,
}

/// Leaves a message for the agent with a key. Returns no answer.
#[derive(Deserialize, JsonSchema)]
struct SendTo {
    key: String,
    text: String,
}

/// Publishes a message to all subscribers of the topic. Returns no answer.
#[derive(Deserialize, JsonSchema)]
struct Publish {
    text: String,
}

/// Stores a note for later conversations.
#[derive(Deserialize, JsonSchema)]
struct Remember {
    text: String,
}

/// Reads on in a shortened result, from a byte offset.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct More {
    pub(crate) id: String,
    pub(crate) from: usize,
}

/// Keeps a working note in view until this task ends. The same name replaces it, and an empty text removes it.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct WorkingNote {
    pub(crate) name: String,
    pub(crate) text: String,
}

pub(crate) const NOTE: &str = "note";
pub(crate) const MORE: &str = "more";

/// One built-in tool. Each is idempotent by the id of its call.
pub(crate) struct Builtin(Arc<Tool>);

impl Builtin {
    pub(crate) fn new(action: Action, resource: &str) -> Self {
        let mut tool = match action {
            Action::Delegate => describe::<Delegate>(&format!("ask_{resource}")),
            Action::Send => describe::<SendTo>(&format!("send_to_{resource}")),
            Action::Publish => describe::<Publish>(&format!("publish_{resource}")),
            _ => describe::<Remember>(&format!("remember_{resource}")),
        };
        (tool.action, tool.resource, tool.is_idempotent) = (action, resource.into(), true);
        // Other conversations can read messages and shared notes.
        tool.sends = matches!(action, Action::Send | Action::Publish)
            || (action == Action::Remember && resource != OWN_SPACE);
        Self(Arc::new(tool))
    }
}

impl ToolSource for Builtin {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![self.0.clone()]
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        match self.0.action {
            Action::Delegate => Box::pin(delegate(permit)),
            Action::Send => Box::pin(send(permit)),
            Action::Publish => Box::pin(publish(permit)),
            _ => Box::pin(remember(permit)),
        }
    }
}

fn passed_on(permit: &Permit, text: String) -> Result<Prompt, ToolError> {
    let caller = &permit.caller;
    if caller.hops >= HOPS_MAX {
        return Err(ToolError::NotExecuted(format!(
            "the request has already passed {HOPS_MAX} agents"
        )));
    }
    let prompt = Prompt::new(text).id(permit.id().to_string());
    Ok(Prompt {
        labels: caller.labels.clone(),
        tags: caller.tags.clone(),
        hops: caller.hops + 1,
        by: caller.by.clone(),
        ..prompt
    })
}

async fn delegate(mut permit: Permit) -> ToolResult {
    let mut task = permit.parse::<Delegate>()?.task;
    if task.contains(FROM) {
        // A task must not pose as the message of another agent.
        task = serde_json::Value::from(task).to_string();
    }
    let mut prompt = passed_on(&permit, task)?.budget(permit.caller.remaining);
    let errand = permit.caller.errand.take().expect("an agent within the hops has delegates");
    prompt.tether = Some(errand.tether.clone());
    errand.follow(Request::Begin(Box::new(prompt))).await
}

async fn send(permit: Permit) -> ToolResult {
    let (SendTo { key, text }, sender) = (permit.parse()?, &permit.caller.agent);
    let kind = &permit.tool().resource;
    let (prompt, receiver) = (passed_on(&permit, text)?, sender.agents.get(kind, &key)?);
    if receiver.is_single_turn() {
        // It forgets the id of the message with its session, and would work a repeated one again.
        return Err(ToolError::NotExecuted(
            "the agent serves one chat, and takes no messages".into(),
        ));
    }
    sender.pace(kind)?;
    sender.deliver(&receiver, prompt).await?;
    Ok("delivered".into())
}

async fn publish(permit: Permit) -> ToolResult {
    let (sender, topic) = (&permit.caller.agent, &permit.tool().resource);
    let prompt = passed_on(&permit, permit.parse::<Publish>()?.text)?;
    sender.pace(topic)?;
    match &sender.broadcast(topic, prompt).await?[..] {
        [] => Ok("published".into()),
        all @ [why, ..] => Err(ToolError::Failed(format!(
            "published, but {} of the subscribers did not take it: {why}",
            all.len()
        ))),
    }
}

async fn remember(permit: Permit) -> ToolResult {
    let agent = &permit.caller.agent;
    let note = Note {
        space: space_of(agent.name(), &permit.tool().resource),
        id: permit.id().to_string(),
        text: permit.parse::<Remember>()?.text,
        source: format!("a note of {}", agent.kind.agent.name),
        author: agent.name().into(),
        labels: permit.caller.labels.clone(),
        tags: permit.caller.tags.clone(),
    };
    let memory = agent.agents.0.memory.as_ref().expect("the builder has checked the memory");
    memory.remember(note).await.map_err(|why| ToolError::Unknown(why.to_string()))?;
    Ok("stored".into())
}

impl From<AgentError> for ToolError {
    fn from(why: AgentError) -> Self {
        match why {
            AgentError::Interrupted(why) => Self::Unknown(why),
            other => Self::NotExecuted(other.to_string()),
        }
    }
}
