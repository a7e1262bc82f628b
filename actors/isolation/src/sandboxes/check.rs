//! The check of a host: what it lacks for each level and template.

use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::MetadataExt;

use crate::sandboxes::manager::Shared;
use crate::sandboxes::template::tools;
use crate::sandboxes::{Create, Level, SandboxError, Sandboxes, Template};

/// The result of [`Sandboxes::check_host`]. It prints one line for each level and template.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostCheck {
    /// The layers of each level, or the way to get that level.
    pub levels: BTreeMap<Level, Result<Vec<String>, SandboxError>>,
    /// The lacks of each template, each with its remedy. The list of a template that works is empty.
    pub templates: BTreeMap<String, Vec<SandboxError>>,
}

impl HostCheck {
    /// Returns whether the host lacks nothing for any level or template.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.levels.values().all(Result::is_ok) && self.templates.values().all(Vec::is_empty)
    }
}

impl fmt::Display for HostCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let levels = self.levels.iter().map(|(level, layers)| match layers {
            Ok(layers) => format!("level {level}: ready ({})", layers.join(", ")),
            Err(why) => why.to_string(),
        });
        let templates = self.templates.iter().map(|(name, lacks)| {
            let lacks: Vec<_> = lacks.iter().map(ToString::to_string).collect();
            let text = if lacks.is_empty() { "ready".into() } else { lacks.join("; ") };
            format!("template {name}: {text}")
        });
        f.write_str(&levels.chain(templates).collect::<Vec<_>>().join("\n"))
    }
}

impl Sandboxes {
    /// Finds what the host lacks for each level and template, and how to get it.
    ///
    /// It starts one sandbox of each template in turn, for the agent `host-check`, and runs its
    /// tools there. With `chromium`, it also opens an empty page, which takes some seconds.
    pub async fn check_host(&self) -> HostCheck {
        let levels = [Level::Process, Level::Container, Level::Vm];
        let levels = levels.map(|level| (level, self.host_support().level(level))).into();
        let mut templates = BTreeMap::new();
        for (name, template) in self.templates().all() {
            let mut lacks = Vec::from_iter(self.host_support().layers_of(&template).err());
            // Without its level, the template's tools can still be tried.
            let level = if lacks.is_empty() { template.isolation } else { Level::Process };
            lacks.extend(
                self.try_template(&name, &template, level).await.unwrap_or_else(|why| vec![why]),
            );
            templates.insert(name, lacks);
        }
        HostCheck { levels, templates }
    }

    /// Returns the lacks of a template whose sandbox starts and whose tools run.
    async fn try_template(
        &self,
        name: &str,
        template: &Template,
        level: Level,
    ) -> Result<Vec<SandboxError>, SandboxError> {
        self.shared.check_directory()?;
        let sandbox = self.create(Create::new("host-check").template(name).level(level)).await?;
        let trials = async {
            tools::check(&template.tools, |command| sandbox.run(command)).await?;
            let mut lacks =
                tools::warnings(&template.tools, |command| sandbox.run(command)).await?;
            lacks.extend(tools::check_browser(&template.tools, &sandbox).await.err());
            Ok(lacks)
        };
        let lacks = trials.await;
        let terminated = sandbox.terminate().await;
        lacks.and_then(|lacks| terminated.map(|()| lacks))
    }
}

impl Shared {
    /// Fails if sandboxes cannot reach their files. Without namespaces, those of root use the host's paths as other users.
    pub(crate) fn check_directory(&self) -> Result<(), SandboxError> {
        // In a user namespace, sandboxes run as this user.
        const NOBODY: u32 = 65_534;
        if self.host.layers().namespaces || !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let is_nobody = !crate::sandboxes::level::has_all_users();
        let search_bit = |found: &std::fs::Metadata| match (found.uid(), found.gid()) {
            (NOBODY, _) if is_nobody => 0o100,
            (_, NOBODY) if is_nobody => 0o010,
            _ => 0o001,
        };
        for path in self.host.directory().ancestors() {
            if path.metadata().is_ok_and(|found| found.mode() & search_bit(&found) == 0) {
                return Err(SandboxError::Failed(format!(
                    "sandboxes cannot enter {0}, so they can neither run commands nor resume: run chmod o+x {0}, or set UMBEL_SANDBOX_DIR",
                    path.display()
                )));
            }
        }
        Ok(())
    }
}
