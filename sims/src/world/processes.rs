//! A process of its own for each run.
//!
//! A fork would copy the statics and the locks of other tests. So the test's program is started again, with only this
//! test. When that reaches the same call, it runs the one world that it is asked for, and ends.

use std::ffi::OsString;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{env, fs, io};

use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::{Migrated, World};
use crate::fault::Planned;
use crate::machine::panicked;
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::seen::Seen;
use crate::twice::Take;

/// The variable that has the folder of a run's request and answer.
const FOLDER_VARIABLE: &str = "UMBEL_SIMULATED_RUN";

const REQUEST: &str = "request.json";
const ANSWER: &str = "answer.json";
const OUTPUT: &str = "output";

/// Maximum real time from the start of a process until it reaches its call, and the interval of the check.
const REACHES_WITHIN: Duration = Duration::from_secs(120);
const INTERVAL: Duration = Duration::from_millis(10);

/// Maximum real time for the destructors of the test, after the answer.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

const NOT_REACHED: &str = "it reached the call of `search`: make that call on the test's own thread, after code that is quick, \
                           takes no lock, and does the same each time";

/// The world has no proxy, and HTTP clients read these in both cases of letters.
const PROXY_VARIABLES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

/// The number of last lines that are shown of a process that has given no result.
const OUTPUT_LINES_MAX: usize = 30;

/// The way to one call of [`search`](crate::search()) in a new process.
#[derive(Clone, Debug)]
pub struct Processes {
    /// The arguments with which this program runs only the test.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) call: Call,
    /// True if the test prints the output of each run.
    pub(crate) shows_output: bool,
    /// The folder of the migrated databases, from the first run that needs them. `None` if a migration has failed.
    pub(crate) migrated: Arc<OnceLock<Option<TempDir>>>,
}

/// One call of a test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Call {
    /// The number of the test's earlier calls.
    pub(crate) number: u64,
    /// Its file and its line.
    pub(crate) place: String,
}

/// The ways in which the world of a run differs from the one that the test builds for its seed.
#[derive(Serialize, Deserialize)]
struct Request {
    call: Call,
    seed: u64,
    take: Take,
    plan: Option<Plan>,
    is_plan_drawn: bool,
    keep_lines: bool,
    tells_story: bool,
    draws_trace: bool,
    job: Job,
}

#[derive(Serialize, Deserialize)]
enum Job {
    /// Runs the world, on these databases or on empty ones.
    Run(Option<Migrated>),
    /// Runs only its migrations.
    Migrate(Migrated),
}

#[derive(Serialize, Deserialize)]
struct Answer {
    ran: Result<Ran, String>,
    /// The length of the output at the end of the run. The rest is about the end of the test.
    output_bytes: usize,
}

#[derive(Serialize, Deserialize)]
struct Ran(#[serde(with = "WholeOutcome")] Outcome, Seen);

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
    plan: Option<Plan>,
    lines: Vec<String>,
    replay: Option<String>,
}

impl Processes {
    /// Runs a world in a new process.
    ///
    /// # Panics
    /// Panics if the run has panicked, and with the last output of a process that ends without a result.
    pub(super) fn take(&self, world: &World, take: Take) -> (Outcome, Seen) {
        let migrated = if world.begins_migrated() { self.migrated(world) } else { None };
        self.work(world, take, Job::Run(migrated))
    }

    /// Returns the migrated databases. If a migration fails, each run repeats that, and reports it.
    fn migrated(&self, world: &World) -> Option<Migrated> {
        let migrated = |folder: &TempDir| Migrated(folder.path().to_owned());
        let folder = self.migrated.get_or_init(|| {
            let folder = TempDir::with_prefix("umbel-migrated-").ok()?;
            self.work(world, Take::First, Job::Migrate(migrated(&folder))).0.ok.then_some(folder)
        });
        folder.as_ref().map(migrated)
    }

    fn work(&self, world: &World, take: Take, job: Job) -> (Outcome, Seen) {
        let World { seed, is_plan_drawn, keep_lines, tells_story, draws_trace, .. } = *world;
        let (call, plan) = (self.call.clone(), world.plan.clone());
        let request = Request {
            call,
            seed,
            take,
            plan,
            is_plan_drawn,
            keep_lines,
            tells_story,
            draws_trace,
            job,
        };
        match self.ask(&request).unwrap_or_else(|why| Err(why.to_string())) {
            Ok(Ran(outcome, seen)) => (outcome, seen),
            Err(why) => panic!(
                "FAIL: seed {seed} has no result: {why}\nrun it alone with UMBEL_SEED={seed}"
            ),
        }
    }

