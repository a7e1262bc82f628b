//! The backends of a simulated PostgreSQL: its processes that serve connections. One of them runs at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::sync::Notify;

use super::control::{Report, Resume};
use super::observer::Observer;
use crate::chance::Chance;
use crate::kernel::unsimulated;

/// Maximum real time for which a backend runs without a wait. A run itself is taken for stuck after a minute.
pub(super) const STUCK_AFTER: Duration = Duration::from_secs(45);

/// The purpose of the server's random numbers.
const POSTGRES: u64 = u64::MAX - 9;

/// The backends of one server.
pub(crate) struct Backends {
    socket: PathBuf,
    /// The socket at which each new backend asks for its turn.
    listener: UnixListener,
    chance: Chance,
    /// The monotonic time and the wall clock's offset, in microseconds.
    now: u64,
    epoch: u64,
    all: BTreeMap<Id, Backend>,
    opened: u64,
    /// A number that grows with each commit.
    commits: u64,
    /// The backend of the simulator's own queries.
    pub(super) observer: Option<Observer>,
}

/// The number of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(pub(super) u64);

/// The effects of a backend that its client has not seen.
#[derive(Default)]
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    pub(super) has_committed: bool,
    pub(super) has_ended: bool,
}

struct Backend {
    client: UnixStream,
    control: UnixStream,
    input: Vec<u8>,
    /// True if the client has closed the connection. The backend learns that after its input.
    is_closed: bool,
    output: Output,
    deadline: u64,
    changed: Arc<Notify>,
}

impl Backends {
    pub(super) fn new(socket: PathBuf, listener: UnixListener, seed: u64) -> Self {
        let (chance, all) = (Chance::of(seed, &[POSTGRES]), BTreeMap::new());
        Self {
            socket,
            listener,
            chance,
            now: 0,
            epoch: 0,
            all,
            opened: 0,
            commits: 0,
            observer: None,
        }
    }

    pub(crate) fn commits(&self) -> u64 {
        self.commits
    }

    /// Sets the server's clocks to those of its machine.
    pub(super) fn set_time(&mut self, monotonic: Duration, wall: Duration) {
        self.now = self.now.max(monotonic.as_micros() as u64);
        self.epoch = wall.saturating_sub(monotonic).as_micros() as u64;
    }

    /// Opens a connection. The result is notified after each run of its backend.
    pub(super) fn open(&mut self) -> io::Result<(Id, Arc<Notify>)> {
        let (client, control) = unsimulated(|| {
            let client = UnixStream::connect(&self.socket)?;
            client.set_nonblocking(true)?;
            SockRef::from(&self.listener).set_read_timeout(Some(STUCK_AFTER))?;
            let control = self.listener.accept().map_err(stuck)?.0;
            control.set_read_timeout(Some(STUCK_AFTER))?;
            io::Result::Ok((client, control))
        })?;
        self.opened += 1;
        let (id, (input, output, changed)) = (Id(self.opened), Default::default());
        let backend = Backend {
            client,
            control,
            input,
            is_closed: false,
            output,
            deadline: u64::MAX,
            changed,
        };
        let changed = backend.changed.clone();
        self.all.insert(id, backend);
        self.run(id).map(|()| (id, changed))
    }

    pub(super) fn send(&mut self, id: Id, bytes: &[u8]) -> io::Result<()> {
        self.backend(id).input.extend(bytes);
        self.run(id)
    }

    /// Closes the client's end. The backend ends when it notices that.
    pub(super) fn close(&mut self, id: Id) -> io::Result<()> {
        self.backend(id).is_closed = true;
        self.run(id)
    }

    pub(super) fn take_output(&mut self, id: Id) -> Output {
        let output = &mut self.backend(id).output;
        std::mem::replace(output, Output { has_ended: output.has_ended, ..Output::default() })
    }

    /// Forgets a backend that has ended.
    pub(super) fn remove(&mut self, id: Id) {
        self.all.remove(&id);
    }

    /// Returns the monotonic time of a backend's next timeout.
    pub(super) fn deadline(&mut self, id: Id) -> Duration {
        Duration::from_micros(self.backend(id).deadline)
    }

    /// Runs a backend, and all that it wakes, until each of them waits. The seed chooses their order.
    pub(super) fn run(&mut self, first: Id) -> io::Result<()> {
        let mut due = BTreeSet::from([first]);
        while let Some(&id) = due.iter().nth(self.chance.below(due.len())) {
            let resume = Resume { now: self.now, epoch: self.epoch, seed: self.chance.next() };
            let report = unsimulated(|| self.backend(id).resume(resume))?;
            self.now = self.now.max(report.now);
            self.commits += u64::from(report.has_committed);
            if report.has_signalled {
                due.extend(self.all.keys());
            }
            if !report.has_run {
                due.remove(&id);
            }
        }
        Ok(())
    }

    fn backend(&mut self, id: Id) -> &mut Backend {
        self.all.get_mut(&id).expect("a backend stays until its connection removes it")
    }
}

impl Backend {
    /// Passes the input on, lets the process run until it waits, and collects its output.
    fn resume(&mut self, resume: Resume) -> io::Result<Report> {
        if self.output.has_ended {
            return Ok(Report::default());
        }
        // If the socket is full, the backend runs and is resumed again. If it is closed, the backend ends.
        let written =
            if self.input.is_empty() { 0 } else { self.client.write(&self.input).unwrap_or(0) };
        self.input.drain(..written);
        if self.is_closed && self.input.is_empty() {
            let _ = self.client.shutdown(Shutdown::Write);
        }
        let report = match resume.send(&self.control).and_then(|()| Report::receive(&self.control))
        {
            Ok(report) => report,
            Err(why) if why.kind() == ErrorKind::WouldBlock => return Err(stuck(why)),
            // Its end has freed its locks, and may have followed a commit.
            Err(_) => {
                self.output.has_ended = true;
                Report {
                    has_run: true,
                    has_signalled: true,
                    has_committed: true,
                    ..Report::default()
                }
            }
        };
        if report.has_run {
            // This ends with an error when the socket is empty.
            let _ = self.client.read_to_end(&mut self.output.bytes);
        }
        self.output.has_committed |= report.has_committed && !self.output.has_ended;
        if report.has_run || report.deadline != self.deadline {
            self.changed.notify_waiters();
        }
        self.deadline = report.deadline;
        Ok(report)
    }
}

fn stuck(why: io::Error) -> io::Error {
    let what = format!(
        "a process of PostgreSQL has neither answered nor waited for {STUCK_AFTER:?} of real time"
    );
    if why.kind() == ErrorKind::WouldBlock { io::Error::other(what) } else { why }
}
