//! The requests to the sandboxes of a node, from that node or from another one.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;
use umbel_isolation::sandboxes::{Command, Sandboxes, Template};

use super::{Sandboxing, parts_of};
use crate::AgentError;
use crate::model::output::{ToolError, as_json};

/// Time for a node to say whether it has a sandbox.
const FIND_WITHIN: Duration = Duration::from_secs(5);

/// Time for a node to end an agent's sandboxes. Their processes have 5 s after SIGTERM.
const TERMINATE_WITHIN: Duration = Duration::from_secs(30);

const COMMAND_WITHIN: Duration = Duration::from_secs(60);

/// A request in JSON. Nodes of other releases read it, so a variant never changes.
#[derive(Clone, Serialize, Deserialize)]
enum Request {
    /// Finds the newest sandbox of an owner, on a node that has the one with the id.
    Find {
        owner: String,
        id: Option<String>,
    },
    Run {
        owner: String,
        id: String,
        command: String,
    },
    /// Ends all sandboxes of an agent, and returns their ids.
    Terminate(String),
}

/// The reason why a request has no answer.
#[derive(Serialize, Deserialize)]
pub(super) enum Refusal {
    /// Nothing was done. A later attempt finds the files, or their loss.
    Moving,
    /// The request may have taken effect.
    Failed(String),
}

/// A sandbox that some node has.
#[derive(Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) id: String,
    /// The template with which it was created.
    pub(crate) template: Template,
    /// `None` on this node.
    #[serde(skip)]
    node: Option<String>,
}

/// The outcome of a command, with the loss that has preceded it.
#[derive(Serialize)]
struct Told<'a> {
    warning: &'a str,
    #[serde(flatten)]
    done: Value,
}

impl Found {
    pub(super) fn here(sandboxes: &Sandboxes, id: &str) -> Option<Self> {
        Some(Self { id: id.into(), template: sandboxes.template_of(id)?, node: None })
    }
}

impl From<Refusal> for ToolError {
    fn from(why: Refusal) -> Self {
        match why {
            Refusal::Moving => Self::unavailable("the sandbox is moving to another node"),
            Refusal::Failed(why) => Self::Unknown(why),
        }
    }
}

