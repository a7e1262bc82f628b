//! The worker's side: isolating itself, and starting programs.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{chown, fchown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{self, Pid, Resource, Rlimit, Signal};

use crate::confine::error::{At, Lack};
use crate::confine::keeper::Order;
use crate::confine::user::User;
use crate::confine::{Role, access, root, seccomp, sys};

const PATH: &str = "/usr/local/bin:/usr/bin:/bin";
/// The base of the values of `RLIMIT_RSS` that mark commands. Linux inherits this limit and ignores it.
const FIRST_MARK: u64 = 1 << 60;
/// The address space that an engine gets beyond its limit, so that it can report the failure.
const ENGINE_RESERVE_BYTES: u64 = 32 << 20;

/// The view of a [`Task`](crate::confine::Task) on its isolated process.
#[derive(Debug)]
pub struct Inside {
    role: Role,
    channel: Option<File>,
    user: User,
    home: PathBuf,
    has_namespaces: bool,
    /// The address space of each program, if no cgroup limits memory.
    address_bytes: Option<u64>,
}

impl Inside {
    pub(crate) fn isolate(order: &Order, user: User, channel: File) -> io::Result<Self> {
        let (role, quota) = (order.spec.role, order.spec.quota);
        process::set_parent_process_death_signal(Some(Signal::KILL))?;
        process::setsid()?;
        sys::reset_signals().at("signals")?;
        if let Some(cgroup) = &order.cgroup {
            cgroup.join().lacking(Lack::Cgroup)?;
        }
        if order.namespaces && !user.was_root {
            user.map().at("user ids").lacking(Lack::Namespaces)?;
        }
        if order.namespaces && role != Role::Engine {
            let entered = root::enter(order, user);
            match order.is_probe {
                true => entered.lacking(Lack::Namespaces)?,
                false => entered.at("root directory")?,
            }
        }
        lower(Resource::Core, 0)?;
        let inside = Self {
            role,
            channel: Some(channel),
            user,
            home: if order.namespaces { "/tmp".into() } else { order.directory.clone() },
            has_namespaces: order.namespaces,
            address_bytes: order.cgroup.is_none().then_some(quota.memory_bytes),
        };
        match role {
            Role::Runtime => return Ok(inside),
            Role::Engine => {
                let pages = fs::read_to_string("/proc/self/statm")?;
                let pages: u64 = pages
                    .split(' ')
                    .next()
                    .unwrap_or_default()
                    .parse()
                    .map_err(io::Error::other)?;
                let own = pages * rustix::param::page_size() as u64 + ENGINE_RESERVE_BYTES;
                lower(Resource::As, quota.memory_bytes.saturating_add(own))?;
            }
            Role::Program if user.was_root => {
                chown(&inside.home, Some(user.uid), Some(user.gid)).at("home directory")?;
                // Only the owner of a pipe can open it again as `/dev/stdout`.
                for pipe in [io::stdin().as_fd(), io::stdout().as_fd(), io::stderr().as_fd()] {
                    fchown(pipe, Some(user.uid), None)?;
                }
            }
            Role::Program => {}
        }
        lower(Resource::Nofile, 1024)?;
        if !order.namespaces {
            lower(Resource::Fsize, quota.disk_bytes)?;
        }
        // This limit counts all processes of a user in a user namespace, so it needs one of its own.
        let is_alone = if user.was_root { user.is_unique() } else { order.namespaces };
        lower(Resource::Nproc, if is_alone { quota.processes } else { processes_of_user() / 2 })?;
        access::restrict(order).at("Landlock")?;
        user.drop_privileges().at("dropping privileges")?;
        // A change of user clears this setting.
        process::set_parent_process_death_signal(Some(Signal::KILL))?;
        if role == Role::Engine { seccomp::engine() } else { seccomp::program() }.at("seccomp")?;
        Ok(inside)
    }

    /// Prepares the init process of a container or a virtual machine.
    pub(crate) fn guest() -> io::Result<Self> {
        sys::reset_signals().at("signals")?;
        let user = User::guest();
        user.drop_privileges().at("dropping privileges")?;
        seccomp::program().at("seccomp")?;
        Ok(Self {
            role: Role::Program,
            channel: None,
            user,
            home: "/tmp".into(),
            has_namespaces: true,
            address_bytes: None,
        })
    }

    /// Returns the role with which the process was started.
    #[must_use]
    pub(crate) fn role(&self) -> Role {
        self.role
    }

    /// Returns the id of a user and group that only this worker has, if the host has one to spare.
    #[must_use]
    pub(crate) fn own_user(&self) -> Option<u32> {
        self.user.is_unique().then_some(self.user.uid)
    }

    /// Returns the only writable directory.
    #[must_use]
    pub(crate) fn home(&self) -> &std::path::Path {
        &self.home
    }

    /// Returns the socket to the application, which is descriptor 3.
    ///
    /// # Errors
    /// Returns an error in a container or virtual machine, which has only the standard streams.
    pub fn channel(&self) -> io::Result<&File> {
        self.channel.as_ref().ok_or_else(|| io::Error::other("a guest has no channel"))
    }

