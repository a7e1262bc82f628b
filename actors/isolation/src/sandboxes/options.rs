//! The options of all sandboxes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use umbel_actors::storage::Storage;

use crate::confine::HostOptions;
use crate::sandboxes::error::require;
use crate::sandboxes::{SandboxError, Schedule, Template};

/// The options of [`Sandboxes`](crate::sandboxes::Sandboxes).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SandboxesOptions {
    /// The isolation of processes, and the directory for images.
    pub host: HostOptions,
    /// Maximum number of sandboxes, those in pools included. From 1 to 100,000. Default: 1,000.
    pub sandboxes_max: usize,
    /// The handling of idle and old sandboxes. Default: none.
    pub schedule: Schedule,
    /// The handling of missing tools. Default: the start fails.
    pub tools: Tools,
    /// The storage of the audit log. Default: only the last 10,000 records, in memory.
    pub audit: Option<Arc<dyn Storage>>,
    /// The directory in which hibernated sandboxes and registered templates survive a restart.
    /// Only one application can use it at a time. Default: none, and nothing survives.
    pub state_directory: Option<PathBuf>,
    /// The templates that the start [registers](crate::sandboxes::Templates::register), by their names. Default: none.
    pub templates: BTreeMap<String, Template>,
    /// The directory with `boot`, `lib/modules` and `bin/busybox` for virtual machines. Default: `/`.
    pub vm_files: PathBuf,
    /// Whether virtual machines use KVM if the host has it. Otherwise they are emulated. Default: true.
    pub vm_uses_kvm: bool,
}

impl Default for SandboxesOptions {
    fn default() -> Self {
        Self {
            host: HostOptions::default(),
            sandboxes_max: 1_000,
            schedule: Schedule::default(),
            tools: Tools::Required,
            audit: None,
            state_directory: None,
            templates: BTreeMap::new(),
            vm_files: "/".into(),
            vm_uses_kvm: true,
        }
    }
}

impl SandboxesOptions {
    /// Returns the default options, changed by `UMBEL_VM_FILES` and by [`HostOptions::from_env`].
    ///
    /// # Errors
    /// Returns an error if `UMBEL_ISOLATION` is invalid.
    pub fn from_env() -> Result<Self, SandboxError> {
        let vm_files = std::env::var_os("UMBEL_VM_FILES").filter(|path| !path.is_empty());
        Ok(Self {
            host: HostOptions::from_env()?,
            vm_files: vm_files.unwrap_or("/".into()).into(),
            ..Self::default()
        })
    }
}

/// The handling of tools that a template names and the sandbox lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tools {
    /// The start fails with a list of them.
    Required,
    /// The sandbox starts without them.
    Wanted,
}

pub(crate) fn check_agent_id(id: &str) -> Result<(), SandboxError> {
    require(
        (1..=128).contains(&id.len()) && !id.contains(char::is_control),
        "agent_id must have 1 to 128 bytes, and no control character",
    )
}
