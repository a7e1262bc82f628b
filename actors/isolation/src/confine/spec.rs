//! The description of a process to start.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The description of an isolated process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Spec {
    /// The kind of work that the process does.
    pub role: Role,
    /// Its limits.
    pub quota: Quota,
    /// Its host name. Needs namespaces.
    pub(crate) hostname: String,
    /// The directory from which it gets `/usr`, `/bin` and `/lib`. Needs namespaces, unless it is `/`.
    pub(crate) root: PathBuf,
    /// Whether it gets all of `root`, except for `/dev`, `/proc`, `/run`, `/sys`, `/tmp`, and the
    /// files of `/etc` that name hosts and users.
    pub(crate) has_whole_root: bool,
    /// More paths that it can read, each with its path inside. Without namespaces they keep their paths.
    pub readable: Vec<(PathBuf, PathBuf)>,
    /// More lines of its `/etc/hosts`. Needs namespaces.
    pub(crate) hosts: String,
    /// Whether it can be [frozen](crate::confine::Process::freeze), which makes its start slower.
    pub(crate) is_freezable: bool,
    /// Whether the guest of a [`Role::Runtime`] runs on the host's kernel. It then has
    /// [its own user](crate::confine::Inside::own_user), and its runtime cannot change any cgroup.
    pub(crate) shares_kernel: bool,
    /// The place of its writable files.
    #[serde(default)]
    pub(crate) medium: Medium,
}

impl Spec {
    /// Creates a description with the default limits.
    #[must_use]
    pub fn new(role: Role) -> Self {
        Self {
            role,
            quota: Quota::default(),
            hostname: "sandbox".into(),
            root: "/".into(),
            has_whole_root: false,
            readable: Vec::new(),
            hosts: String::new(),
            is_freezable: false,
            shares_kernel: false,
            medium: Medium::Memory,
        }
    }
}

/// The kind of work that a process does, which determines its permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// An interpreter in the application's binary. It can compute, and use its open descriptors.
    Engine,
    /// A task that starts untrusted programs by [`Inside::command`](crate::confine::Inside::command).
    Program,
    /// A trusted task that starts a container runtime or a hypervisor. Needs namespaces.
    ///
    /// It keeps the application's user and files. The guest's files are in `root` of its working
    /// directory.
    Runtime,
}

/// The place of the writable files of a process with namespaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Medium {
    /// Memory.
    #[default]
    Memory,
    /// A disk of its own with at least 10 MiB, whose bandwidth [can be limited](crate::confine::Process::limit_disk).
    ///
    /// A [runtime](Role::Runtime) finds it mounted at `files` in its working directory.
    Disk,
    /// Such a disk with ext4, for a guest to mount. It is `disk` in the runtime's working directory.
    Device,
}

/// The limits of a process and its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Quota {
    /// Memory, files in `/tmp` included. Without a cgroup, the address space of each process.
    pub memory_bytes: u64,
    /// The size of all files.
    pub(crate) disk_bytes: u64,
    /// The number of processes and threads.
    pub(crate) processes: u64,
    /// The number of cores. Needs a cgroup.
    pub(crate) cpu: f64,
}

impl Default for Quota {
    fn default() -> Self {
        Self { memory_bytes: 256 << 20, disk_bytes: 64 << 20, processes: 64, cpu: 1.0 }
    }
}
