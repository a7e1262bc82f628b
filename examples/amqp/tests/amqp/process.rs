//! A child process that can be stopped and started again.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use umbel_testkit::until;

use crate::GUARD;

/// A running program with a folder of its own. Dropping it kills it.
pub(crate) struct Process {
    pub(crate) child: Child,
    command: Command,
    log: PathBuf,
}

impl Process {
    /// Starts a program in `folder`, with only these variables and the path.
    pub(crate) fn start(folder: &Path, words: &[&str], variables: &[(&str, &str)]) -> Self {
        std::fs::create_dir_all(folder).unwrap();
        let log = folder.join("output");
        let output = File::options().create(true).append(true).open(&log).unwrap();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(folder).env_clear();
        command.env("PATH", "/usr/bin:/bin").env("HOME", folder).envs(variables.iter().copied());
        command.stdin(Stdio::piped()).stdout(output.try_clone().unwrap()).stderr(output);
        let child = command.spawn().unwrap_or_else(|why| panic!("{}: {why}", words[0]));
        Self { child, command, log }
    }

    pub(crate) fn start_again(&mut self) {
        self.child = self.command.spawn().unwrap();
    }

    /// Sends SIGKILL, and waits for the exit.
    pub(crate) fn kill(&mut self) {
        assert_eq!(self.child.try_wait().unwrap(), None, "the process has exited by itself");
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends SIGTERM, and waits for a clean exit.
    pub(crate) async fn stop(&mut self) {
        self.signal("TERM");
        until(GUARD, "the process exits", async || self.child.try_wait().unwrap().is_some()).await;
        assert!(self.child.wait().unwrap().success(), "the exit was not clean");
    }

    pub(crate) fn signal(&self, name: &str) {
        let kill = format!("kill -{name} {}", self.child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let output = self.output();
            let lines: Vec<_> = output.lines().collect();
            let last = lines[lines.len().saturating_sub(20)..].join("\n");
            println!("--- {}\n{last}", self.log.display());
        }
    }
}
