//! Runs the command line in real processes, which are killed when their test ends.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};

/// Maximum time of each wait. It is far longer than any of them needs, even on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);

/// Returns a command that runs `umbel` without settings from the environment.
pub(crate) fn umbel(arguments: &[&str]) -> Command {
    allow_signals();
    let mut command = Command::new(env!("CARGO_BIN_EXE_umbel"));
    command.args(arguments).env_remove("RUST_LOG").stdin(Stdio::null());
    // Keep the sockets of these nodes apart from those of the user's own.
    command.env(
        "UMBEL_RUN_DIR",
        std::env::temp_dir().join(format!("umbel-tests-{}", rustix::process::geteuid().as_raw())),
    );
    command
}

/// Lets child processes receive SIGINT and SIGHUP, even if the tests ignore them, as under `nohup … &`.
/// A child inherits an ignored signal, but not a handler.
fn allow_signals() {
    use tokio::signal::unix::{SignalKind, signal};
    use umbel_actors::Signal::{Hangup, Interrupt};
    for (which, kind) in [(Interrupt, SignalKind::interrupt()), (Hangup, SignalKind::hangup())] {
        if which.is_ignored() {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
            let _entered = runtime.enter();
            drop(signal(kind).unwrap());
        }
    }
}

/// Runs a command and returns its output.
pub(crate) fn run(mut command: Command) -> Output {
    let (sender, ended) = mpsc::channel();
    std::thread::spawn(move || sender.send(command.output().unwrap()));
    ended.recv_timeout(DEADLINE).expect("the command ends in time")
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// A running process whose standard output is read line by line.
pub(crate) struct Running {
    child: Child,
    lines: Receiver<String>,
    /// The lines so far.
    output: Vec<String>,
    /// The lines of standard error, until the process and all its children have closed it.
    errors: Receiver<String>,
    /// The text from standard error so far.
    log: String,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let errors = lines(child.stderr.take().unwrap());
        let lines = lines(child.stdout.take().unwrap());
        Self { child, lines, output: Vec::new(), errors, log: String::new() }
    }

    /// Waits until the text from standard error contains `part`.
    pub(crate) fn logs(&mut self, part: &str) {
        let began = tokio::time::Instant::now();
        while !self.log.contains(part) {
            assert!(self.read_log(began), "no {part:?} in {}", self.log);
        }
    }

    /// Adds a line to the log, within the deadline of a wait. Returns `false` at its end.
    fn read_log(&mut self, began: tokio::time::Instant) -> bool {
        match self.errors.recv_timeout(DEADLINE.saturating_sub(began.elapsed())) {
            Ok(line) => self.log.extend([&line, "\n"]),
            Err(RecvTimeoutError::Disconnected) => return false,
            Err(RecvTimeoutError::Timeout) => {
                panic!("a process still runs, with this log: {}", self.log)
            }
        }
        true
    }

    /// Waits for a line that contains `part`.
    pub(crate) fn line(&mut self, part: &str) -> String {
        loop {
            let Ok(line) = self.lines.recv_timeout(DEADLINE) else {
                panic!("no line with {part:?} in {:#?}", self.output);
            };
            self.output.push(line.clone());
            if line.contains(part) {
                return line;
            }
        }
    }

    /// Returns the lines so far.
    pub(crate) fn output(&self) -> &[String] {
        &self.output
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        // Read standard output until it closes, then wait for the process.
        while self.lines.recv_timeout(DEADLINE).is_ok() {}
        self.child.wait().unwrap()
    }

    /// Waits until this process and all processes that it has started have ended. Returns their
    /// text from standard error, which they share.
    pub(crate) fn all_gone(&mut self) -> String {
        let began = tokio::time::Instant::now();
        while self.read_log(began) {}
        self.log.clone()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn lines(pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        for line in BufReader::new(pipe).lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    lines
}

/// A process that was started by another one.
pub(crate) struct ChildProcess {
    pid: Pid,
    ended: OwnedFd,
}

impl ChildProcess {
    pub(crate) fn new(pid: &str) -> Self {
        let pid = pid.parse().ok().and_then(Pid::from_raw).expect("a process id");
        let ended = pidfd_open(pid, PidfdFlags::empty()).expect("a running process");
        Self { pid, ended }
    }

    pub(crate) fn kill(&self) {
        kill_process(self.pid, Signal::KILL).unwrap();
    }

    /// Returns whether the process has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.ends_within(Duration::ZERO)
    }

    /// Waits until the process has ended, and returns whether it did in time. This is needed even
    /// after its pipes have closed, because that happens slightly earlier.
    pub(crate) fn ends(&self) -> bool {
        self.ends_within(DEADLINE)
    }

    fn ends_within(&self, time: Duration) -> bool {
        let time = time.try_into().expect("the time is a few minutes at most");
        poll(&mut [PollFd::new(&self.ended, PollFlags::IN)], Some(&time)).unwrap() == 1
    }
}

/// Writes a file and returns its path.
pub(crate) fn file(directory: &Path, name: &str, text: impl AsRef<[u8]>) -> PathBuf {
    let path = directory.join(name);
    fs::write(&path, text).unwrap();
    path
}

/// Repeats `look` until it returns a value. Its error describes what it saw instead.
pub(crate) fn until<T>(mut look: impl FnMut() -> Result<T, String>) -> T {
    let began = tokio::time::Instant::now();
    loop {
        match look() {
            Ok(value) => return value,
            Err(seen) => assert!(began.elapsed() < DEADLINE, "{seen}"),
        }
        std::thread::park_timeout(Duration::from_millis(100));
    }
}

/// Repeats `look` until its text has all `parts`.
pub(crate) fn until_text(parts: &[&str], mut look: impl FnMut() -> String) -> String {
    until(|| {
        let text = look();
        if parts.iter().all(|part| text.contains(part)) {
            Ok(text)
        } else {
            Err(format!("not all of {parts:?} in {text}"))
        }
    })
}

/// Sends a request of HTTP/1.0, given without that word, and returns the response from its status on.
pub(crate) fn http(address: &str, request: &str, (headers, body): (&[&str], &str)) -> String {
    let (mut stream, mut response) =
        (std::net::TcpStream::connect(address).unwrap(), String::new());
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let request =
        format!("{request} HTTP/1.0\r\n{headers}content-length: {}\r\n\r\n{body}", body.len());
    std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
    stream.read_to_string(&mut response).unwrap();
    response["HTTP/1.0 ".len()..].to_owned()
}
