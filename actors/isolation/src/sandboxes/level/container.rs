//! The level `container`: its OCI bundle, and gVisor's `runsc`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use tokio::process::Command;

use super::find_program;
use super::launcher::{Input, Launch};
use crate::confine::{IsolationLayers, Medium, Spec, Task};
use crate::sandboxes::init::TASK;

/// The id of every container. Each has its own state directory and namespaces.
pub(super) const ID: &str = "sandbox";

/// The memory for gVisor itself, in addition to the sandbox's limit.
const OWN_MEMORY_BYTES: u64 = 128 << 20;

/// The library of `preload.rs`, and its path in a container. It is empty if it could not be built.
const PRELOAD: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/preload.so"));
const PRELOAD_PATH: &str = "/.umbel/preload.so";

#[derive(Clone, Debug)]
pub(super) struct Runsc {
    program: String,
    platform: &'static str,
}

impl Runsc {
    pub(super) async fn find(layers: &IsolationLayers) -> Result<Self, String> {
        let program = find_program("runsc").ok_or("runsc: apt-get install runsc")?;
        check_host(layers)?;
        let output = Command::new(&program).args(["help", "platforms"]).kill_on_drop(true).output();
        let Ok(Ok(output)) = tokio::time::timeout(Duration::from_secs(30), output).await else {
            return Err(format!("a working {program}: apt-get install --reinstall runsc"));
        };
        let has_systrap = String::from_utf8_lossy(&output.stdout).contains("systrap");
        if PRELOAD.is_empty() && !has_systrap {
            tracing::warn!(
                "with this runsc, ls -l, stat and Ctrl-D fail in containers: install a newer one"
            );
        }
        Ok(Self { program, platform: if has_systrap { "systrap" } else { "ptrace" } })
    }

    pub(super) fn launch(self, spec: &mut Spec, init: &[String], image: Option<&Path>) -> Launch {
        let config = config(spec, init);
        spec.quota.memory_bytes += OWN_MEMORY_BYTES;
        // gVisor needs several of the host's threads for each process, and limits processes itself.
        spec.quota.processes = spec.quota.processes * 16 + 512;
        let start = match image {
            Some(image) => {
                vec!["restore".into(), format!("--image-path={}", image.display()), ID.into()]
            }
            None => vec!["run".into(), ID.into()],
        };
        let flags =
            ["--root=state", "--network=none", "--ignore-cgroups", "--platform", self.platform];
        Launch {
            program: self.program,
            flags: flags.map(String::from).into(),
            start,
            input: Input::Config(config.to_string()),
        }
    }
}

/// Returns what the host lacks for every runtime.
pub(super) fn check_host(layers: &IsolationLayers) -> Result<(), String> {
    if !rustix::process::geteuid().is_root() {
        return Err("root and a cgroup: run as root, or use level vm".into());
    }
    if layers.cgroup.is_none() {
        return Err("a cgroup: delegate one of version 2, and name it in UMBEL_CGROUP".into());
    }
    Ok(())
}

/// Returns the bundle's `config.json`.
pub(super) fn config(spec: &Spec, init: &[String]) -> Value {
    json!({
        "ociVersion": "1.0.2",
        "hostname": spec.hostname,
        "root": { "path": "root", "readonly": true },
        "process": {
            "args": init,
            "env": [format!("{}={}", Task::GUEST_VARIABLE, TASK.name), "HOME=/tmp"],
            "cwd": "/",
            "user": { "uid": 65_534, "gid": 65_534 },
            "capabilities": {},
            "noNewPrivileges": true,
        },
        "mounts": writable(spec),
        "linux": {},
    })
}

/// Returns the mounts in which a container can write.
pub(super) fn writable(spec: &Spec) -> [Value; 3] {
    let disk_bytes = spec.quota.disk_bytes;
    [("/tmp", disk_bytes), ("/dev/shm", disk_bytes), ("/run/umbel", 4096)].map(|(path, bytes)| {
        if path == "/tmp" && spec.medium == Medium::Disk {
            let mut disk = mount(path, "bind", "bind,rw,nosuid,nodev");
            disk["source"] = "files".into();
            return disk;
        }
        let mut options = format!("mode=1777,size={bytes}");
        if spec.shares_kernel {
            options += &format!(",nosuid,nodev,nr_inodes={}", bytes / 4096 + 64);
        }
        mount(path, "tmpfs", &options)
    })
}

pub(super) fn mount(path: &str, kind: &str, options: &str) -> Value {
    let options = Vec::from_iter(options.split(','));
    json!({ "destination": path, "type": kind, "source": kind, "options": options })
}

/// Writes the files of a container into the launcher's working directory.
pub(super) fn write_files(config: &str) -> io::Result<()> {
    if !PRELOAD.is_empty() {
        let list = ("/etc/ld.so.preload", PRELOAD_PATH.as_bytes());
        for (path, bytes) in [(PRELOAD_PATH, PRELOAD), list] {
            let mut file = File::create_new(format!("root{path}"))?;
            file.write_all(bytes)?;
            // A container is not restored if the time of one of its files has changed.
            file.set_modified(UNIX_EPOCH)?;
        }
    }
    fs::write("config.json", config)
}
