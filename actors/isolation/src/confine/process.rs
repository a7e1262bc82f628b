//! The application's handle of an isolated process.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::num::NonZeroU64;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::Duration;
use std::{env, fmt};

use parking_lot::Mutex;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedWriteHalf, pipe};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::confine::cgroup::{self, Cgroup};
use crate::confine::error::Unstarted;
use crate::confine::keeper::{self, Order, Report};
use crate::confine::{Host, StartError, Usage, disk, frame};

const START_WITHIN: Duration = Duration::from_secs(30);
const REPORT_BYTES_MAX: usize = 1 << 16;

/// A process that has just started, and the application's ends of its descriptors.
#[derive(Debug)]
pub struct Started {
    /// The process.
    pub process: Process,
    /// The other end of [`Inside::channel`](crate::confine::Inside::channel).
    pub channel: UnixStream,
    /// Its standard input.
    pub stdin: pipe::Sender,
    /// Its standard output.
    pub stdout: pipe::Receiver,
    /// Its standard error.
    pub stderr: pipe::Receiver,
}

/// The way in which a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// It exited with this code.
    Code(i32),
    /// This signal ended it.
    Signal(i32),
    /// It failed after its cgroup had reached the memory limit.
    OutOfMemory,
    /// It was killed because its files exceeded the limit. Only without namespaces.
    OutOfDisk,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "exited with status {code}"),
            Self::Signal(signal) => write!(f, "was ended by signal {signal}"),
            Self::OutOfMemory => f.write_str("ran out of memory"),
            Self::OutOfDisk => f.write_str("exceeded its disk limit"),
        }
    }
}

/// An isolated process. Dropping it kills it and its descendants, and removes their resources.
#[derive(Debug)]
pub struct Process {
    // Declared first, so that the socket closes before the host can wait for the keeper.
    control: Mutex<Option<OwnedWriteHalf>>,
    status: watch::Receiver<Option<Status>>,
    keeper: Keeper,
}

#[derive(Debug)]
struct Keeper {
    child: Option<Child>,
    has_answered: bool,
    order: Order,
    host: Host,
}

impl Drop for Keeper {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            if !self.has_answered {
                // It has no order yet, and may be running the application's `main`.
                let _ = child.kill();
            }
            self.host.reap(child, self.order.clone());
        }
    }
}

impl Process {
    pub(crate) async fn start(host: Host, order: Order) -> Result<Started, Unstarted> {
        let task = host.task;
        let (control, their_control) = net::UnixStream::pair()?;
        let (channel, their_channel) = net::UnixStream::pair()?;
        let (their_stdin, stdin) = io::pipe()?;
        let ((stdout, their_stdout), (stderr, their_stderr)) = (io::pipe()?, io::pipe()?);
        pass(&control, [their_channel.into(), their_stdin.into()])?;

        let mut command = Command::new("/proc/self/exe");
        command.arg0("umbel-worker").env_clear().env(keeper::VARIABLE, task.name);
        command.envs(env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
        // In a group of its own, the keeper outlives a Ctrl-C and can clean up.
        command.process_group(0);
        command.stdin(OwnedFd::from(their_control)).stdout(their_stdout).stderr(their_stderr);
        let spawn = move || {
            command.spawn().map(|child| Keeper {
                child: Some(child),
                has_answered: false,
                order,
                host,
            })
        };
        let mut keeper = tokio::task::spawn_blocking(spawn).await.map_err(io::Error::other)??;

        let (mut reports, mut control) = register(control)?.into_split();
        let first = timeout(START_WITHIN, frame::receive(&mut reports, REPORT_BYTES_MAX)).await;
        keeper.has_answered = matches!(first, Ok(Ok(Report::Alive)));
        if !keeper.has_answered {
            return Err(Unstarted::Other(match keeper.order.is_probe {
                true => StartError::WorkerMissing(task.module),
                false => StartError::Failed("the worker did not answer".into()),
            }));
        }
        frame::send(&mut control, &keeper.order).await?;
        let second = timeout(START_WITHIN, frame::receive(&mut reports, REPORT_BYTES_MAX)).await;
        match second.map_err(io::Error::from)?? {
            Report::Alive => {}
            Report::Failed(why) => return Err(Unstarted::Reported(why)),
            Report::Ended(status) => {
                return Err(Unstarted::Other(StartError::Failed(format!("the worker {status}"))));
            }
        }
        let (ended, status) = watch::channel(None);
        let cgroup = keeper.order.cgroup.clone();
        tokio::spawn(async move {
            if let Ok(Report::Ended(status)) = frame::receive(&mut reports, REPORT_BYTES_MAX).await
            {
                ended.send_replace(Some(status));
                // The keeper exits when it has removed the resources.
                let _ = reports.read_u8().await;
            } else if let Some(cgroup) = cgroup {
                // The keeper was killed, and a worker can decline to die with it.
                cgroup.kill();
            }
        });
        Ok(Started {
            process: Self { control: Mutex::new(Some(control)), status, keeper },
            channel: register(channel)?,
            stdin: pipe::Sender::from_owned_fd(stdin.into())?,
            stdout: pipe::Receiver::from_owned_fd(stdout.into())?,
            stderr: pipe::Receiver::from_owned_fd(stderr.into())?,
        })
    }

    /// Returns whether the process is known to have ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.status.borrow().is_some() || self.status.has_changed().is_err()
    }

