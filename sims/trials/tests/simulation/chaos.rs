//! `umbel-sim chaos` as a user runs it, with real processes. None of them may be left.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tempfile::TempDir;
use tokio::time::Instant;

/// Maximum time for each wait in these tests.
const SOON: Duration = Duration::from_secs(60);

/// A run, with its own directory for temporary files.
struct Run {
    directory: TempDir,
    child: Child,
}

/// The result of a run.
struct Done {
    status: ExitStatus,
    out: Vec<String>,
    told: Vec<String>,
    /// The ids of the processes that the run reported as started.
    processes: Vec<i32>,
}

impl Run {
    fn start(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_umbel-sim"))
            .arg("chaos")
            .args(arguments)
            .env("TMPDIR", directory.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        Self { directory, child }
    }

    /// Reads the output to its end, and calls `seen` for each line.
    fn finish(mut self, mut seen: impl FnMut(&str, Pid)) -> Done {
        let id = Pid::from_child(&self.child);
        let told = BufReader::new(self.child.stderr.take().unwrap());
        let told = std::thread::spawn(move || told.lines().map(Result::unwrap).collect::<Vec<_>>());
        let mut out = Vec::new();
        for line in BufReader::new(self.child.stdout.take().unwrap()).lines() {
            let line = line.unwrap();
            seen(&line, id);
            out.push(line);
        }
        let status = self.child.wait().unwrap();
        let processes = out
            .iter()
            .filter_map(|line| line.split_once("is started as process ")?.1.parse().ok())
            .collect();
        let done = Done { status, out, told: told.join().unwrap(), processes };
        done.no_process_is_left();
        let left = std::fs::read_dir(self.directory.path()).unwrap();
        done.directories_left(left.map(|entry| entry.unwrap().path()).collect())
    }
}

impl Done {
    fn no_process_is_left(&self) {
        for id in &self.processes {
            // Processes that the kernel kills at the end of the run are gone within a moment.
            let since = Instant::now();
            while runs(*id) {
                assert!(since.elapsed() < SOON, "process {id} is left: {:?}", self.out);
                std::thread::yield_now();
            }
        }
    }

