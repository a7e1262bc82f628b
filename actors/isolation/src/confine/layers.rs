//! The kernel mechanisms around a process.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The layers to use if the host permits them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    /// All layers that the host permits.
    #[default]
    Strongest,
    /// Namespaces and a cgroup as well. A host that lacks one of them is refused.
    Full,
    /// Only Landlock, seccomp and resource limits, as on a host that forbids namespaces.
    Reduced,
}

/// The layers around a process. Landlock, seccomp and resource limits are always among them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IsolationLayers {
    /// Whether the process has its own mounts, process ids, network, IPC and host name.
    pub namespaces: bool,
    /// The version of the cgroup that limits memory, processes and CPU, if there is one.
    pub cgroup: Option<u8>,
    /// The kernel's version of Landlock.
    pub landlock: u32,
    /// The reason for each layer that the host does not permit.
    pub missing: Vec<String>,
}

impl IsolationLayers {
    /// Returns the names of the layers.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let namespaces = self.namespaces.then(|| "namespaces".to_owned());
        let cgroup = self.cgroup.map(|version| format!("cgroup v{version}"));
        let always = [format!("Landlock {}", self.landlock), "seccomp".into(), "rlimits".into()];
        namespaces.into_iter().chain(cgroup).chain(always).collect()
    }
}

impl fmt::Display for IsolationLayers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(", "))?;
        self.missing.iter().try_for_each(|reason| write!(f, " ({reason})"))
    }
}
