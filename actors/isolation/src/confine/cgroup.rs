//! Control groups of version 1 and 2. Only groups that Umbel creates are limited or removed.

use std::fs;
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::process::{Pid, PidfdFlags, Signal, getpid, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

use crate::confine::error::At;
use crate::confine::spec::Quota;

const MOUNT: &str = "/sys/fs/cgroup";
const CONTROLLERS: &str = "+memory +pids +cpu";
const PERIOD_MICROS: f64 = 100_000.0;
/// The files that limit the bandwidth of disks, in version 1 and in version 2.
const READ_BPS: &str = "blkio.throttle.read_bps_device";
const WRITE_BPS: &str = "blkio.throttle.write_bps_device";
const IO_MAX: &str = "io.max";

/// The resources that a process and its descendants use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The memory that is charged to them.
    pub(crate) memory_bytes: u64,
    /// The time for which the CPU limit has stopped them.
    pub(crate) throttled: Duration,
}

/// One group. On a mixed host, version 1 sets the limits and version 2 freezes.
///
/// The freezer of version 1 is not used, because SIGKILL does not end a process that it has frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cgroup {
    V1 {
        memory: PathBuf,
        pids: PathBuf,
        cpu: PathBuf,
        unified: Option<PathBuf>,
        blkio: Option<PathBuf>,
    },
    V2(PathBuf),
}

impl Cgroup {
    /// Returns the application's own group.
    pub(crate) fn own() -> io::Result<Self> {
        let text = fs::read_to_string("/proc/self/cgroup")?;
        Self::parse(&text, |path| path.join("cgroup.procs").exists())
            .ok_or_else(|| io::Error::other(format!("{MOUNT} lacks the group of this process")))
    }

    fn parse(text: &str, exists: impl Fn(&Path) -> bool) -> Option<Self> {
        let find = |controller: &str, folder: &str| {
            text.lines().find_map(|line| {
                let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
                let path = Path::new(MOUNT).join(folder).join(path);
                (controllers.split(',').any(|name| name == controller) && exists(&path))
                    .then_some(path)
            })
        };
        match ["memory", "pids", "cpu"].map(|name| find(name, name)) {
            [Some(memory), Some(pids), Some(cpu)] => {
                let blkio =
                    find("blkio", "blkio").filter(|it| access(it, Access::WRITE_OK).is_ok());
                Some(Self::V1 { memory, pids, cpu, unified: find("", "unified"), blkio })
            }
            _ => find("", "").map(Self::V2),
        }
    }

    pub(crate) fn version(&self) -> u8 {
        if matches!(self, Self::V2(_)) { 2 } else { 1 }
    }

    pub(crate) fn child(&self, name: &str) -> Self {
        match self {
            Self::V1 { memory, pids, cpu, unified, blkio } => Self::V1 {
                memory: memory.join(name),
                pids: pids.join(name),
                cpu: cpu.join(name),
                unified: unified.as_ref().map(|path| path.join(name)),
                blkio: blkio.as_ref().map(|path| path.join(name)),
            },
            Self::V2(path) => Self::V2(path.join(name)),
        }
    }

    pub(crate) fn without_freezer(mut self) -> Self {
        if let Self::V1 { unified, .. } = &mut self {
            *unified = None;
        }
        self
    }

    pub(crate) fn without_blkio(mut self) -> Self {
        if let Self::V1 { blkio, .. } = &mut self {
            *blkio = None;
        }
        self
    }

    /// Returns the group that can limit the bandwidth of disks.
    pub(crate) fn of_disks(&self) -> Option<&Path> {
        match self {
            Self::V1 { blkio, .. } => blkio.as_deref().filter(|it| it.join(WRITE_BPS).exists()),
            Self::V2(path) => path.join(IO_MAX).exists().then_some(path.as_path()),
        }
    }

    pub(crate) fn lift_disk_limit(&self) {
        if let Some(group) = self.of_disks() {
            lift_disk_limit(group);
        }
    }

    pub(crate) fn paths(&self) -> Vec<&PathBuf> {
        match self {
            Self::V1 { memory, pids, cpu, unified, blkio } => {
                [memory, pids, cpu].into_iter().chain(unified).chain(blkio).collect()
            }
            Self::V2(path) => vec![path],
        }
    }

