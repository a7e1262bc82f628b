//! An unpacked OCI image, which the runtime specification calls a bundle.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::sandboxes::SandboxError;
use crate::sandboxes::command::check_env;

const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// The parts of an image that a sandbox uses. Its user, command and working directory are ignored.
pub(super) struct Bundle {
    pub(super) root: PathBuf,
    pub(super) env: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Config {
    process: Option<Process>,
}

#[derive(Deserialize)]
struct Process {
    env: Option<Vec<String>>,
}

impl Bundle {
    pub(super) fn open(directory: &Path) -> Result<Self, SandboxError> {
        Self::read(directory).map_err(|why| {
            let directory = directory.display();
            SandboxError::Invalid(format!(
                "image {directory}: {why}; name a directory that `umoci unpack` has written"
            ))
        })
    }

    fn read(directory: &Path) -> Result<Self, String> {
        let config = read_config(&directory.join("config.json"));
        let config = config.map_err(|why| format!("config.json: {why}"))?;
        let env = environment(&config.process.and_then(|process| process.env).unwrap_or_default());
        check_env(&env).map_err(|why| why.to_string())?;
        let root = directory.join("rootfs").canonicalize();
        Ok(Self { root: root.map_err(|why| format!("rootfs: {why}"))?, env })
    }
}

fn read_config(path: &Path) -> std::io::Result<Config> {
    let found = path.metadata()?;
    if !found.is_file() || found.len() > CONFIG_BYTES_MAX {
        return Err(std::io::Error::other("not a file of at most 1 MiB"));
    }
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Returns the variables of an image, without those that must fit the sandbox.
fn environment(assignments: &[String]) -> BTreeMap<String, String> {
    let variables = assignments.iter().filter_map(|text| match text.split_once('=')? {
        ("HOME" | "HOSTNAME" | "TERM" | "TMPDIR", _) => None,
        ("PATH", path) => Some(("PATH".into(), format!("/tmp/.local/bin:{path}"))),
        (name, value) => Some((name.into(), value.into())),
    });
    variables.collect()
}
