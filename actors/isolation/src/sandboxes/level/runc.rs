//! The level `container` on the host's kernel: `runc` or `crun`.
//!
//! The container stays in the launcher's cgroup, and its init process installs the seccomp filter.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{WaitOptions, wait};
use serde_json::{Value, json};

use super::container::{self, ID};
use super::launcher::{Input, Launch};
use super::{ContainerRuntime, find_program};
use crate::confine::{Inside, IsolationLayers, Spec};

/// The memory and the threads that the runtime needs for a start, in addition to the sandbox's limits.
const OWN_MEMORY_BYTES: u64 = 32 << 20;
const OWN_THREADS: u64 = 64;

/// The entries of `/proc` that a container cannot read, and those that it cannot write.
#[rustfmt::skip]
const MASKED: [&str; 10] = [
    "acpi", "asound", "interrupts", "kcore", "keys", "latency_stats", "sched_debug", "scsi",
    "timer_list", "timer_stats",
];
const READ_ONLY: [&str; 5] = ["bus", "fs", "irq", "sys", "sysrq-trigger"];

#[derive(Clone, Debug)]
pub(super) struct Runc {
    program: String,
    /// The flag with which the program accepts read-only cgroups.
    cgroup_flag: &'static str,
}

impl Runc {
    pub(super) fn find(
        runtime: ContainerRuntime,
        layers: &IsolationLayers,
    ) -> Result<Self, String> {
        // Debian installs `runc` there, which is not on every path.
        let of_system =
            || Some(format!("/usr/sbin/{runtime}")).filter(|it| Path::new(it).is_file());
        let program = find_program(&runtime.to_string())
            .or_else(of_system)
            .ok_or_else(|| format!("{runtime}: apt-get install {runtime}"))?;
        container::check_host(layers)?;
        if !super::has_all_users() {
            return Err(format!("all user ids for {runtime}: run outside of a user namespace"));
        }
        let is_crun = runtime == ContainerRuntime::Crun;
        let cgroup_flag = if is_crun { "--cgroup-manager=disabled" } else { "--rootless=true" };
        Ok(Self { program, cgroup_flag })
    }

    /// Adds to the bundle what gVisor's kernel has by itself.
    pub(super) fn launch(self, spec: &mut Spec, init: &[String]) -> Launch {
        spec.shares_kernel = true;
        let mut config = container::config(spec, init);
        let system = [
            ("/proc", "proc", "nosuid,nodev,noexec"),
            ("/dev", "tmpfs", "nosuid,noexec,mode=755,size=64k"),
            ("/dev/pts", "devpts", "nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,max=64"),
        ];
        let system = system.map(|(path, kind, options)| container::mount(path, kind, options));
        config["mounts"] = system.into_iter().chain(container::writable(spec)).collect();
        config["process"]["rlimits"] =
            json!([{ "type": "RLIMIT_NOFILE", "soft": 1024, "hard": 1024 }]);
        let namespaces =
            ["pid", "mount", "network", "ipc", "uts"].map(|kind| json!({ "type": kind }));
        config["linux"] = json!({
            "namespaces": namespaces,
            "maskedPaths": MASKED.map(|name| format!("/proc/{name}")),
            "readonlyPaths": READ_ONLY.map(|name| format!("/proc/{name}")),
            "sysctl": { "net.ipv4.ip_unprivileged_port_start": "0" },
        });
        spec.quota.memory_bytes += OWN_MEMORY_BYTES;
        // The init process sets the exact limit for its user.
        spec.quota.processes += OWN_THREADS;
        Launch {
            program: self.program,
            flags: vec![self.cgroup_flag.into()],
            start: ["run", "--detach", "--no-new-keyring", ID].map(String::from).into(),
            input: Input::Runc(config),
        }
    }
}

/// Runs the container from the launcher's working directory, and waits for its end.
pub(super) fn run(inside: &Inside, launch: &Launch, mut config: Value) -> io::Result<()> {
    let program = &launch.program;
    // The kernel counts processes, and much else, for each user.
    let user = inside.own_user().ok_or_else(|| {
        io::Error::other(format!("{program} needs all user ids: run outside of a user namespace"))
    })?;
    config["process"]["user"] = json!({ "uid": user, "gid": user });
    fs::write("config.json", config.to_string())?;
    // The `runc` of Debian 12 gives a tmpfs the mode of the directory below it.
    for path in ["root/tmp", "root/run/umbel"] {
        fs::set_permissions(path, Permissions::from_mode(0o1777))?;
    }
    let mut command = Command::new(program);
    // Go would start threads for each of the host's cores.
    command.env_clear().env("GOMAXPROCS", "2").arg("--root").arg(std::path::absolute("state")?);
    let status = command.args(&launch.flags).args(&launch.start).status()?;
    if !status.success() {
        return Err(io::Error::other(format!("{program} ended with {status}")));
    }
    // The runtime has left the container's init process as a child of the launcher.
    while rustix::io::retry_on_intr(|| wait(WaitOptions::empty())).is_ok() {}
    Err(io::Error::other("the container's init process has ended"))
}