    fn create_directories(&self) -> io::Result<()> {
        self.paths().into_iter().try_for_each(|path| fs::create_dir_all(path).at(path.display()))
    }

    /// Enables the controllers in a group of version 2 that was delegated to the application.
    ///
    /// The kernel refuses that for a group with processes, so the application first moves into a child.
    pub(crate) fn delegated(path: &Path) -> io::Result<Self> {
        // Only the root of all groups has no type, and it may keep its processes.
        if path.join("cgroup.type").exists() && members(path).contains(&getpid()) {
            let child = Self::V2(path.join("application"));
            child.create_directories().and_then(|()| child.join())?;
        }
        enable_controllers(path).map(|()| Self::V2(path.into()))
    }

    /// Creates the group above all processes of a host.
    pub(crate) fn create_parent(&self, memory_bytes: u64) -> io::Result<()> {
        self.create_directories()?;
        match self {
            Self::V1 { memory, .. } => set(memory, "memory.limit_in_bytes", memory_bytes),
            Self::V2(path) => {
                enable_controllers(path)?;
                set(path, "memory.max", memory_bytes)
            }
        }
    }

    pub(crate) fn create(&self, quota: &Quota) -> io::Result<()> {
        self.create_directories()?;
        let micros = ((quota.cpu * PERIOD_MICROS) as u64).max(1_000);
        let unless = |kind, result: io::Result<()>| {
            result.or_else(|why| if why.kind() == kind { Ok(()) } else { Err(why) })
        };
        // The files for swap are missing if the kernel does not account for it.
        let absent = io::ErrorKind::NotFound;
        match self {
            Self::V1 { memory, pids, cpu, .. } => {
                set(memory, "memory.limit_in_bytes", quota.memory_bytes)?;
                unless(absent, set(memory, "memory.memsw.limit_in_bytes", quota.memory_bytes))?;
                set(pids, "pids.max", quota.processes)?;
                // Version 1 refuses more than an ancestor has. The lower limit then applies.
                unless(io::ErrorKind::InvalidInput, set(cpu, "cpu.cfs_quota_us", micros))
            }
            Self::V2(path) => {
                set(path, "memory.max", quota.memory_bytes)?;
                unless(absent, set(path, "memory.swap.max", 0))?;
                set(path, "pids.max", quota.processes)?;
                set(path, "cpu.max", micros)
            }
        }
    }

    /// Moves the calling process into the group. For version 1, it must have only one thread.
    pub(crate) fn join(&self) -> io::Result<()> {
        if let Self::V1 { memory, pids, cpu, blkio, .. } = self {
            // Unlike `cgroup.procs`, this file takes no lock that waits for all processors.
            [memory, pids, cpu]
                .into_iter()
                .chain(blkio)
                .try_for_each(|path| set(path, "tasks", 0))?;
        }
        self.unified().map_or(Ok(()), |path| set(path, "cgroup.procs", 0))
    }

    pub(crate) fn unified(&self) -> Option<&Path> {
        match self {
            Self::V1 { unified, .. } => unified.as_deref(),
            Self::V2(path) => Some(path),
        }
    }

