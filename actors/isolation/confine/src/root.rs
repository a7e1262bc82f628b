//! The files that a worker can reach: its root directory, and the rules of Landlock.

use std::ffi::CString;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{env, fs, io};

use landlock::{
    ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, RulesetStatus,
    Scope, path_beneath_rules,
};
use rustix::mount::{self, MountFlags, MountPropagationFlags, UnmountFlags};

use crate::error::At;
use crate::inside::User;
use crate::keeper::Order;
use crate::{Role, Spec, sys};

/// The parts of the host that programs need.
const SYSTEM: [&str; 11] = [
    "usr",
    "bin",
    "sbin",
    "lib",
    "lib64",
    "etc/alternatives",
    "etc/fonts",
    "etc/ld.so.cache",
    "etc/mime.types",
    "etc/ssl/certs",
    "etc/ssl/openssl.cnf",
];
const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
const LINKS: [(&str, &str); 5] = [
    ("dev/fd", "/proc/self/fd"),
    ("dev/stdin", "fd/0"),
    ("dev/stdout", "fd/1"),
    ("dev/stderr", "fd/2"),
    ("dev/shm", "/tmp"),
];
const PLAIN: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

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
        fill(spec, User { uid: 65_534, gid: 65_534, ..user })?;
        mount::mount("proc", "/proc", "proc", PLAIN, None).at("/proc")?;
        return env::set_current_dir(&order.directory);
    }
    // A size of zero would mean no limit.
    let bytes = spec.quota.disk_bytes.max(1);
    tmpfs(Path::new("tmp"), &format!("mode=1777,size={bytes},nr_inodes={}", bytes / 4096 + 64))?;
    tmpfs(Path::new("run/umbel"), "mode=1777,size=4k,nr_inodes=2")?;
    fill(spec, user)?;
    for device in DEVICES {
        bind(Path::new(device), Path::new(&device[1..]))?;
    }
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

/// Adds the read-only files to the working directory.
fn fill(spec: &Spec, User { uid, gid, .. }: User) -> io::Result<()> {
    write("etc/hosts", format!("127.0.0.1 localhost {}\n{}", spec.hostname, spec.hosts))?;
    write("etc/nsswitch.conf", "hosts: files\n")?;
    write("etc/passwd", format!("sandbox:x:{uid}:{gid}::/tmp:/bin/sh\n"))?;
    write("etc/group", format!("sandbox:x:{gid}:\n"))?;
    let read_only = |from: &Path, to: &Path| bind(from, to).and_then(|()| sys::make_read_only(to));
    for name in SYSTEM {
        let from = spec.root.join(name);
        match fs::read_link(&from) {
            Ok(target) if !name.contains('/') => symlink(target, name)?,
            // A link in another root directory must not lead to a file of the host.
            _ if from.canonicalize().is_ok_and(|real| real.starts_with(&spec.root)) => {
                read_only(&from, Path::new(name))?
            }
            _ => {}
        }
    }
    for (from, to) in &spec.readable {
        let to = Path::new(".").join(to.strip_prefix("/").unwrap_or(to));
        if to.symlink_metadata().is_err() {
            read_only(from, &to)?;
        }
    }
    Ok(())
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

fn bind(from: &Path, to: &Path) -> io::Result<()> {
    to.parent().map_or(Ok(()), fs::create_dir_all)?;
    if from.is_dir() { fs::create_dir(to) } else { fs::File::create_new(to).map(drop) }
        .at(to.display())?;
    mount::mount_bind_recursive(from, to).at(from.display())
}

/// Restricts the worker's files by Landlock. From Linux 6.12 on, this confines its signals as well.
pub(crate) fn restrict(order: &Order) -> io::Result<()> {
    match apply_rules(order).map_err(io::Error::other)? {
        RulesetStatus::NotEnforced => Err(io::Error::other("the kernel does not enforce it")),
        _ => Ok(()),
    }
}

fn apply_rules(order: &Order) -> Result<RulesetStatus, RulesetError> {
    let (read, all) = (AccessFs::from_read(ABI::V6), AccessFs::from_all(ABI::V6));
    let write = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::Truncate;
    let mut rules =
        Ruleset::default().handle_access(all)?.scope(Scope::from_all(ABI::V6))?.create()?;
    if order.spec.role == Role::Program && order.namespaces {
        rules = rules
            .add_rules(path_beneath_rules(["/"], read))?
            .add_rules(path_beneath_rules(
                ["/dev", "/proc", "/run/umbel"],
                write | AccessFs::MakeReg,
            ))?
            .add_rules(path_beneath_rules(["/tmp"], all))?;
    } else if order.spec.role == Role::Program {
        let more =
            order.spec.readable.iter().map(|(path, _)| path).filter(|path| path.parent().is_some());
        rules = rules
            .add_rules(path_beneath_rules(SYSTEM.map(|name| Path::new("/").join(name)), read))?
            .add_rules(path_beneath_rules(more, read))?
            .add_rules(path_beneath_rules(DEVICES, write))?
            .add_rules(path_beneath_rules([&order.directory], all))?;
    }
    Ok(rules.restrict_self()?.ruleset)
}
