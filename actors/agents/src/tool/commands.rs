//! Commands in sandboxes as a tool.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;
use umbel_isolation::sandboxes::{
    Bandwidth, Create, Level, Network, SandboxError, SandboxRef, Sandboxes, Template,
};

use crate::model::description::describe;
use crate::tool::enforcer::Holder;
use crate::tool::sandboxing::{Found, Located, Need, owner};
use crate::{
    Action, BoxFuture, PRIVATE, Permit, Resources, Tool, ToolError, ToolOutput, ToolResult,
    ToolSource, UNTRUSTED,
};

/// The tool `run`, with [`Action::Run`]. Each agent gets a sandbox of its own, with the limits of its template.
///
/// In a cluster, a command runs on the node that has the sandbox, and the files outlast a planned leave of that node.
/// If they are lost, the model and [`Outcome::warnings`](crate::Outcome::warnings) say so.
pub struct Commands {
    pub(crate) sandboxes: Sandboxes,
    templates: Vec<(u8, String, Risk)>,
    tool: Arc<Tool>,
}

/// The dangers of a command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Risk {
    /// Three points. Set for a session with private data.
    pub sensitive_data: bool,
    /// Three points. Set for every command of a model.
    pub untrusted_code: bool,
    /// Two points. Set for a template with a network.
    pub network: bool,
    /// One point. Set for every sandbox.
    pub files: bool,
}

impl Risk {
    /// Returns the least tier: 1 below five points, and otherwise 2.
    ///
    /// Tier 1 shares the host's kernel, as a process or on `runc` or `crun`. Tier 2 is gVisor.
    pub fn tier(self) -> u8 {
        let points = [
            (self.sensitive_data, 3),
            (self.untrusted_code, 3),
            (self.network, 2),
            (self.files, 1),
        ];
        if points.iter().filter(|it| it.0).map(|it| it.1).sum::<u8>() < 5 { 1 } else { 2 }
    }
}

/// Runs a shell command in your sandbox, for at most a minute. Its files stay between commands.
#[derive(Deserialize, JsonSchema)]
struct Run {
    command: String,
}

impl Commands {
    /// Creates the tool. A command gets the first template whose isolation satisfies both policy and [`Risk`].
    ///
    /// # Errors
    /// Returns an error if one of the templates does not exist.
    pub fn new(sandboxes: &Sandboxes, templates: &[&str]) -> Result<Self, SandboxError> {
        let (mut tool, mut known) = (describe::<Run>("run"), Vec::new());
        (tool.action, tool.deadline) = (Action::Run, Duration::from_secs(120));
        tool.labels.insert(UNTRUSTED.into());
        for name in templates {
            let template = sandboxes.templates().get(name)?;
            let tier = tier_of(&template);
            let network = template.network != Network::None;
            (tool.tier_max, tool.sends) = (tool.tier_max.max(tier), tool.sends || network);
            known.push((
                tier,
                name.to_string(),
                Risk { untrusted_code: true, files: true, network, ..Risk::default() },
            ));
        }
        Ok(Self { sandboxes: sandboxes.by("agents"), templates: known, tool: Arc::new(tool) })
    }

    /// Returns the limits that a booking sets. A sandbox without a network needs none for that.
    fn booked(&self, at: usize, needs: Resources) -> Bandwidth {
        let limit =
            |mb_per_s: u32| (1..=1_000_000).contains(&mb_per_s).then_some(f64::from(mb_per_s));
        let mut booked = Bandwidth::default();
        booked.disk_mb_per_s = limit(needs.disk_mb_per_s);
        booked.network_mb_per_s =
            limit(needs.network_mb_per_s).filter(|_| self.templates[at].2.network);
        booked
    }