    /// Sets the group's share of busy processors. A new group has the weight 100.
    pub(crate) fn set_weight(&self, weight: u32) -> io::Result<()> {
        match self {
            Self::V1 { cpu, .. } => set(cpu, "cpu.shares", weight * 10),
            Self::V2(path) => set(path, "cpu.weight", weight),
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        match self {
            Self::V1 { memory, cpu, .. } => Usage {
                memory_bytes: get(memory, "memory.usage_in_bytes", ""),
                throttled: Duration::from_nanos(get(cpu, "cpu.stat", "throttled_time ")),
            },
            Self::V2(path) => Usage {
                memory_bytes: get(path, "memory.current", ""),
                throttled: Duration::from_micros(get(path, "cpu.stat", "throttled_usec ")),
            },
        }
    }

    pub(crate) fn memory_kills(&self) -> u64 {
        match self {
            Self::V1 { memory, .. } => get(memory, "memory.oom_control", "oom_kill "),
            Self::V2(path) => get(path, "memory.events", "oom_kill "),
        }
    }

    pub(crate) fn kill(&self) {
        self.paths().into_iter().for_each(|path| kill(path));
    }

    pub(crate) fn remove(&self) {
        self.lift_disk_limit();
        for path in self.paths() {
            remove(path);
        }
    }
}

fn enable_controllers(group: &Path) -> io::Result<()> {
    set(group, "cgroup.subtree_control", CONTROLLERS)?;
    // Without this controller, only the limits of disks are refused.
    let _ = set(group, "cgroup.subtree_control", "+io");
    Ok(())
}

/// Sets or lifts the limit of the device `major:minor`.
pub(crate) fn limit_disk(
    group: &Path,
    device: &str,
    bytes_per_s: Option<NonZeroU64>,
) -> io::Result<()> {
    if group.join(IO_MAX).exists() {
        let rate = bytes_per_s.map_or("max".into(), |rate| rate.to_string());
        return set(group, IO_MAX, format!("{device} rbps={rate} wbps={rate}"));
    }
    for file in [READ_BPS, WRITE_BPS] {
        set(group, file, format!("{device} {}", bytes_per_s.map_or(0, NonZeroU64::get)))?;
    }
    Ok(())
}

/// Lifts a group's limit, because SIGKILL does not end a process that waits for its disk.
fn lift_disk_limit(group: &Path) {
    for file in [WRITE_BPS, IO_MAX] {
        let rule = fs::read_to_string(group.join(file)).unwrap_or_default();
        if let Some((device, _)) = rule.split_once(' ') {
            let _ = limit_disk(group, device, None);
        }
    }
}

fn members(group: &Path) -> Vec<Pid> {
    let text = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    text.lines().filter_map(|line| Pid::from_raw(line.parse().ok()?)).collect()
}

/// Kills the processes of a group.
fn kill(path: &Path) {
    lift_disk_limit(path);
    for pid in members(path) {
        // The second look shows that the id has not passed to a process outside the group.
        if let Ok(process) = pidfd_open(pid, PidfdFlags::empty())
            && members(path).contains(&pid)
        {
            let _ = pidfd_send_signal(process, Signal::KILL);
        }
    }
}

/// Removes a group and its children. Waits up to 2 s for each while its processes are dying.
pub(crate) fn remove(path: &Path) -> bool {
    for _ in 0..200 {
        match fs::remove_dir(path) {
            Err(why) if why.kind() == io::ErrorKind::ResourceBusy => kill(path),
            _ => break,
        }
        let children = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
        if !children.filter(|child| child.is_dir()).all(|child| remove(&child)) {
            break;
        }
        std::thread::park_timeout(Duration::from_millis(10));
    }
    !path.exists()
}

pub(crate) fn set(group: &Path, file: &str, value: impl ToString) -> io::Result<()> {
    let path = group.join(file);
    let file = fs::File::options().write(true).open(&path);
    file.and_then(|mut file| file.write_all(value.to_string().as_bytes())).at(path.display())
}

pub(crate) fn get(group: &Path, file: &str, key: &str) -> u64 {
    let text = fs::read_to_string(group.join(file)).unwrap_or_default();
    text.lines().find_map(|line| line.strip_prefix(key)?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_of_version_one_version_two_and_mixed_hosts_are_recognized() {
        let old = "4:memory:/app\n3:cpuset:/x\n2:cpu,cpuacct:/\n1:pids:/app\n";
        let group = Cgroup::parse(old, |_| true).unwrap();
        assert_eq!((group.version(), group.unified()), (1, None));
        assert_eq!(group.paths()[2], Path::new("/sys/fs/cgroup/cpu"));
        let mixed = Cgroup::parse(&format!("{old}0::/app\n"), |_| true).unwrap();
        assert_eq!(mixed.unified(), Some(Path::new("/sys/fs/cgroup/unified/app")));
        assert_eq!(
            Cgroup::parse("0::/a:b\n", |_| true),
            Some(Cgroup::V2("/sys/fs/cgroup/a:b".into()))
        );
        assert_eq!(Cgroup::parse(old, |_| false), None);
    }
}