    fn directories_left(self, left: Vec<PathBuf>) -> Self {
        if self.status.signal().is_none() {
            assert_eq!(left, [] as [PathBuf; 0]);
            return self;
        }
        // A killed process cannot clean up. But each node has removed its key after reading it.
        for directory in left {
            let within: Vec<_> = std::fs::read_dir(directory).unwrap().collect();
            assert!(within.is_empty(), "{within:?}");
        }
        self
    }
}

#[test]
fn real_nodes_recover_from_faults() {
    let (seconds, faults_min) = umbel_testkit::size(("6", 1), ("15", 5));
    let done =
        Run::start(&["--seconds", seconds, "--seed", "5", "--owned", "--json"]).finish(|_, _| {});
    assert!(done.status.success(), "{:?} {:?}", done.out, done.told);
    let [object] = done.out.as_slice() else { panic!("{:?}", done.out) };
    let object: serde_json::Value = serde_json::from_str(object).unwrap();
    assert_eq!(object["ok"], true);
    assert_eq!((object["seed"].as_u64(), object["nodes"].as_u64()), (Some(5), Some(3)));
    assert_eq!(object["violations"], serde_json::json!([]));
    let faults = object["faults"].as_object().unwrap();
    assert!(
        faults.values().filter_map(serde_json::Value::as_u64).sum::<u64>() >= faults_min,
        "{object}"
    );
    for counted in ["sent", "received", "answered", "heard", "connections", "records"] {
        assert!(object[counted].as_u64().unwrap() > 0, "{counted}: {object}");
    }
    for counted in ["handled", "operations", "elections"] {
        assert!(object["owned"][counted].as_u64().unwrap() > 0, "{counted}: {object}");
    }
    assert!(!object["recoveries_seconds"].as_array().unwrap().is_empty(), "{object}");
}

#[test]
fn a_violation_is_reported_with_the_last_lines_of_each_node_and_status_one() {
    let run = Run::start(&["--seconds", "5", "--seed", "1", "--settles-within", "0"]);
    let done = run.finish(|_, _| {});
    assert_eq!(done.status.code(), Some(1), "{:?}", done.told);
    let failed =
        done.told.iter().any(|line| line.starts_with("FAIL chaos seed=1 invariant=settles"));
    assert!(failed, "{:?}", done.told);
    let told = done.out.iter().any(|line| line.starts_with("chaos: FAIL seed=1, 3 nodes for "));
    assert!(told, "{:?}", done.out);
    assert_eq!(done.processes.len(), 3);
}

/// Returns whether a process exists. An ended process may remain as a zombie if the system's first
/// process does not reap it.
fn runs(id: i32) -> bool {
    let state = std::fs::read_to_string(format!("/proc/{id}/stat"));
    let has_ended = state.is_ok_and(|state| state.contains(") Z "));
    !has_ended && test_kill_process(Pid::from_raw(id).unwrap()).is_ok()
}

/// Runs until all nodes are up, and then calls `does` once with the run and one of its nodes.
fn ended_by(does: impl Fn(Pid, Pid)) -> Done {
    let mut nodes = Vec::new();
    Run::start(&["--minutes", "5", "--seed", "2"]).finish(|line, run| {
        if let Some((_, id)) = line.split_once("is started as process ") {
            nodes.push(Pid::from_raw(id.parse().unwrap()).unwrap());
        }
        if line.contains("all was well after") {
            does(run, nodes[0]);
        }
    })
}

#[test]
fn an_unexpected_end_of_a_node_is_a_violation() {
    let done = ended_by(|_, node| kill_process(node, Signal::KILL).unwrap());
    assert_eq!(done.status.code(), Some(1), "{:?}", done.told);
    let told = done.told.iter().any(|line| line.contains("nobody asked for: signal: 9"));
    assert!(told, "{:?}", done.told);
}

#[test]
fn ctrl_c_leaves_no_process_and_no_directory() {
    crate::sigint::allow_sigint();
    let done = ended_by(|run, _| kill_process(run, Signal::INT).unwrap());
    assert_eq!(done.status.code(), Some(130), "{:?}", done.told);
}

#[test]
fn sigterm_leaves_no_process_and_no_directory() {
    let done = ended_by(|run, _| kill_process(run, Signal::TERM).unwrap());
    assert_eq!(done.status.code(), Some(143), "{:?}", done.told);
}

/// The kernel ends the processes that a killed run leaves.
#[test]
#[cfg(target_os = "linux")]
fn sigkill_leaves_no_process_even_a_stopped_one_and_no_key() {
    let done = ended_by(|run, node| {
        kill_process(node, Signal::STOP).unwrap();
        kill_process(run, Signal::KILL).unwrap();
    });
    assert_eq!(done.status.signal(), Some(9));
    assert_eq!(done.processes.len(), 3);
}

#[test]
fn a_panic_leaves_no_process_and_no_directory() {
    let run = Run::start(&["--minutes", "5", "--seed", "3", "--panic-after", "4000"]);
    let done = run.finish(|_, _| {});
    assert_eq!(done.status.code(), Some(101), "{:?}", done.told);
    assert!(done.told.iter().any(|line| line.contains("as was asked for")), "{:?}", done.told);
    assert_eq!(done.processes.len(), 3);
}

#[test]
fn invalid_arguments_are_refused_with_the_valid_range() {
    for (arguments, says) in [
        (["--nodes", "1"].as_slice(), "2..=9"),
        (&["--owned", "--nodes", "2"], "--nodes 3 or more"),
        (&["--minutes", "0"], "1..=1440"),
        (&["--minutes", "1", "--seconds", "1"], "cannot be used with"),
    ] {
        let done = Run::start(arguments).finish(|_, _| {});
        assert_eq!(done.status.code(), Some(2));
        assert!(done.told.iter().any(|line| line.contains(says)), "{:?}", done.told);
    }
    let mut node = Command::new(env!("CARGO_BIN_EXE_umbel-sim"));
    let output = node.args(["internal-chaos-node", "{}"]).output().unwrap();
    let told = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && told.contains("only `umbel-sim chaos` calls this"),
        "{told}"
    );
}
