//! A PostgreSQL server for a single test, in its own temporary directory. Dropping it stops the
//! server and deletes the directory.

use std::ffi::OsStr;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use url::Url;

use super::template;
use crate::skip;

/// The name of the server's superuser.
const USER: &str = "umbel";
pub const PASSWORD: &str = "p@ss/word";

pub struct Server {
    binaries: PathBuf,
    /// The user and group that the server runs as. Set if the test runs as root, because PostgreSQL
    /// refuses to run as root.
    user: Option<(u32, u32)>,
    directory: TempDir,
    /// The loopback port that it listens on in addition to its socket.
    port: Option<u16>,
    /// Whether it syncs each commit to the disk.
    is_durable: bool,
    process: Option<Child>,
}

impl Server {
    /// Starts a server that only listens on a socket in its directory. Returns `None`, with a
    /// notice, if PostgreSQL is not installed. If `TEST_POSTGRES_BIN` is set, it must name an
    /// installation.
    pub fn start() -> Option<Self> {
        let mut server = Self::prepare()?;
        server.start_process();
        Some(server)
    }

    /// Starts a server for a benchmark, and waits until it is ready. It has PostgreSQL's default
    /// memory, and syncs each commit.
    pub fn start_durable() -> Self {
        let mut server = Self::prepare().expect("install PostgreSQL, or set TEST_POSTGRES_BIN");
        server.is_durable = true;
        server.recover();
        server
    }

    /// Starts a server that also listens on a loopback port, with password authentication and TLS.
    /// `certificate` and `key` are in PEM.
    pub fn start_with_tls(certificate: &str, key: &str) -> Option<Self> {
        let mut server = Self::prepare()?;
        for (name, text) in [("server.crt", certificate), ("server.key", key)] {
            let path = server.data().join(name);
            fs::write(&path, text).unwrap();
            server.chown(&path);
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
            fs::set_permissions(&path, private).unwrap();
        }
        // Another program may take the port before the server does. The server then exits, and the
        // next attempt uses another port.
        for _ in 0..10 {
            let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            server.port = Some(free);
            server.start_process();
            if server.is_listening() {
                return Some(server);
            }
        }
        panic!("no free port was found");
    }

    fn prepare() -> Option<Self> {
        let binaries = binaries_or_skip()?;
        let user = unprivileged();
        let directory = TempDir::new().unwrap();
        let server =
            Self { binaries, user, directory, port: None, is_durable: false, process: None };
        server.chown(server.directory.path());
        template::fill(&server.data(), &server.binaries, || server.initdb(), &|it| {
            server.chown(it)
        });
        Some(server)
    }

    fn initdb(&self) {
        let password = self.directory.path().join("password");
        fs::write(&password, PASSWORD).unwrap();
        self.chown(&password);
        let made = self
            .command("initdb")
            .args(["--username", USER, "--encoding", "UTF8", "--no-locale", "--no-sync"])
            .args(["--auth-local", "trust", "--auth-host", "scram-sha-256", "--pwfile"])
            .arg(&password)
            .arg("--pgdata")
            .arg(self.data())
            .output()
            .unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }

