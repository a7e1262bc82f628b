//! The keeper: the process that starts a worker, and cleans up after it.

use std::fs::{DirBuilder, File};
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use rustix::process::{self, Pid, PidfdFlags, Signal, WaitOptions};
use rustix::stdio;
use serde::{Deserialize, Serialize};

use crate::confine::cgroup::Cgroup;
use crate::confine::error::{At, Fault, Lack};
use crate::confine::user::User;
use crate::confine::{Inside, Medium, Role, Spec, Status, disk, frame, leftovers, sys};

/// The environment variable that makes the application's binary a keeper. It names the task.
pub(crate) const VARIABLE: &str = "UMBEL_WORKER";

/// The time between two measurements of a worker's files, if no file system limits them.
const MEASURE_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 250_000_000 };

/// The work of an isolated process.
#[derive(Clone, Copy, Debug)]
pub struct Task {
    /// A name that is unique in the program. Environment variables carry it to the process.
    pub name: &'static str,
    /// The path of the module whose function `enter` runs this task, for errors.
    pub module: &'static str,
    /// The function that runs once the process is isolated. It must not start threads.
    pub run: fn(Inside) -> io::Result<()>,
}

impl Task {
    /// The environment variable that names the task in a container or virtual machine.
    ///
    /// The binary must be the init process there. It then runs the task without a keeper.
    pub(crate) const GUEST_VARIABLE: &str = "UMBEL_GUEST";

    /// Runs the task and exits, if this process was started for it. Otherwise returns at once.
    ///
    /// Call it before the program starts a thread: first in `main`, or before `main`.
    pub fn enter(self) {
        let is_named = |variable| std::env::var_os(variable).is_some_and(|name| name == self.name);
        // The user who starts a privileged binary must not be able to give it orders.
        if sys::is_privileged_binary() {
            return;
        }
        if is_named(VARIABLE) {
            exit(keep(self));
        }
        if is_named(Self::GUEST_VARIABLE) && process::getpid().is_init() {
            exit(Inside::guest().and_then(self.run));
        }
    }
}

/// The application's order to a keeper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) spec: Spec,
    pub(crate) namespaces: bool,
    pub(crate) cgroup: Option<Cgroup>,
    pub(crate) directory: PathBuf,
    /// Whether the worker exits once it is isolated.
    pub(crate) is_probe: bool,
}

impl Order {
    pub(crate) fn remove_resources(&self) {
        self.cgroup.iter().for_each(Cgroup::remove);
        leftovers::remove_directory(&self.directory);
    }
}

/// A report to the application.
#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    /// Sent by the keeper when it runs, and then by the worker when it is isolated.
    Alive,
    Failed(Fault),
    Ended(Status),
}

fn exit(result: io::Result<()>) -> ! {
    if let Err(why) = &result {
        let _ = rustix::io::write(io::stderr(), format!("umbel-worker: {why}\n").as_bytes());
    }
    sys::exit(result.is_err().into())
}

fn keep(task: Task) -> io::Result<()> {
    sys::take_over_process()?;
    // The channel gets the lowest free descriptor, which is 3.
    let [channel, stdin] = receive_descriptors()?;
    let control = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    stdio::dup2_stdin(stdin)?;
    frame::write(&control, &Report::Alive)?;
    let order: Order = frame::read(&control)?;
    let user = User::choose();
    let ended = match prepare(&order, user).and_then(|disk| Ok((fork(&order, user)?, disk))) {
        Ok((None, disk)) => {
            // The worker must not keep access to the device below its file system.
            drop(disk);
            let inside = Inside::isolate(&order, user, channel.into());
            let report = inside
                .as_ref()
                .map_or_else(|why| Report::Failed(Fault::of(why)), |_| Report::Alive);
            frame::write(control, &report)?;
            return if order.is_probe { Ok(()) } else { inside.and_then(task.run) };
        }
        Ok((Some(worker), _disk)) => {
            drop(channel);
            supervise(worker, &control, &order)
        }
        Err(why) => Err(why),
    };
    // The application may be dead.
    let _ = frame::write(
        &control,
        &ended.map_or_else(|why| Report::Failed(Fault::of(&why)), Report::Ended),
    );
    order.remove_resources();
    Ok(())
}