    /// Creates a sandbox with as much of a booking as the host can enforce.
    ///
    /// A booking mainly decides which turns run together, so a host that cannot enforce it still runs the command.
    async fn create(
        &self,
        owner: &str,
        at: usize,
        mut booked: Bandwidth,
    ) -> Result<SandboxRef, SandboxError> {
        let template = &self.templates[at].1;
        let own = self.sandboxes.templates().get(template)?;
        // A limited disk would end gVisor's hibernation with memory, so only the template can choose one.
        if tier_of(&own) == 2 && own.bandwidth.disk_mb_per_s.is_none() {
            booked.disk_mb_per_s = None;
        }
        loop {
            let create = Create::new(owner).template(template).bandwidth(booked);
            let why = match self.sandboxes.create(create).await {
                Ok(sandbox) => return Ok(sandbox),
                Err(why) => why,
            };
            match why {
                SandboxError::Unsupported(_) | SandboxError::Invalid(_)
                    if booked.disk_mb_per_s.is_some() =>
                {
                    booked.disk_mb_per_s = None
                }
                // A warm pool may hold all the room that is left.
                SandboxError::Full { .. }
                    if booked != Bandwidth::default()
                        && self.sandboxes.pools().contains_key(template) =>
                {
                    booked = Bandwidth::default()
                }
                _ => return Err(why),
            }
            tracing::warn!(target: "umbel::agent", template, %why, "cannot create a sandbox with the booked bandwidth");
        }
    }

    /// Returns whether a sandbox is as safe as a template. One from before a restart may have an older template.
    fn fits(&self, own: &Template, at: usize) -> bool {
        let (tier, name, risk) = &self.templates[at];
        let level = self.sandboxes.templates().get(name).unwrap_or_default().isolation;
        tier_of(own) >= *tier
            && own.isolation >= level
            && (risk.network || own.network == Network::None)
    }
}

fn tier_of(template: &Template) -> u8 {
    match template.isolation {
        Level::Process => 1,
        Level::Container if template.shares_kernel() => 1,
        Level::Container => 2,
        Level::Vm => 3,
    }
}

impl ToolSource for Commands {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![self.tool.clone()]
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async move {
            let (Run { command }, sensitive_data) =
                (permit.parse()?, permit.holder.labels.contains(PRIVATE));
            let at = self.templates.iter().position(|(tier, _, risk)| {
                *tier >= permit.tier().max(Risk { sensitive_data, ..*risk }.tier())
            });
            let at = at.ok_or_else(|| {
                ToolError::NotExecuted(
                    "no template is isolated enough for the risk; add a container on gVisor".into(),
                )
            })?;
            let booked = self.booked(at, permit.holder.needs);
            let Holder { agent, agent_id, sandboxing, has_run, .. } = &permit.holder;
            let kind = agent.split('/').next().unwrap_or_default();
            let (need, owner) =
                (Need { kind, agent_id, at, has_run: *has_run }, owner(agent_id, at));
            let create = async {
                let created = self.create(&owner, at, booked).await;
                created.map_err(|why| {
                    tracing::warn!(target: "umbel::agent", %agent, %why, "an agent gets no sandbox; if idle ones pile up, set `schedule`");
                    ToolError::NotExecuted(why.to_string())
                })
            };
            let fits = |it: &Found| self.fits(&it.template, at);
            let Located { found, warning } =
                sandboxing.locate(&self.sandboxes, &need, fits, create).await?;
            if !found.template.bandwidth.is_within(booked) {
                tracing::warn!(target: "umbel::agent", sandbox = found.id, "the booked bandwidth is not enforced: set `bandwidth` in the template, and terminate this sandbox");
            }
            let result =
                sandboxing.run(&self.sandboxes, &owner, &found, command, warning.as_deref()).await;
            let Some(warning) = warning else { return result.map(Into::into) };
            let text = match result {
                // The model may answer without another command.
                Err(ToolError::Unknown(why)) => {
                    Err(ToolError::Unknown(format!("{warning}; then: {why}")))
                }
                result => result,
            }?;
            let _ = sandboxing.reported(&need).await;
            Ok(ToolOutput { warnings: vec![warning], ..text.into() })
        })
    }

    fn forget<'a>(&'a self, agent_id: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            for at in 0..self.templates.len() {
                let (owner, mut ended) = (owner(agent_id, at), String::new());
                while let Some(sandbox) =
                    self.sandboxes.of_agent(&owner).filter(|it| it.id() != ended)
                {
                    sandbox.terminate().await.map_err(|why| why.to_string())?;
                    ended = sandbox.id().into();
                }
            }
            Ok(())
        })
    }
}
