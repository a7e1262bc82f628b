//! A process of its own for each run.
//!
//! A fork would copy the statics and the locks of other tests. So the test's program is started again, with only this
//! test. When that reaches the same call, it runs the one world that it is asked for, and exits.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::{env, fs, io};

use serde::{Deserialize, Serialize};

use super::World;
use crate::fault::Planned;
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::seen::Seen;
use crate::twice::Take;

/// The variable that has the folder of a run's request and result.
const FOLDER_VARIABLE: &str = "UMBEL_SIMULATED_RUN";

const REQUEST: &str = "request.json";
const RESULT: &str = "result.json";

/// The world has no proxy, and HTTP clients read these in both cases of letters.
const PROXY_VARIABLES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

/// The number of last lines that are shown of a process that has given no result.
const OUTPUT_LINES_MAX: usize = 30;

/// The way to one call of [`search`](crate::search()) in a new process.
#[derive(Clone, Debug)]
pub struct Processes {
    /// The arguments with which this program runs only the test.
    pub(crate) arguments: Vec<OsString>,
    /// The number of the test's earlier calls.
    pub(crate) call: u64,
    /// True if the processes write to the test's own output.
    pub(crate) shows_output: bool,
}

/// The ways in which the world of a run differs from the one that the test builds for its seed.
#[derive(Serialize, Deserialize)]
struct Request {
    call: u64,
    seed: u64,
    take: Take,
    plan: Option<Plan>,
    is_plan_drawn: bool,
    keep_lines: bool,
    tells_story: bool,
    draws_trace: bool,
}

#[derive(Serialize, Deserialize)]
struct Answer(#[serde(with = "WholeOutcome")] Outcome, Seen);

/// An [`Outcome`] with the fields that its own JSON leaves out.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Outcome")]
struct WholeOutcome {
    scenario: String,
    seed: u64,
    ok: bool,
    trace: String,
    events: u64,
    sim_seconds: f64,
    settled_after_seconds: Option<f64>,
    violations: Vec<Violation>,
    faults: Vec<Planned>,
    lines: Vec<String>,
    replay: Option<String>,
}

impl Processes {
    /// Runs a world in a new process.
    ///
    /// # Panics
    /// Panics with the last output of a process that ends without a result.
    pub(super) fn take(&self, world: &World, take: Take) -> (Outcome, Seen) {
        let World { seed, is_plan_drawn, keep_lines, tells_story, draws_trace, .. } = *world;
        let (call, plan) = (self.call, world.plan.clone());
        let request =
            Request { call, seed, take, plan, is_plan_drawn, keep_lines, tells_story, draws_trace };
        match self.ask(&request) {
            Ok(Answer(outcome, seen)) => (outcome, seen),
            Err(why) => panic!("FAIL: the process of seed {seed} has no result: {why}"),
        }
    }

    fn ask(&self, request: &Request) -> io::Result<Answer> {
        let folder = tempfile::TempDir::with_prefix("umbel-run-")?;
        fs::write(folder.path().join(REQUEST), serde_json::to_vec(request)?)?;
        let output = folder.path().join("output");
        let mut command = self.command(folder.path())?;
        if !self.shows_output {
            let file = fs::File::create(&output)?;
            command.stdout(file.try_clone()?).stderr(file);
        }
        let status = command.status()?;
        if let Ok(result) = fs::read(folder.path().join(RESULT)) {
            return Ok(serde_json::from_slice(&result)?);
        }
        let output = fs::read(output).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<_> = output.lines().collect();
        let last = lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..].join("\n");
        let hint = if status.success() {
            "; call `search` on the thread of the test, in each run of it"
        } else {
            ""
        };
        Err(io::Error::other(format!("it has ended with {status}{hint}\n{last}")))
    }

    fn command(&self, folder: &Path) -> io::Result<Command> {
        let mut command = Command::new(env::current_exe()?);
        command.args(&self.arguments).env(FOLDER_VARIABLE, folder).stdin(Stdio::null());
        for name in PROXY_VARIABLES {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        #[cfg(target_os = "linux")]
        {
            crate::child::end_with_this_thread(&mut command, rustix::process::Signal::KILL);
            crate::child::fix_addresses(&mut command);
        }
        Ok(command)
    }

    /// Returns whether this process was started for one run.
    pub(crate) fn is_child() -> bool {
        env::var_os(FOLDER_VARIABLE).is_some()
    }

    /// Runs the world that this process was started for, and exits. Returns if that belongs to a later call.
    pub(crate) fn answer(&self, world: impl Fn(u64) -> World) -> io::Result<()> {
        let folder = PathBuf::from(env::var_os(FOLDER_VARIABLE).unwrap_or_default());
        let Request { call, seed, take, plan, is_plan_drawn, keep_lines, tells_story, draws_trace } =
            serde_json::from_slice(&fs::read(folder.join(REQUEST))?)?;
        if call != self.call {
            return Ok(());
        }
        let world =
            World { plan, is_plan_drawn, keep_lines, tells_story, draws_trace, ..world(seed) };
        let (outcome, seen) = world.take_here(take);
        fs::write(folder.join(RESULT), serde_json::to_vec(&Answer(outcome, seen))?)?;
        std::process::exit(0)
    }
}

impl World {
    /// Gives each run a process of its own, and the faults that only [`search`](crate::search()) has by default.
    pub(crate) fn in_processes(self, processes: Option<&Processes>) -> Self {
        Self { processes: processes.cloned().map(Arc::new), ..self }
    }
}