fn receive_descriptors() -> io::Result<[OwnedFd; 2]> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut message = RecvAncillaryBuffer::new(&mut space);
    let flags = RecvFlags::CMSG_CLOEXEC | RecvFlags::DONTWAIT;
    if rustix::net::recvmsg(io::stdin(), &mut [IoSliceMut::new(&mut [0])], &mut message, flags)
        .is_ok()
        && let Some(RecvAncillaryMessage::ScmRights(descriptors)) = message.drain().next()
        && let Ok(descriptors) = descriptors.collect::<Vec<_>>().try_into()
    {
        return Ok(descriptors);
    }
    Err(io::Error::other(format!("no application started this worker: unset {VARIABLE}")))
}

/// Creates the worker's resources. Returns its disk, if it has one.
fn prepare(order: &Order, user: User) -> io::Result<Option<File>> {
    user.check_capabilities()?;
    process::umask(0o022.into());
    process::set_child_subreaper(Some(process::getpid()))?;
    if order.spec.role != Role::Engine {
        DirBuilder::new().mode(0o700).create(&order.directory).at(order.directory.display())?;
    }
    if let Some(cgroup) = &order.cgroup {
        cgroup.create(&order.spec.quota).lacking(Lack::Cgroup)?;
    }
    if order.spec.medium == Medium::Memory {
        return Ok(None);
    }
    disk::create(&order.directory, order.spec.quota.disk_bytes).lacking(Lack::Disk).map(Some)
}

fn fork(order: &Order, user: User) -> io::Result<Option<Pid>> {
    if !order.namespaces {
        return sys::fork(0);
    }
    let mut flags = libc::CLONE_NEWPID;
    if !user.was_root {
        flags |= libc::CLONE_NEWUSER;
    }
    // An engine has no system call that reaches the other namespaces, which are slow to create.
    if order.spec.role != Role::Engine {
        flags |= libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS;
    }
    match sys::fork(flags) {
        // A shortage is no reason to try weaker isolation.
        Err(why) if matches!(why.raw_os_error(), None | Some(libc::EAGAIN | libc::ENOMEM)) => {
            Err(why)
        }
        forked => forked.lacking(Lack::Namespaces),
    }
}

/// Waits until the worker or the application ends, and then kills all processes of the worker.
fn supervise(worker: Pid, control: &File, order: &Order) -> io::Result<Status> {
    let verdict = watch(worker, control, order);
    // The worker is not reaped yet, so no other process or group can have its id. Its descendants
    // end with its PID namespace. Without one, seccomp keeps them in its process group.
    let _ = process::kill_process(worker, Signal::KILL);
    let _ = process::kill_process_group(worker, Signal::KILL);
    if let Some(cgroup) = &order.cgroup {
        cgroup.lift_disk_limit();
    }
    let mut status = Status::Signal(libc::SIGKILL);
    while let Ok(Some((pid, ended))) = retry_on_intr(|| process::wait(WaitOptions::empty())) {
        if pid == worker {
            let signal = ended.terminating_signal().map_or(status, Status::Signal);
            status = ended.exit_status().map_or(signal, Status::Code);
        }
    }
    if status != Status::Code(0)
        && order.cgroup.as_ref().is_some_and(|group| group.memory_kills() > 0)
    {
        status = Status::OutOfMemory;
    }
    Ok(verdict?.unwrap_or(status))
}

fn watch(worker: Pid, control: &File, order: &Order) -> io::Result<Option<Status>> {
    let null = File::open("/dev/null")?;
    stdio::dup2_stdin(&null).and(stdio::dup2_stdout(&null)).and(stdio::dup2_stderr(&null))?;
    let worker = process::pidfd_open(worker, PidfdFlags::empty())?;
    let period = (!order.namespaces && order.spec.role == Role::Program).then_some(&MEASURE_EVERY);
    let mut events = [PollFd::new(&worker, PollFlags::IN), PollFd::new(control, PollFlags::IN)];
    // One file at the limit gets an error instead, so the sum may be a little larger.
    let bytes_max = order.spec.quota.disk_bytes.saturating_add(1 << 20);
    while retry_on_intr(|| poll(&mut events, period))? == 0 {
        if leftovers::measure(&order.directory, bytes_max).is_none() {
            return Ok(Some(Status::OutOfDisk));
        }
    }
    Ok(None)
}