    /// Waits until the process and its descendants have ended.
    pub fn ended(&self) -> impl Future<Output = Status> + Send + use<> {
        let mut status = self.status.clone();
        async move {
            let status = status.wait_for(Option::is_some).await.ok().and_then(|status| *status);
            // The kernel kills the worker if its keeper dies.
            status.unwrap_or(Status::Signal(libc::SIGKILL))
        }
    }

    /// Kills the process and its descendants, and waits until their resources are removed.
    pub async fn kill(&self) {
        drop(self.control.lock().take());
        let _ = self.status.clone().wait_for(|_| false).await;
    }

    /// Stops the process and its descendants. Returns `false` if there is no cgroup that can.
    pub(crate) async fn freeze(&self) -> io::Result<bool> {
        let Some(group) = self.cgroup().and_then(Cgroup::unified) else { return Ok(false) };
        cgroup::set(group, "cgroup.freeze", 1)?;
        // A process that takes longer is in the kernel, and stops before it runs its own code again.
        for _ in 0..10 {
            if cgroup::get(group, "cgroup.events", "frozen ") == 1 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(true)
    }

    /// Continues a frozen process. Returns `false` if there is no cgroup that can.
    pub(crate) fn thaw(&self) -> io::Result<bool> {
        let Some(group) = self.cgroup().and_then(Cgroup::unified) else { return Ok(false) };
        cgroup::set(group, "cgroup.freeze", 0).map(|()| true)
    }

    /// Limits the reads of the process's [own disk](crate::confine::Medium), and its writes. `None` lifts the limit.
    ///
    /// # Errors
    /// Returns an error if the process has no such disk, or has ended.
    pub(crate) fn limit_disk(&self, bytes_per_s: Option<NonZeroU64>) -> io::Result<()> {
        let device = disk::number(&self.keeper.order.directory)?;
        let group = self.cgroup().and_then(Cgroup::of_disks).ok_or(io::ErrorKind::Unsupported)?;
        cgroup::limit_disk(group, &device, bytes_per_s)
    }

    /// Gives the host's other processes precedence on busy processors. Needs a cgroup.
    pub fn demote(&self) {
        // This fails only if the process has ended.
        let _ = self.cgroup().map(|group| group.set_weight(2));
    }

    /// Gives this process precedence over the host's others on busy processors. Needs a cgroup.
    pub fn promote(&self) {
        let _ = self.cgroup().map(|group| group.set_weight(10_000));
    }

    /// Returns the resources in use. Needs a cgroup.
    #[must_use]
    pub(crate) fn usage(&self) -> Option<Usage> {
        self.cgroup().map(Cgroup::usage)
    }

    /// Returns the number of processes that were killed for lack of memory. Needs a cgroup.
    #[must_use]
    pub(crate) fn memory_kills(&self) -> Option<u64> {
        self.cgroup().map(Cgroup::memory_kills)
    }

    fn cgroup(&self) -> Option<&Cgroup> {
        self.keeper.order.cgroup.as_ref()
    }
}

fn register(socket: net::UnixStream) -> io::Result<UnixStream> {
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// Passes descriptors over a socket. Inheriting them would need a slow fork of the application.
fn pass(socket: &net::UnixStream, descriptors: [OwnedFd; 2]) -> io::Result<()> {
    let descriptors = descriptors.each_ref().map(AsFd::as_fd);
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut message = SendAncillaryBuffer::new(&mut space);
    message.push(SendAncillaryMessage::ScmRights(&descriptors));
    rustix::net::sendmsg(socket, &[IoSlice::new(&[0])], &mut message, SendFlags::NOSIGNAL)?;
    Ok(())
}