impl Sandboxing {
    /// Looks for a sandbox on this node, and then on all others. A node that does not answer counts as without it.
    pub(super) async fn find(
        &self,
        sandboxes: &Sandboxes,
        owner: &str,
        id: Option<&str>,
    ) -> Result<Option<Found>, ToolError> {
        if let Some(found) = self.find_here(sandboxes, owner, id)? {
            return Ok(Some(found));
        }
        let request = &Request::Find { owner: owner.into(), id: id.map(String::from) };
        let ask = async |node: String| {
            let found = self.ask::<Option<Found>>(&node, request, FIND_WITHIN).await;
            found.map(|it| it.map(|it| Found { node: Some(node), ..it }))
        };
        let mut answers = FuturesUnordered::from_iter(self.peers().into_iter().map(ask));
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(Some(found)) => return Ok(Some(found)),
                Err(why @ Refusal::Moving) => return Err(why.into()),
                Ok(None) | Err(Refusal::Failed(_)) => {}
            }
        }
        Ok(None)
    }

    /// Runs a command, and returns its outcome as JSON. That begins with the `warning`, if there is one.
    pub(crate) async fn run(
        &self,
        sandboxes: &Sandboxes,
        owner: &str,
        found: &Found,
        command: String,
        warning: Option<&str>,
    ) -> Result<String, ToolError> {
        let text = match &found.node {
            None => self.run_here(sandboxes, owner, &found.id, command).await?,
            Some(node) => {
                let request = Request::Run { owner: owner.into(), id: found.id.clone(), command };
                self.ask(node, &request, 2 * COMMAND_WITHIN).await?
            }
        };
        Ok(match (warning, serde_json::from_str::<Value>(&text)) {
            (None, _) => text,
            (Some(warning), Ok(done)) => as_json(&Told { warning, done })?.text,
            // A long outcome is cut, and so no JSON.
            (Some(warning), Err(_)) => format!("[{warning}]\n{text}"),
        })
    }

    /// Ends an agent's sandboxes on this node and on all others, and returns their ids.
    pub(super) async fn terminate_everywhere(
        &self,
        sandboxes: Option<&Sandboxes>,
        agent_id: &str,
    ) -> Result<Vec<String>, String> {
        let text = |why: Refusal| ToolError::from(why).to_string();
        let mut ids = self.terminate_here(sandboxes, agent_id).await.map_err(text)?;
        let request = Request::Terminate(agent_id.into());
        for node in self.peers() {
            let ended = self.ask::<Vec<String>>(&node, &request, TERMINATE_WITHIN).await;
            ids.extend(ended.map_err(text)?);
        }
        Ok(ids)
    }

    /// Carries out the request of another node.
    pub(crate) async fn serve(
        &self,
        sandboxes: Option<&Sandboxes>,
        request: Value,
    ) -> Result<Value, AgentError> {
        let request =
            serde_json::from_value(request).map_err(|why| AgentError::Denied(why.to_string()));
        Ok(match (request?, sandboxes) {
            (Request::Find { owner, id }, Some(sandboxes)) => {
                json!(self.find_here(sandboxes, &owner, id.as_deref()))
            }
            (Request::Run { owner, id, command }, Some(sandboxes)) => {
                json!(self.run_here(sandboxes, &owner, &id, command).await)
            }
            (Request::Terminate(agent_id), _) => {
                json!(self.terminate_here(sandboxes, &agent_id).await)
            }
            (Request::Find { .. }, None) => json!(Ok::<Option<Found>, Refusal>(None)),
            (Request::Run { .. }, None) => json!(Err::<String, _>(Refusal::Moving)),
        })
    }

    fn find_here(
        &self,
        sandboxes: &Sandboxes,
        owner: &str,
        id: Option<&str>,
    ) -> Result<Option<Found>, Refusal> {
        // The program may have made a newer one. Without the recorded one, a node of a cluster may have an older one.
        let may_have_it = self.cluster.is_none() || id.is_none_or(|id| sandboxes.get(id).is_some());
        let Some(sandbox) = sandboxes.of_agent(owner).filter(|_| may_have_it) else {
            return Ok(None);
        };
        self.begin_command(owner)?;
        Ok(Found::here(sandboxes, sandbox.id()))
    }

    async fn run_here(
        &self,
        sandboxes: &Sandboxes,
        owner: &str,
        id: &str,
        command: String,
    ) -> Result<String, Refusal> {
        let running = self.begin_command(owner)?;
        let sandbox = sandboxes.get(id).ok_or(Refusal::Moving)?;
        // The sandboxes log arguments, and that log cannot forget. So the command is in the input.
        let command =
            Command::new(["sh", "-c", "eval \"$(cat)\""]).stdin(command).timeout(COMMAND_WITHIN);
        let done = sandbox.run(command).await.map_err(|why| Refusal::Failed(why.to_string()))?;
        if running.was_killed() {
            return Err(Refusal::Failed("the command was killed, because its node leaves".into()));
        }
        Ok(as_json(&done).expect("an outcome is JSON").text)
    }

    async fn terminate_here(
        &self,
        sandboxes: Option<&Sandboxes>,
        agent_id: &str,
    ) -> Result<Vec<String>, Refusal> {
        let mut ids = Vec::new();
        let Some(sandboxes) = sandboxes else { return Ok(ids) };
        for view in sandboxes.list() {
            let owner = view.agent_id.unwrap_or_default();
            if parts_of(&owner).is_some_and(|it| it.0 == agent_id)
                && let Some(sandbox) = sandboxes.get(&view.id)
            {
                // A node that leaves could store the files after their removal.
                let _command = self.begin_command(&owner)?;
                sandbox.terminate().await.map_err(|why| Refusal::Failed(why.to_string()))?;
                ids.push(view.id);
            }
        }
        Ok(ids)
    }

    fn peers(&self) -> Vec<String> {
        self.cluster.as_ref().map(|it| it.nodes_with_sandboxes()).unwrap_or_default()
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        node: &str,
        request: &Request,
        within: Duration,
    ) -> Result<T, Refusal> {
        let cluster = self.cluster.as_ref().expect("only a cluster has other nodes");
        let failed =
            |why: &dyn std::fmt::Display| Refusal::Failed(format!("the node {node}: {why}"));
        match timeout(within, cluster.ask_node(node, json!(request)))
            .await
            .map_err(|why| failed(&why))?
        {
            Ok(answer) => serde_json::from_value(answer).map_err(|why| failed(&why))?,
            Err(AgentError::Stopped | AgentError::Busy { .. }) => Err(Refusal::Moving),
            Err(why) => Err(failed(&why)),
        }
    }
}
