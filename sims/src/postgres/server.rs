//! The real processes of a simulated PostgreSQL.

use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Child;
use std::time::Duration;
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::backends::{Backends, STUCK_AFTER};
use super::control::SOCKET_VARIABLE;
use super::installation::{Installation, copy};
use crate::child::end_with_this_thread;

const SHIM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/shim.so"));

const DATA: &str = "data";

/// The interval of the check whether the server has started or ended.
const INTERVAL: Duration = Duration::from_millis(2);

/// The processes beside the backends do not follow the world. These settings leave them no work that a query could notice.
const SETTINGS: [&str; 16] = [
    "autovacuum=off",
    "bgwriter_lru_maxpages=0",
    "checkpoint_timeout=1d",
    "max_logical_replication_workers=0",
    "max_parallel_maintenance_workers=0",
    "max_parallel_workers_per_gather=0",
    "max_wal_size=100GB",
    "timezone=UTC",
    "listen_addresses=",
    "max_connections=300",
    // The rest only saves time and memory.
    "dynamic_shared_memory_type=mmap",
    "fsync=off",
    "full_page_writes=off",
    "jit=off",
    "log_min_messages=fatal",
    "shared_buffers=32MB",
];

/// A running server, in a temporary folder. Dropping it removes both.
pub(crate) struct Server {
    process: Child,
    folder: TempDir,
}

impl Server {
    /// Starts a server, on a copy of [kept](Self::keep) data or on an empty database. It also ends with the calling thread.
    pub(crate) fn start(seed: u64, kept: Option<&Path>) -> Result<(Self, Backends), String> {
        if SHIM.is_empty() {
            return Err(
                "umbel-sims could not link its library for the server: `cargo build -vv` shows why"
                    .into(),
            );
        }
        let installation = Installation::find()?;
        Self::start_of(&installation, seed, kept).map_err(|why| why.to_string())
    }

    /// Stops the server cleanly, and copies its data into a new folder. No connection may be open.
    pub(crate) fn keep(mut self, folder: &Path) -> io::Result<()> {
        kill_process(Pid::from_child(&self.process), Signal::INT)?;
        match poll(|| self.process.try_wait().transpose()).transpose()? {
            Some(status) if status.success() => {
                copy(&self.folder.path().join(DATA), folder, &|_| Ok(()))
            }
            _ => Err(io::Error::other("its shutdown has failed")),
        }
    }

    fn start_of(
        installation: &Installation,
        seed: u64,
        kept: Option<&Path>,
    ) -> io::Result<(Self, Backends)> {
        let folder = TempDir::with_prefix("umbel-postgres-")?;
        let [data, shim, control, log] =
            [DATA, "shim.so", "control", "log"].map(|it| folder.path().join(it));
        fs::write(&shim, SHIM)?;
        let listener = UnixListener::bind(&control)?;
        [folder.path(), &shim, &control].into_iter().try_for_each(|it| installation.give(it))?;
        match kept {
            Some(kept) => copy(kept, &data, &|it| installation.give(it))?,
            None => installation.create(&data)?,
        }
        let mut command = installation.command("postgres", folder.path());
        command.arg("-D").arg(&data).arg("-k").arg(folder.path());
        let since_18 = (installation.major >= 18).then_some("io_method=sync");
        command.args(SETTINGS.into_iter().chain(since_18).flat_map(|it| ["-c", it]));
        let output = fs::File::create(&log)?;
        command.env("LD_PRELOAD", &shim).env(SOCKET_VARIABLE, &control);
        command.stdout(output.try_clone()?).stderr(output);
        end_with_this_thread(&mut command, Signal::QUIT);
        let mut server = Self { process: command.spawn()?, folder };
        if let Err(why) = server.wait_until_ready(&data, &shim) {
            return Err(io::Error::other(format!("{why}\n{}", fs::read_to_string(log)?)));
        }
        let socket = server.folder.path().join(".s.PGSQL.5432");
        Ok((server, Backends::new(socket, listener, seed)))
    }

    fn wait_until_ready(&mut self, data: &Path, shim: &Path) -> Result<(), &'static str> {
        let started = poll(|| {
            if !matches!(self.process.try_wait(), Ok(None)) {
                return Some(Err("it has ended"));
            }
            // The eighth line has the status.
            let lock = fs::read_to_string(data.join("postmaster.pid")).ok()?;
            (lock.lines().nth(7)?.trim() == "ready").then_some(Ok(()))
        });
        started.unwrap_or(Err("it is not ready in time"))?;
        self.has_loaded(shim).then_some(()).ok_or(
            "it has not loaded the simulator's library: set TMPDIR to a folder without `noexec` and spaces",
        )
    }

    /// Returns `true` also if that is unknown. The first connection then fails after a long time.
    fn has_loaded(&self, library: &Path) -> bool {
        let maps = fs::read_to_string(format!("/proc/{}/maps", self.process.id()));
        let name = library.file_name().and_then(|it| it.to_str()).unwrap_or_default();
        maps.map_or(true, |it| it.lines().any(|line| line.ends_with(name)))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An immediate shutdown, which frees the shared memory.
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = kill_process(Pid::from_child(&self.process), Signal::QUIT);
            let _ = self.process.wait();
        }
    }
}

/// Repeats a check until it has a result, or the server is taken for stuck.
#[expect(clippy::disallowed_methods, reason = "the server announces neither its start nor its end")]
fn poll<T>(mut check: impl FnMut() -> Option<T>) -> Option<T> {
    (0..STUCK_AFTER.as_millis() / INTERVAL.as_millis()).find_map(|_| {
        std::thread::sleep(INTERVAL);
        check()
    })
}