    /// Starts the server process.
    pub fn start_process(&mut self) {
        let log = fs::File::create(self.directory.path().join("log")).unwrap();
        let mut command = self.command("postgres");
        command.arg("-D").arg(self.data()).arg("-k").arg(self.directory.path());
        if !self.is_durable {
            // The data does not need to survive a crash of the machine, so `-F` turns off fsync.
            command.args(["-F", "-c", "max_connections=200", "-c", "shared_buffers=16MB"]);
        }
        match self.port {
            Some(port) => command
                .args(["-c", "listen_addresses=127.0.0.1", "-c", "ssl=on"])
                .args(["-p".to_owned(), port.to_string()]),
            None => command.args(["-c", "listen_addresses="]),
        };
        self.process = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// Stops the server and closes its connections (a fast shutdown). A server that has only just
    /// started may miss the signal, so it is sent until the process has ended.
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            while process.try_wait().unwrap().is_none() {
                let _ = kill_process(Pid::from_child(&process), Signal::INT);
                std::thread::yield_now();
            }
        }
    }

    /// Ends all processes of the server by SIGKILL, starts it again, and waits until it has
    /// recovered. Needs Linux.
    pub fn crash(&mut self) {
        // A stopped server starts no further child.
        self.freeze();
        let mut process = self.process.take().expect("the server is running");
        let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", process.id()));
        for child in children.unwrap().split_whitespace() {
            let _ = kill_process(Pid::from_raw(child.parse().unwrap()).unwrap(), Signal::KILL);
        }
        process.kill().and_then(|()| process.wait()).unwrap();
        self.recover();
    }

    /// Starts the server process, and waits until it accepts queries on its socket.
    fn recover(&mut self) {
        let mut is_ready = self.command("pg_isready");
        is_ready.args(["--quiet", "--dbname", self.url("postgres").as_str()]);
        for _ in 0..3000 {
            // The server refuses to start while a killed child still has its memory.
            if self.process.as_mut().is_none_or(|it| it.try_wait().unwrap().is_some()) {
                self.start_process();
            }
            if is_ready.status().unwrap().success() {
                return;
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "the server announces its start to nobody"
            )]
            std::thread::sleep(std::time::Duration::from_millis(40));
        }
        let log = fs::read_to_string(self.directory.path().join("log"));
        panic!("PostgreSQL does not start: {log:?}");
    }

    /// Starts an asynchronous streaming standby of this server, and waits until it accepts queries.
    pub fn start_standby(&mut self) -> Self {
        self.recover();
        let directory = TempDir::new().unwrap();
        self.chown(directory.path());
        let (binaries, user) = (self.binaries.clone(), self.user);
        let mut standby =
            Self { binaries, user, directory, port: None, is_durable: false, process: None };
        let backup = standby
            .command("pg_basebackup")
            .args(["--write-recovery-conf", "--no-sync", "--checkpoint=fast"])
            .args(["--dbname", self.url("postgres").as_str(), "--pgdata"])
            .arg(standby.data())
            .output()
            .unwrap();
        assert!(backup.status.success(), "{backup:?}");
        standby.recover();
        standby
    }

    /// Returns the directory of the server's socket.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Restarts the server as a replica of a primary that does not exist.
    pub fn become_a_replica(&mut self) {
        self.stop();
        let signal = self.data().join("standby.signal");
        fs::write(&signal, "").unwrap();
        self.chown(&signal);
        self.start_process();
    }

    /// Makes the server hang: it accepts no connections and does not respond.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        let process = self.process.as_ref().expect("the server is running");
        kill_process(Pid::from_child(process), signal).unwrap();
    }

    /// Returns the URL of a database through the server's socket.
    pub fn url(&self, database: &str) -> Url {
        let host = self.directory.path().display();
        let port = self.port.map(|port| format!("&port={port}")).unwrap_or_default();
        format!("postgres:///{database}?user={USER}&host={host}{port}").parse().unwrap()
    }

    /// Returns the URL of a database through TCP, with a host name and the password.
    pub fn url_by_tcp(&self, host: &str) -> Url {
        let port = self.port.expect("the server has a port");
        let mut url: Url = format!("postgres://{USER}@{host}:{port}/postgres").parse().unwrap();
        url.set_password(Some(PASSWORD)).unwrap();
        url
    }

    /// Waits until the server accepts connections or has exited. Returns `true` if it accepts
    /// connections.
    fn is_listening(&mut self) -> bool {
        let port = self.port.expect("the server has a port");
        loop {
            if std::net::TcpStream::connect(("127.0.0.1", port)).is_ok() {
                return true;
            }
            if self.process.as_mut().is_none_or(|it| it.try_wait().unwrap().is_some()) {
                return false;
            }
            std::thread::yield_now();
        }
    }

    /// Returns the server's data directory.
    pub fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn chown(&self, path: &Path) {
        if let Some((user, group)) = self.user {
            chown(path, Some(user), Some(group)).unwrap();
        }
    }

    /// Returns a command for one of the server's programs. It runs as the server's user, in the
    /// server's directory.
    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(self.binaries.join(program.as_ref()));
        command.stdin(Stdio::null()).current_dir(self.directory.path());
        if let Some((user, group)) = self.user {
            command.uid(user).gid(group);
        }
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(process) = &self.process {
            let _ = kill_process(Pid::from_child(process), Signal::CONT);
        }
        self.stop();
    }
}

/// Returns [`binaries`], and notes that the test is skipped if there are none.
pub fn binaries_or_skip() -> Option<PathBuf> {
    let found = binaries();
    if found.is_none() {
        skip("postgres", "install PostgreSQL, or set TEST_POSTGRES_BIN");
    }
    found
}

/// Returns the directory of the server's programs: the one in `TEST_POSTGRES_BIN`, or else one on
/// the search path or in Debian's location.
pub fn binaries() -> Option<PathBuf> {
    let is_complete = |it: &PathBuf| it.join("initdb").exists() && it.join("postgres").exists();
    if let Some(configured) = std::env::var_os("TEST_POSTGRES_BIN").map(PathBuf::from) {
        assert!(
            is_complete(&configured),
            "TEST_POSTGRES_BIN names {}, without a server",
            configured.display()
        );
        return Some(configured);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut directories: Vec<_> = std::env::split_paths(&path).collect();
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    directories.extend(versions.map(|version| version.path().join("bin")));
    // Follow a symbolic link on the path: the server finds its other files relative to the real
    // location.
    let found = directories.into_iter().find(is_complete)?;
    Some(found.join("postgres").canonicalize().ok()?.parent()?.to_owned())
}

/// Returns the user and group for a program that refuses to run as root, if the test runs as root.
pub(super) fn unprivileged() -> Option<(u32, u32)> {
    rustix::process::geteuid().is_root().then(|| (id("-u"), id("-g")))
}

/// Returns the numeric id of the user `postgres`, or of its group, which Debian's package creates.
fn id(which: &str) -> u32 {
    let output = Command::new("id").args([which, "postgres"]).output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    output
        .trim()
        .parse()
        .expect("there is a user postgres for a server, which refuses to run as root")
}
