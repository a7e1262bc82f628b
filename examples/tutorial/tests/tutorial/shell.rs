//! The reader's terminal.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

/// The line that follows the output of each command.
const END: &str = "the command has ended\n";

/// A shell that keeps its variables and jobs between commands. Dropping it kills them all.
pub(crate) struct Shell {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Shell {
    pub(crate) fn start(mut bash: Command) -> Self {
        bash.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        // Its own reports of killed jobs differ from shell to shell, so the pages leave them out.
        let mut child = bash.stderr(Stdio::null()).spawn().expect("bash is installed");
        let output = BufReader::new(child.stdout.take().unwrap());
        Self { child, output }
    }

    /// Runs a command, and returns all that it prints.
    pub(crate) async fn run(&mut self, command: &str) -> String {
        let errors = if command.starts_with("kill ") { "/dev/null" } else { "&1" };
        let script = format!("{{ {command}\n}} </dev/null 2>{errors}\nprintf '{END}'\n");
        self.child.stdin.as_mut().unwrap().write_all(script.as_bytes()).await.unwrap();
        let mut output = String::new();
        while !output.ends_with(END) {
            let bytes = self.output.read_line(&mut output).await.unwrap();
            assert_ne!(bytes, 0, "the shell has ended in `{command}`:\n{output}");
        }
        output.replace(END, "")
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        if let Some(group) = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
