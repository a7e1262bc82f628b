//! The root directory of a worker with namespaces.

use std::ffi::{CStr, CString};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::mount::{self, MountFlags, MountPropagationFlags, UnmountFlags};

use crate::confine::access::{DEVICES, system_paths};
use crate::confine::error::At;
use crate::confine::keeper::Order;
use crate::confine::user::User;
use crate::confine::{Medium, Role, Spec, disk, sys};

const LINKS: [(&str, &str); 6] = [
    ("dev/ptmx", "pts/ptmx"),
    ("dev/fd", "/proc/self/fd"),
    ("dev/stdin", "fd/0"),
    ("dev/stdout", "fd/1"),
    ("dev/stderr", "fd/2"),
    ("dev/shm", "/tmp"),
];
/// The paths that never come from a whole root directory, because a task may need them.
const RESERVED: [&str; 2] = [".umbel", "etc/ld.so.preload"];
/// Maximum number of entries in a whole root directory, and in its `etc`. Each needs a mount.
const ENTRIES_MAX: usize = 1000;
const PLAIN: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);
/// The terminals of a worker. All workers of a host share a few thousand, so each has a limit.
const TERMINALS: &CStr = c"newinstance,ptmxmode=0666,mode=0620,max=64";

/// Sets up the worker's new namespaces.
pub(crate) fn enter(order: &Order, user: User) -> io::Result<()> {
    let (spec, root) = (&order.spec, order.directory.join("root"));
    // From here on, no mount reaches the host's namespace.
    mount::mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .at("private mounts")?;
    rustix::system::sethostname(spec.hostname.as_bytes()).at("host name")?;
    sys::loopback_up().at("loopback")?;
    tmpfs(&root, "mode=755,size=1m")?;
    env::set_current_dir(&root)?;
    for directory in ["dev", "etc", "proc", "run/umbel", "sys", "tmp"] {
        fs::create_dir_all(directory)?;
    }
    if spec.role == Role::Runtime {
        let nobody = User { uid: 65_534, gid: 65_534, ..user };
        fill(spec, if spec.shares_kernel { user } else { nobody })?;
        mount::mount("proc", "/proc", "proc", PLAIN, None).at("/proc")?;
        env::set_current_dir(&order.directory)?;
        if spec.medium == Medium::Disk {
            disk::mount(&order.directory, Path::new("files"))?;
        }
        if spec.shares_kernel {
            return lock_cgroups().at("read-only cgroups");
        }
        // `runsc` reports this amount as its guest's memory.
        write("meminfo", format!("MemTotal: {} kB\n", spec.quota.memory_bytes >> 10))?;
        return bind(Path::new("meminfo"), Path::new("/proc/meminfo"));
    }
    if spec.medium == Medium::Disk {
        disk::mount(&order.directory, Path::new("tmp"))?;
    } else {
        // A size of zero would mean no limit.
        let bytes = spec.quota.disk_bytes.max(1);
        tmpfs(
            Path::new("tmp"),
            &format!("mode=1777,size={bytes},nr_inodes={}", bytes / 4096 + 64),
        )?;
    }
    tmpfs(Path::new("run/umbel"), "mode=1777,size=4k,nr_inodes=2")?;
    fill(spec, user)?;
    // The worker has a session of its own, so `/dev/tty` never leads to a terminal of the host.
    for device in DEVICES.into_iter().chain(["/dev/tty"]) {
        bind(Path::new(device), Path::new(&device[1..]))?;
    }
    fs::create_dir("dev/pts")?;
    mount::mount("devpts", "dev/pts", "devpts", MountFlags::NOSUID | MountFlags::NOEXEC, TERMINALS)
        .at("/dev/pts")?;
    LINKS.into_iter().try_for_each(|(link, target)| symlink(target, link))?;
    mount::mount("proc", "proc", "proc", PLAIN | MountFlags::NOEXEC, None).at("/proc")?;
    // The setting belongs to the new network namespace. Without it, only low ports fail.
    let _ = fs::write("proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
    sys::unshare_cgroups()?;
    rustix::process::pivot_root(".", ".").at("pivot_root")?;
    mount::unmount(".", UnmountFlags::DETACH)?;
    mount::mount_remount("/", PLAIN | MountFlags::BIND | MountFlags::RDONLY, "")?;
    env::set_current_dir("/")
}

/// Replaces the host's cgroups by a read-only view of the worker's own.
///
/// `runc` would otherwise move its guest out of the worker's limits, into groups that no record lists.
fn lock_cgroups() -> io::Result<()> {
    // In the host's cgroup namespace, the mount would reset the options of the host's hierarchy.
    sys::unshare_cgroups()?;
    // The kernel refuses to mount a file system directly on itself.
    let path = Path::new("/sys/fs/cgroup");
    tmpfs(path, "size=4k")?;
    mount::mount("cgroup2", path, "cgroup2", PLAIN, None)?;
    sys::make_read_only(path)
}

/// Adds the read-only files to the working directory.
fn fill(spec: &Spec, User { uid, gid, .. }: User) -> io::Result<()> {
    write("etc/hosts", format!("127.0.0.1 localhost {}\n{}", spec.hostname, spec.hosts))?;
    write("etc/nsswitch.conf", "hosts: files\n")?;
    write("etc/passwd", format!("sandbox:x:{uid}:{gid}::/tmp:/bin/sh\n"))?;
    write("etc/group", format!("sandbox:x:{gid}:\n"))?;
    if spec.has_whole_root { add_whole(&spec.root) } else { add_system(&spec.root) }?;
    // The host's own links lead where the caller expects.
    let is_there = |to: &Path| spec.root == Path::new("/") && inside(to).is_symlink();
    let mut missing = spec.readable.iter().filter(|(_, to)| !is_there(to));
    missing.try_for_each(|(from, to)| share(from, &inside(to)).at(to.display()))
}

/// Adds the parts of a root directory that programs need.
fn add_system(root: &Path) -> io::Result<()> {
    for name in system_paths(root) {
        let from = root.join(&name);
        match fs::read_link(&from) {
            Ok(target) if !name.starts_with("etc") => symlink(target, name)?,
            // A link in another root directory must not lead to a file of the host.
            _ if from.canonicalize().is_ok_and(|real| real.starts_with(root)) => {
                bind_read_only(&from, &name)?
            }
            _ => {}
        }
    }
    Ok(())
}

/// Adds all that the working directory and its `etc` do not have yet. It follows no link.
fn add_whole(root: &Path) -> io::Result<()> {
    let has_etc = root.join("etc").symlink_metadata().is_ok_and(|found| found.is_dir());
    for directory in [""].into_iter().chain(has_etc.then_some("etc")) {
        let from = root.join(directory);
        for (count, entry) in fs::read_dir(&from).at(from.display())?.enumerate() {
            if count == ENTRIES_MAX {
                let from = from.display();
                return Err(io::Error::other(format!("{from} has over {ENTRIES_MAX} entries")));
            }
            let entry = entry?;
            let (kind, to) = (entry.file_type()?, Path::new(directory).join(entry.file_name()));
            if to.symlink_metadata().is_ok() || RESERVED.iter().any(|name| to == Path::new(name)) {
                continue;
            }
            if kind.is_symlink() {
                symlink(fs::read_link(entry.path())?, to)?;
            } else if kind.is_dir() || kind.is_file() {
                bind_read_only(&entry.path(), &to)?;
            }
        }
    }
    Ok(())
}

/// Returns the path that an absolute one has in the working directory.
fn inside(path: &Path) -> PathBuf {
    Path::new(".").join(path.strip_prefix("/").unwrap_or(path))
}

/// Makes a path of the host readable, unless it is visible already.
fn share(from: &Path, to: &Path) -> io::Result<()> {
    let identity = |path: &Path| path.metadata().map(|found| (found.dev(), found.ino()));
    if identity(to).ok() == Some(identity(from)?) {
        return Ok(());
    }
    // The host's root is still the current one, so a link could lead there.
    if to.ancestors().any(Path::is_symlink) {
        return Err(io::Error::other("the path leads through a symbolic link"));
    }
    bind_read_only(from, to)
}

/// Writes a file with a fixed time, because a container is not restored if its files have changed.
fn write(path: &str, text: impl AsRef<[u8]>) -> io::Result<()> {
    fs::write(path, text)?;
    fs::File::open(path)?.set_modified(std::time::UNIX_EPOCH)
}

fn tmpfs(path: &Path, options: &str) -> io::Result<()> {
    fs::create_dir_all(path)?;
    mount::mount("tmpfs", path, "tmpfs", PLAIN, CString::new(options)?.as_c_str()).at("tmpfs")
}

fn bind_read_only(from: &Path, to: &Path) -> io::Result<()> {
    bind(from, to).and_then(|()| sys::make_read_only(to))
}

fn bind(from: &Path, to: &Path) -> io::Result<()> {
    if !to.exists() {
        to.parent().map_or(Ok(()), fs::create_dir_all)?;
        if from.is_dir() { fs::create_dir(to) } else { fs::File::create_new(to).map(drop) }
            .at(to.display())?;
    }
    mount::mount_bind_recursive(from, to).at(from.display())
}