    fn ask(&self, request: &Request) -> io::Result<Result<Ran, String>> {
        let folder = TempDir::with_prefix("umbel-run-")?;
        let [asked, answered, output] = [REQUEST, ANSWER, OUTPUT].map(|it| folder.path().join(it));
        fs::write(&asked, serde_json::to_vec(request)?)?;
        let file = fs::File::create(&output)?;
        let child = self.command(folder.path()).stdout(file.try_clone()?).stderr(file).spawn()?;
        let status = wait(child, &asked, &answered)?;
        let output = fs::read(output)?;
        if let Ok(answer) = fs::read(answered) {
            let Answer { ran, output_bytes } = serde_json::from_slice(&answer)?;
            if self.shows_output {
                print!(
                    "{}",
                    String::from_utf8_lossy(output.get(..output_bytes).unwrap_or(&output))
                );
            }
            return Ok(ran);
        }
        let output = String::from_utf8_lossy(&output);
        let lines: Vec<_> = output.lines().collect();
        let most = if self.shows_output { usize::MAX } else { OUTPUT_LINES_MAX };
        let last = lines[lines.len().saturating_sub(most)..].join("\n");
        let hint = if asked.exists() { format!(" before {NOT_REACHED}") } else { String::new() };
        Ok(Err(format!("its process has ended with {status}{hint}\n{last}")))
    }

    fn command(&self, folder: &Path) -> Command {
        // The file of the program may have been built again since its start.
        let mut command = Command::new("/proc/self/exe");
        command.args(&self.arguments).env(FOLDER_VARIABLE, folder).stdin(Stdio::null());
        for name in PROXY_VARIABLES {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        #[cfg(target_os = "linux")]
        {
            std::os::unix::process::CommandExt::arg0(
                &mut command,
                env::args_os().next().unwrap_or_default(),
            );
            crate::child::end_with_this_thread(&mut command, rustix::process::Signal::KILL);
            crate::child::fix_addresses(&mut command);
        }
        command
    }

    /// Returns the folder of the request, if this process was started for one run.
    ///
    /// It also reads the variables of the start. A test that removes this one would otherwise start processes without end.
    pub(crate) fn folder_of_request() -> Option<PathBuf> {
        let at_start = || {
            let variables = fs::read("/proc/self/environ").ok()?;
            let variables = String::from_utf8_lossy(&variables);
            let mut variables = variables.split('\0');
            variables
                .find_map(|it| Some(it.strip_prefix(FOLDER_VARIABLE)?.strip_prefix('=')?.into()))
        };
        env::var_os(FOLDER_VARIABLE).map(PathBuf::from).or_else(at_start)
    }

    /// Runs the world that this process was started for, and unwinds the test. Returns if that belongs to a later call.
    ///
    /// `check` can fail the run after its end.
    pub(crate) fn answer(
        &self,
        folder: &Path,
        world: impl Fn(u64) -> World,
        check: impl Fn() -> Result<(), String>,
    ) -> io::Result<()> {
        let Request {
            call,
            seed,
            take,
            plan,
            is_plan_drawn,
            keep_lines,
            tells_story,
            draws_trace,
            job,
        } = serde_json::from_slice(&fs::read(folder.join(REQUEST))?)?;
        if call.number > self.call.number {
            return Ok(());
        }
        if call != self.call {
            return Err(io::Error::other(format!(
                "the test has called `search` at {}",
                self.call.place
            )));
        }
        fs::remove_file(folder.join(REQUEST))?;
        let ran = catch_unwind(AssertUnwindSafe(|| {
            let world =
                World { plan, is_plan_drawn, keep_lines, tells_story, draws_trace, ..world(seed) };
            let world = World { is_alone: has_no_other_threads(), ..world };
            match job {
                Job::Run(migrated) => World { migrated, ..world }.take_here(take),
                Job::Migrate(into) => world.migrate(&into),
            }
        }));
        let ran =
            ran.map_err(panicked).and_then(|(outcome, seen)| check().map(|()| Ran(outcome, seen)));
        let output_bytes = fs::metadata(folder.join(OUTPUT))?.len() as usize;
        fs::write(folder.join(ANSWER), serde_json::to_vec(&Answer { ran, output_bytes })?)?;
        // Unlike an exit, this drops what the test has built before the call.
        resume_unwind(Box::new(()))
    }
}

/// Returns whether this process has only the calling thread, and its first one. That one then waits for the test's end.
fn has_no_other_threads() -> bool {
    let (Ok(own), Ok(all)) = (fs::read_link("/proc/thread-self"), fs::read_dir("/proc/self/task"))
    else {
        return false;
    };
    let first = std::process::id().to_string();
    all.flatten().all(|it| own.ends_with(it.file_name()) || it.file_name() == *first)
}

/// Waits for the end of a process. Kills one that does not take its request in time, or stays after its answer.
fn wait(mut child: Child, request: &Path, answer: &Path) -> io::Result<ExitStatus> {
    let (mut starting, mut ending) = (Duration::ZERO, Duration::ZERO);
    while starting < REACHES_WITHIN && ending < ENDS_WITHIN {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "std cannot wait for a process with a timeout"
        )]
        std::thread::sleep(INTERVAL);
        starting += INTERVAL * u32::from(request.exists());
        ending += INTERVAL * u32::from(answer.exists());
    }
    child.kill().and_then(|()| child.wait())
}

impl World {
    /// Gives each run a process of its own, and the faults that only [`search`](crate::search()) has by default.
    pub(crate) fn in_processes(self, processes: Option<&Processes>) -> Self {
        Self { processes: processes.cloned().map(Arc::new), ..self }
    }
}
