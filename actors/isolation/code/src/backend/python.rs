//! The search for the host's Python.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde::Deserialize;
use tokio::process::Command;
use tokio::time::timeout;

use crate::RunError;

const QUESTION: &str = "import json, sys; \
    print(json.dumps([sys.executable, [sys.base_prefix, sys.prefix], sys.version.split()[0]]))";

/// An interpreter, as it describes itself. The program that was asked may be only a wrapper script.
#[derive(Deserialize)]
pub(super) struct Python {
    pub(super) executable: PathBuf,
    /// The files and directories that it needs.
    pub(super) prefixes: Vec<PathBuf>,
    pub(super) version: String,
}

impl Python {
    pub(super) async fn find(chosen: Option<&Path>) -> Result<Self, RunError> {
        let candidates = chosen
            .map_or(vec![Path::new("/usr/bin/python3"), Path::new("python3")], |path| vec![path]);
        for program in candidates {
            if let Some(python) = Self::ask(program).await {
                return Ok(python);
            }
        }
        Err(RunError::NoPython(match chosen {
            Some(path) => format!("{} is not a working Python 3", path.display()),
            None => "python3 is not installed".into(),
        }))
    }

    async fn ask(program: &Path) -> Option<Self> {
        let mut command = Command::new(program);
        command.args(["-I", "-c", QUESTION]).stdin(Stdio::null()).kill_on_drop(true);
        let output = timeout(Duration::from_secs(30), command.output()).await.ok()?.ok()?;
        let python: Self = serde_json::from_slice(&output.stdout).ok()?;
        // A prefix can be a project's directory or a home directory, so only these parts are shared.
        let parts = python
            .prefixes
            .iter()
            .flat_map(|prefix| ["bin", "lib", "lib64", "pyvenv.cfg"].map(|part| prefix.join(part)));
        let parts = parts.chain([python.executable.clone()]).filter(|path| path.exists());
        Some(Self { prefixes: parts.collect(), ..python })
    }
}
