//! The tools of an endpoint.

use std::any::Any;

use futures_util::FutureExt;
use rmcp::model::{Tool, ToolAnnotations};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::watch;
use umbel_agents::__private::{describe, digest, guest_prefix, of_request, parse};
use umbel_agents::{
    AgentError, Agents, BoxFuture, End, Event, Outcome, Prompt, ToolError, ToolOutput, UNTRUSTED,
};
use umbel_services::{Method, ServiceHandle};

/// A tool, and the function that executes it.
pub(super) struct Offer {
    pub(super) tool: Tool,
    pub(super) call: Box<dyn Fn(Value, Progress) -> BoxFuture<'static, Answer> + Send + Sync>,
}

/// The latest step of a call, in words. A slow client skips steps, and never holds up the call.
pub(super) type Progress = watch::Sender<String>;

pub(super) type Answer = Result<Returned, ToolError>;

/// The answer of a tool.
pub(super) struct Returned {
    pub(super) json: Value,
    /// The same answer, if it is an output with images or files.
    pub(super) output: Option<ToolOutput>,
    /// The warnings of an agent's turn, such as of a tool that was unavailable.
    pub(super) warnings: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
struct Ask {
    /// The question or the task.
    message: String,
    /// A name of your choice. Messages with the same name continue one conversation.
    #[serde(default)]
    conversation: Option<String>,
}

impl Offer {
    pub(super) fn method<M: Method + JsonSchema>(service: ServiceHandle) -> Result<Self, String> {
        let mut tool = tool::<M>(M::NAME, None)?;
        tool.annotations = Some(ToolAnnotations::new().idempotent(M::IDEMPOTENT));
        let call = move |arguments, _| call::<M>(service.clone(), arguments).boxed();
        Ok(Self { tool, call: Box::new(call) })
    }

    pub(super) fn agent(agents: &Agents, kind: &str, description: &str) -> Result<Self, String> {
        agents.get(kind, "mcp").map_err(|why| why.to_string())?;
        let tool = tool::<Ask>(&format!("ask_{kind}"), Some(description))?;
        let (agents, kind) = (agents.clone(), kind.to_owned());
        let call = move |arguments, progress| {
            ask(agents.clone(), kind.clone(), arguments, progress).boxed()
        };
        Ok(Self { tool, call: Box::new(call) })
    }
}

fn tool<T: JsonSchema>(name: &str, description: Option<&str>) -> Result<Tool, String> {
    let described = describe::<T>(name);
    let description = description.map_or(described.description, String::from);
    match described.schema {
        Value::Object(schema) if schema.get("type").is_some_and(|it| it == "object") => {
            Ok(Tool::new(described.name, description, schema))
        }
        _ => Err(format!("the request of {name:?} must be a struct with named fields, or none")),
    }
}

fn invalid(why: String) -> ToolError {
    ToolError::NotExecuted(format!("invalid arguments: {why}"))
}

async fn call<M: Method>(service: ServiceHandle, arguments: Value) -> Answer {
    let answer = service.call(parse::<M>(&arguments).map_err(invalid)?).await?;
    let json = serde_json::to_value(&answer).map_err(|why| {
        ToolError::Failed(format!("the tool ran, but its answer is not JSON: {why}"))
    })?;
    let output = (&answer as &dyn Any).downcast_ref::<ToolOutput>();
    let output = output.filter(|it| !it.attachments().is_empty()).cloned();
    Ok(Returned { json, output, warnings: Vec::new() })
}

/// Runs a turn. Its prompt has no id, so a drop cancels it.
async fn ask(agents: Agents, kind: String, arguments: Value, progress: Progress) -> Answer {
    let Ask { message, conversation } = parse(&arguments).map_err(invalid)?;
    let key = match conversation.filter(|it| !it.is_empty()) {
        Some(name) => format!("mcp:{name}"),
        None => guest_prefix(&kind) + &digest::random::<12>(),
    };
    let prompt = Prompt::new(message).label(UNTRUSTED);
    let mut turn = of_request(agents.get(&kind, &key)?.begin(prompt).await?);
    while let Some(event) = turn.next().await {
        let step = match event {
            Event::ToolStarted(tool) => format!("calling {tool}"),
            Event::ApprovalRequested(it) => format!("waiting for an approval of {}", it.tool),
            Event::Ended(outcome) => return answer(outcome),
            Event::Interrupted(why) => return Err(AgentError::Interrupted(why).into()),
            _ => continue,
        };
        progress.send_replace(step);
    }
    Err(ToolError::Unknown("the agent has stopped".into()))
}

fn answer(Outcome { text, end, warnings, .. }: Outcome) -> Answer {
    let why = format!("the turn ended as {end:?}, and its tools may have run");
    match end {
        End::Answered => Ok(Returned { json: text.into(), output: None, warnings }),
        _ if text.is_empty() => Err(ToolError::Failed(why)),
        _ => Err(ToolError::Failed(format!("{why}; its last text was: {text}"))),
    }
}
