//! A PostgreSQL server for a benchmark. It syncs each commit, and can be killed. It needs Linux.

use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

/// A server in a temporary directory, which listens only on a socket there. Dropping it removes both.
pub(crate) struct Server {
    binaries: PathBuf,
    /// The user and group of the server, if this process runs as root. PostgreSQL refuses that.
    user: Option<(u32, u32)>,
    directory: TempDir,
    process: Option<Child>,
}

impl Server {
    /// Starts the server in `TEST_POSTGRES_BIN`, or else the one that Debian has installed.
    pub(crate) fn start() -> Self {
        let installed = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let installed = installed.map(|version| version.path().join("bin")).max();
        let binaries = std::env::var_os("TEST_POSTGRES_BIN").map(PathBuf::from).or(installed);
        let binaries = binaries.expect("install PostgreSQL, or set TEST_POSTGRES_BIN");
        let (user, directory) =
            (geteuid().is_root().then(|| (id("-u"), id("-g"))), TempDir::new().unwrap());
        chown(directory.path(), user.map(|it| it.0), user.map(|it| it.1)).unwrap();
        let mut server = Self { binaries, user, directory, process: None };
        let options =
            ["--username=umbel", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"];
        let made = server.command("initdb").args(options).args(["-D", "data"]).output().unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        server.restart();
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("postgres:///postgres?user=umbel&host={}", self.directory.path().display())
    }

    /// Ends all processes of the server by SIGKILL.
    pub(crate) fn kill(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        // A stopped server starts no further child.
        let _ = kill_process(Pid::from_child(&process), Signal::STOP);
        let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", process.id()));
        let children = children.unwrap_or_default();
        for child in children.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)) {
            let _ = kill_process(child, Signal::KILL);
        }
        let _ = process.kill().and_then(|()| process.wait());
    }

    /// Starts the server again, and blocks until it has recovered.
    pub(crate) fn restart(&mut self) {
        let (directory, mut is_ready) =
            (self.directory.path().to_owned(), self.command("pg_isready"));
        is_ready
            .args(["--quiet", "--username=umbel", "--dbname=postgres", "--host"])
            .arg(&directory);
        for _ in 0..3000 {
            // The server refuses to start while a killed child still has its memory.
            if self.process.as_mut().is_none_or(|it| it.try_wait().unwrap().is_some()) {
                let log = File::create(directory.join("log")).unwrap();
                let mut command = self.command("postgres");
                command.args(["-D", "data", "-c", "listen_addresses=", "-k"]).arg(&directory);
                self.process =
                    Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
            }
            if is_ready.status().unwrap().success() {
                return;
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "the server announces its start to nobody"
            )]
            std::thread::sleep(Duration::from_millis(40));
        }
        panic!("PostgreSQL does not start: {:?}", fs::read_to_string(directory.join("log")));
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.binaries.join(program));
        if let Some((user, group)) = self.user {
            command.uid(user).gid(group);
        }
        command.current_dir(self.directory.path());
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Only a server that ends by itself frees its shared memory.
        if let Some(mut process) = self.process.take() {
            let _ = kill_process(Pid::from_child(&process), Signal::QUIT);
            let _ = process.wait();
        }
    }
}

/// Returns the number of the user `postgres`, or of its group.
fn id(which: &str) -> u32 {
    let output = Command::new("id").args([which, "postgres"]).output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("root needs a user `postgres`")
}
