//! The operating system of one simulated process: its threads, sockets and file locks.
//!
//! [`libc_names`](crate::ambient) passes the calls of unchanged code to the kernel of the calling thread.
//!
//! **Invariant:** one thread of a world runs at a time. While the kernel answers a call, its own calls go to libc.

mod address;
mod files;
mod idle;
mod relay;
mod socket;
#[cfg(feature = "app")]
mod statements;
mod threads;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Handle};

use self::files::{FileId, Lock};
use self::idle::Parking;
pub(crate) use self::socket::Socket;
#[cfg(feature = "app")]
pub(crate) use self::statements::Statement;
use self::threads::Threads;
pub(crate) use self::threads::{Thread, Wait};
use crate::chance::Chance;
use crate::context::CONTEXT;
use crate::network::Place;
use crate::shared::Shared;

/// The purpose of the kernel's random numbers.
const KERNEL: u64 = u64::MAX - 6;

/// The resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);

/// The operating system of one process.
pub(crate) struct Kernel {
    shared: Arc<Shared>,
    place: Place,
    /// True if no thread outside the world can hold a lock.
    is_alone: bool,
    /// `None` once the process has ended.
    runtime: Mutex<Option<Handle>>,
    chance: Mutex<Chance>,
    threads: Mutex<Threads>,
    parking: Parking,
    has_had_threads: AtomicBool,
    has_had_children: AtomicBool,
    descriptors: Mutex<BTreeMap<RawFd, Open>>,
    record_locks: Mutex<BTreeMap<FileId, Arc<Lock>>>,
}

/// The meaning of a file descriptor that the kernel knows.
#[derive(Clone)]
enum Open {
    Socket(Arc<Socket>),
    /// A file with a lock of `flock`, which ends with its last descriptor.
    Locked(Arc<Lock>),
    /// A file with locks of `fcntl`, which end with any of its descriptors.
    Records(FileId),
}

/// A thread that calls its kernel.
pub(crate) struct Caller {
    pub(crate) kernel: Arc<Kernel>,
    /// `None` on the thread of the world, which runs the runtimes of all processes.
    thread: Option<Arc<Thread>>,
}

/// Restores the previous caller of this thread when dropped.
pub(crate) struct Entered(Option<Caller>);

impl Kernel {
    /// Gives the runtimes of a builder sockets, and lets them share their time with threads.
    pub(crate) fn prepare(builder: &mut Builder) {
        // All simulated processes share the descriptors of one real process. The usual limit is for one.
        let limit = getrlimit(Resource::Nofile);
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
        builder.enable_io().on_thread_park(|| _ = Caller::with(Caller::parks));
        // With a longer interval, the order of tasks would depend on the number of wake-ups, which a real signal raises.
        builder.global_queue_interval(1);
    }

    pub(crate) fn new(shared: Arc<Shared>, place: Place, runtime: Handle) -> Arc<Self> {
        let chance = Chance::new(shared.network().draw(place, KERNEL));
        let is_alone = shared.fleet().is_alone;
        Arc::new(Self {
            shared,
            place,
            is_alone,
            runtime: Mutex::new(Some(runtime)),
            chance: Mutex::new(chance),
            threads: Mutex::default(),
            parking: Parking::default(),
            has_had_threads: AtomicBool::new(false),
            has_had_children: AtomicBool::new(false),
            descriptors: Mutex::default(),
            record_locks: Mutex::default(),
        })
    }

    /// Makes this kernel answer the calls of the world's thread.
    pub(crate) fn enter(self: &Arc<Self>) -> Entered {
        Entered(set_caller(Some(Caller { kernel: self.clone(), thread: None })))
    }

    pub(crate) fn has_had_threads(&self) -> bool {
        self.has_had_threads.load(Ordering::Relaxed)
    }

    /// Releases the sockets and the locks of a process that has ended.
    pub(crate) fn stop(&self) {
        self.runtime.lock().take();
        self.descriptors.lock().clear();
        self.record_locks.lock().clear();
    }

    /// Returns the runtime. Fails if the process has ended.
    pub(crate) fn runtime(&self) -> io::Result<Handle> {
        self.runtime.lock().clone().ok_or(error(libc::EIO))
    }

    /// Notes that a descriptor was duplicated.
    pub(crate) fn duplicated(&self, old: RawFd, new: RawFd) {
        let mut descriptors = self.descriptors.lock();
        if let Some(open) = descriptors.get(&old).cloned() {
            descriptors.insert(new, open);
        }
    }

    /// Notes that a descriptor is about to be closed.
    pub(crate) fn closes(&self, descriptor: RawFd) {
        let open = self.descriptors.lock().remove(&descriptor);
        if let Some(Open::Records(file)) = open {
            self.record_locks.lock().remove(&file);
        }
    }

    /// Fails under [`check`](crate::check()), because a child process has the real time and network.
    pub(crate) fn may_spawn(&self) -> io::Result<()> {
        if !self.shared.fleet().is_checked {
            self.has_had_children.store(true, Ordering::Relaxed);
            return Ok(());
        }
        Err(self.refuse(
            libc::EPERM,
            "a child process was refused: the world cannot simulate it".into(),
        ))
    }

    /// Notes why the world cannot serve a call, for the report of a failure.
    fn explain(&self, why: String) {
        self.shared.network().note(format_args!("m{} {why}", self.place.machine));
        self.shared.turns().history.refused.get_or_insert(why);
    }

    /// Explains why a call fails, and returns its error.
    fn refuse(&self, code: i32, why: String) -> io::Error {
        self.explain(why);
        error(code)
    }
}

impl Caller {
    /// Runs `answer` if this thread belongs to a simulated process, and is not in its kernel already.
    pub(crate) fn with<R>(answer: impl FnOnce(&Self) -> Option<R>) -> Option<R> {
        let entered = Entered(set_caller(None));
        answer(entered.0.as_ref()?)
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        set_caller(self.0.take());
    }
}

/// Runs `work` with the real sockets and files, also within a simulated process.
pub(crate) fn unsimulated<R>(work: impl FnOnce() -> R) -> R {
    let _entered = Entered(set_caller(None));
    work()
}

fn set_caller(caller: Option<Caller>) -> Option<Caller> {
    CONTEXT.with(|it| it.caller.replace(caller))
}

pub(crate) fn error(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}
