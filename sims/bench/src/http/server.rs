//! The processes of a contender.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};

use super::{PLAIN, RESTATE, UMBEL, restate};
use crate::process::{CHILD, resident_bytes};

/// The file in the site's folder that gets the output of all servers.
const LOG: &str = "servers.log";

/// A process that serves requests, and is killed when this is dropped.
pub(super) struct Server(Child);

impl Server {
    /// Returns the commands for the processes of a contender. They inherit no settings.
    pub(super) fn commands(contender: &str, url: &str) -> Result<Vec<Command>> {
        let folder = std::env::current_dir()?;
        let mut own = Command::new(std::env::current_exe()?);
        own.args([CHILD, "http"]).env_clear().env("TMPDIR", &folder);
        let mut commands = Vec::new();
        match contender {
            UMBEL => {
                own.arg("app").env("DATABASE_URL", url);
                own.env("UMBEL_STATE_DIR", folder.join("state"));
                own.env("UMBEL_RUN_DIR", folder.join("run"));
            }
            PLAIN => {
                own.args(["plain", url]);
            }
            RESTATE => {
                own.arg("restate-service");
                commands.push(restate::server()?);
            }
            _ => bail!("there is no contender {contender}"),
        }
        commands.push(own);
        Ok(commands)
    }

    pub(super) fn start(mut command: Command) -> Result<Self> {
        let log = File::options().create(true).append(true).open(LOG)?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        Ok(Self(
            child.with_context(|| format!("cannot start {}", command.get_program().display()))?,
        ))
    }

    pub(super) fn ensure_running(&mut self) -> Result<()> {
        match self.0.try_wait()? {
            Some(status) => bail!("a server has ended with {status}"),
            None => Ok(()),
        }
    }

    pub(super) fn resident_bytes(&self) -> Result<f64> {
        resident_bytes(&self.0)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the last lines that the servers have logged.
pub(super) fn last_lines() -> String {
    let log = std::fs::read_to_string(LOG).unwrap_or_default();
    let lines: Vec<_> = log.lines().collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}