    /// Lets programs inherit the channel.
    pub fn share_channel(&self) -> io::Result<()> {
        Ok(rustix::io::fcntl_setfd(self.channel()?, rustix::io::FdFlags::empty())?)
    }

    /// Returns the most memory that this process has used.
    #[must_use]
    pub fn peak_memory_bytes(&self) -> u64 {
        sys::peak_memory_bytes()
    }

    /// Returns a command for an untrusted program. It starts in the only writable directory.
    ///
    /// Without namespaces, the program cannot start processes or open sockets.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.trusted_command(program);
        // pip and npm install programs there.
        command.env("PATH", format!("{}/.local/bin:{PATH}", self.home.display()));
        let Self { address_bytes, has_namespaces, user, .. } = *self;
        if !has_namespaces {
            // git ends if it finds its settings in `/etc` and cannot read them.
            command.env("GIT_CONFIG_NOSYSTEM", "1");
        }
        if address_bytes.is_some() {
            // Each further arena of glibc would reserve 64 MiB of the address space.
            command.env("MALLOC_ARENA_MAX", "1");
        }
        sys::before_exec(&mut command, move || {
            if !has_namespaces {
                process::set_parent_process_death_signal(Some(Signal::KILL))?;
                seccomp::without_namespaces(user)?;
            }
            let Some(bytes) = address_bytes else { return Ok(()) };
            // glibc then reserves 2 MiB for a thread instead of 8. The address space still limits the stack.
            let _ = process::setrlimit(Resource::Stack, Rlimit { current: None, maximum: None });
            lower(Resource::As, bytes)
        });
        command
    }

    /// Returns a command for a program of the system, with the same permissions as the task.
    pub(crate) fn trusted_command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command
            .env_clear()
            .current_dir(&self.home)
            .env("HOME", &self.home)
            .env("TMPDIR", &self.home);
        command.env("PATH", PATH).env("LANG", "C.UTF-8");
        command
    }

    /// Marks a command and all its descendants for [`Inside::kill_marked`], even in other sessions.
    pub(crate) fn mark(&self, command: &mut Command, mark: u64) {
        if self.has_namespaces {
            // A script that signals its process group should not hit other commands.
            command.process_group(0);
        }
        sys::before_exec(command, move || lower(Resource::Rss, FIRST_MARK | mark));
    }

    /// Marks a command as [`Inside::mark`] does, and makes its standard input its controlling terminal.
    pub(crate) fn mark_in_terminal(&self, command: &mut Command, mark: u64) {
        sys::before_exec(command, move || {
            sys::start_session()?;
            process::ioctl_tiocsctty(io::stdin())?;
            lower(Resource::Rss, FIRST_MARK | mark)
        });
    }

    /// Lowers a command's limit of processes, so that the task can always start this many more.
    pub(crate) fn leave_room(&self, command: &mut Command, processes: u64) {
        if let Some(limit) = process::getrlimit(Resource::Nproc).current {
            let limit = limit.saturating_sub(processes);
            sys::before_exec(command, move || lower(Resource::Nproc, limit));
        }
    }

    /// Kills the processes with a mark. Needs namespaces.
    pub(crate) fn kill_marked(&self, mark: u64) {
        let mut killed = std::collections::BTreeSet::new();
        // A process may fork between the listing and the signal.
        for _ in 0..100 {
            let before = killed.len();
            for pid in
                self.others().filter(|pid| sys::resident_limit(*pid) == Some(FIRST_MARK | mark))
            {
                let _ = process::kill_process(pid, Signal::KILL);
                killed.insert(pid.as_raw_pid());
            }
            if killed.len() == before {
                break;
            }
        }
    }

    /// Signals all other processes in the worker's own PID namespace. Returns `false` if it has none.
    pub(crate) fn signal_others(&self, signal: Signal) -> bool {
        if self.has_namespaces {
            sys::signal_namespace(signal.as_raw());
        }
        self.has_namespaces
    }

    fn others(&self) -> impl Iterator<Item = Pid> {
        let is_own = self.has_namespaces && self.role == Role::Program;
        let entries =
            is_own.then(|| fs::read_dir("/proc").ok()).flatten().into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
            .filter(|pid| !pid.is_init())
    }
}

/// Returns the number of processes and threads that the current user can have.
fn processes_of_user() -> u64 {
    let of_kernel = ["pid_max", "threads-max"].into_iter().filter_map(|name| {
        fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse().ok()
    });
    of_kernel.chain(process::getrlimit(Resource::Nproc).current).min().unwrap_or(1 << 15)
}

fn lower(resource: Resource, limit: u64) -> io::Result<()> {
    let limit = Some(process::getrlimit(resource).maximum.map_or(limit, |old| old.min(limit)));
    Ok(process::setrlimit(resource, Rlimit { current: limit, maximum: limit })?)
}
