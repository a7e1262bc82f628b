//! Erlang's processes, in an Erlang system of their own.

use std::process::{Command, Stdio};
use std::time::Duration;

use crate::harness::Sample;

const PEER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/peer.escript");
const WORKLOAD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/workload.escript");

pub(crate) fn is_installed() -> bool {
    let mut command = Command::new("sh");
    command.args(["-c", "command -v escript"]).stdout(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Runs one round of messages to one process.
pub(crate) fn run(operation: &str, tasks: u64, ops: u64) -> Sample {
    let elapsed = measure([PEER, operation, &tasks.to_string(), &ops.to_string()]);
    Sample::without_details(ops / tasks * tasks, elapsed)
}

/// Runs one round of a workload. `send` is `cast` for gen_servers, or `send` for plain processes.
pub(crate) fn run_workload(name: &str, send: &str, ops: u64) -> Sample {
    Sample::without_details(ops, measure([WORKLOAD, name, send, &ops.to_string()]))
}

/// Runs a script. It measures its work without the start of the Erlang system.
fn measure(arguments: [&str; 4]) -> Duration {
    let mut command = Command::new("escript");
    command.args(arguments).stderr(Stdio::inherit());
    let output = command.output().expect("escript is installed");
    let nanos = String::from_utf8_lossy(&output.stdout).trim().parse();
    Duration::from_nanos(nanos.expect("the script prints the nanoseconds that it measured"))
}
