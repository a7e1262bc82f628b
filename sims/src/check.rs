//! A whole test in one call: many seeds, the reduction of a failure, and a summary.

mod kept;
mod progress;
mod summary;
mod sweep;
mod ticker;

use std::io::Write;
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{env, fs, thread};

use parking_lot::Mutex;

use self::progress::Progress;
use self::sweep::sweep;
use crate::ambient::in_force;
use crate::assertions::add_panic_hook;
use crate::context::CONTEXT;
use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;
use crate::shrink::shrink;
use crate::twice::Take;
use crate::world::{Call, Processes, World};

const PROGRESS_EVERY: Duration = Duration::from_secs(20);

/// The number of seeds of a test that sets neither that nor a budget.
const SEEDS: u64 = 100;

const HOOK_REPLACED: &str =
    "the panic hook was replaced, so panics were missed: let yours call the one from `take_hook`";

/// Tests a program under many schedules and faults. `build` adds the program to the world of each seed.
///
/// ```
/// umbel_sims::check(|world| {
///     world.seeds(2).nodes(2, |host| async move { host.node().start().await })
/// });
/// ```
///
/// It runs the failures that earlier calls have kept in `umbel-failures/`, then [100 seeds](World::seeds) on
/// all processors, and one of them twice. Each panic of the program fails its run, unless it is
/// [allowed](World::allow_panics). It prints its progress every 20 s, and at the end what no seed has exercised.
/// A failure is printed and kept at once, and then reduced.
///
/// | variable | effect |
/// |---|---|
/// | `UMBEL_SEED=13` | runs only this seed, and writes its trace for Perfetto |
/// | `UMBEL_SEEDS=5000` | runs this number of seeds |
/// | `UMBEL_SECONDS=600` | runs new seeds for this real time |
///
/// All runs share the test's process, and so its statics. [`search`] avoids that.
///
/// # Panics
/// Panics with the report of the smallest run that fails, if a condition of
/// [`sometimes!`](crate::sometimes) never holds, and in the cases of [`World::run`].
#[track_caller]
pub fn check(build: impl Fn(World) -> World + Sync) {
    conclude(Test::from_environment(Location::caller().file()).and_then(|test| test.run(&build)));
}

/// Tests a program as [`check`] does, but gives each run a process of its own.
///
/// So a static, such as an HTTP client or a logger, serves only one run, although all machines of that run share it.
/// The processes have no proxy. A third of the seeds also let SQLite fail.
///
/// ```
/// umbel_sims::search(|world| {
///     world.seeds(2).nodes(2, |host| async move { host.node().start().await })
/// });
/// ```
///
/// Each process runs the test from its beginning to this call, so the code before it must be quick and repeatable,
/// and take no lock of a file. After its run, the process unwinds, and has 5 s to drop what that code has built.
/// Call it on the test's own thread. A run cannot change a variable of the test: use an [invariant](World::invariant) or
/// [`sometimes!`](crate::sometimes). The output of a run is shown after it, and only with `UMBEL_SEED`.
///
/// # Panics
/// Panics in the cases of [`check`], and if the process of a run ends without a result.
#[track_caller]
pub fn search(build: impl Fn(World) -> World + Sync) {
    let result = match Test::from_environment(Location::caller().file()) {
        Ok(test) => test.in_processes().run(&build),
        Err(why) => Err(why),
    };
    conclude(result);
}

#[track_caller]
fn conclude(result: Result<String, String>) {
    match result {
        Ok(summary) => println!("{summary}"),
        Err(report) => panic!("{report}"),
    }
}

/// The settings of one call of [`check`].
#[derive(Clone, Debug, Default)]
pub struct Test {
    /// The command that runs the test.
    pub command: String,
    /// The only seed to run.
    pub seed: Option<u64>,
    /// The number of seeds, instead of the world's.
    pub seeds: Option<u64>,
    /// The real time for seeds, instead of the world's time and number.
    pub budget: Option<Duration>,
    /// `Some` if each run has a process of its own.
    pub processes: Option<Processes>,
    /// The file of the kept failures.
    pub kept: Option<PathBuf>,
    /// The file for Perfetto.
    pub trace: Option<PathBuf>,
}

impl Test {
    fn from_environment(source: &str) -> Result<Self, String> {
        let number = |name| {
            let text = env::var_os(name).filter(|it| !it.is_empty());
            let parse = |text: std::ffi::OsString| {
                text.to_string_lossy()
                    .parse()
                    .map_err(|_| format!("{name} must be a number, not {text:?}"))
            };
            text.map(parse).transpose()
        };
        let test = test_name();
        let words = env::args_os().map(|it| format!("'{}'", it.display()));
        let command = if test == "main" {
            words.collect::<Vec<_>>().join(" ")
        } else {
            format!("cargo test {test} -- --nocapture")
        };
        let name =
            format!("{}-{test}", Path::new(source).file_stem().unwrap_or_default().display());
        let name =
            name.replace("::", "-").replace(|it: char| !it.is_alphanumeric() && it != '-', "_");
        // Cargo runs a test in the folder of its package.
        let kept =
            Path::new("Cargo.toml").exists().then(|| format!("umbel-failures/{name}.jsonl").into());
        let trace =
            env::current_exe().ok().map(|it| it.with_file_name(format!("{name}.trace.json")));
        Ok(Self {
            command,
            seed: number("UMBEL_SEED")?,
            seeds: number("UMBEL_SEEDS")?,
            budget: number("UMBEL_SECONDS")?.map(Duration::from_secs),
            processes: None,
            kept,
            trace,
        })
    }

    /// Gives each run a process of its own.
    ///
    /// # Panics
    /// Panics on a thread without a name, which is not that of a test.
    #[must_use]
    #[track_caller]
    pub fn in_processes(self) -> Self {
        assert!(thread::current().name().is_some(), "call `search` on the test's own thread");
        let arguments = match &*test_name() {
            "main" => env::args_os().skip(1).collect(),
            test => [test, "--exact", "--include-ignored", "--nocapture"].map(Into::into).into(),
        };
        let number = CONTEXT.with(|it| it.searches.replace(it.searches.get() + 1));
        let (call, shows_output) =
            (Call { number, place: Location::caller().to_string() }, self.seed.is_some());
        Self {
            processes: Some(Processes { arguments, call, shows_output, migrated: Arc::default() }),
            ..self
        }
    }

    /// Runs the test, and returns its summary.
    ///
    /// # Errors
    /// Returns the report of a failure.
    pub fn run(&self, build: &(dyn Fn(World) -> World + Sync)) -> Result<String, String> {
        in_force().map_err(|why| why.to_string())?;
        let hook = add_panic_hook();
        let world = |seed| build(World::new(seed)).checked().in_processes(self.processes.as_ref());
        let has_hook = || hook.upgrade().map(drop).ok_or(HOOK_REPLACED.to_owned());
        if let Some((processes, folder)) =
            self.processes.as_ref().zip(Processes::folder_of_request())
        {
            let skipped = processes.answer(&folder, world, has_hook);
            return skipped.map(|()| String::new()).map_err(|why| why.to_string());
        }
        let (test, progress) = (test_name(), Mutex::new(Progress::Starting));
        let report = |elapsed: Duration| {
            let progress = progress.lock().to_string();
            let hint = if cfg!(debug_assertions) { "; `--release` is faster" } else { "" };
            // Cargo holds `eprintln!` back until the test has ended.
            let _ = writeln!(
                std::io::stderr(),
                "{test}: {progress} after {} s{hint}",
                elapsed.as_secs()
            );
        };
        let summary = ticker::during(PROGRESS_EVERY, report, || self.run_seeds(&world, &progress))?;
        has_hook().map(|()| summary).map_err(|why| format!("FAIL: {why}"))
    }

    fn run_seeds(
        &self,
        world: &(dyn Fn(u64) -> World + Sync),
        progress: &Mutex<Progress>,
    ) -> Result<String, String> {
        if world(1).seed != 1 || world(0).seed != 0 {
            return Err("all seeds would be equal: build on the world that `check` passes".into());
        }
        let judge = |world: &World| {
            let outcome = world.run_once();
            if outcome.ok {
                return Ok(());
            }
            let unreduced = self.announce(world, &outcome);
            Err(self.reduce(world, outcome, unreduced, progress))
        };
        for (seed, plan) in self.kept.as_deref().map(kept::read).transpose()?.unwrap_or_default() {
            *progress.lock() = Progress::Kept(seed);
            match world(seed).with_kept(plan) {
                _ if self.seed.is_some_and(|it| it != seed) => {}
                Some(world) => judge(&world)?,
                None => println!(
                    "a kept failure of seed {seed} does not fit this world, and is skipped"
                ),
            }
        }
        if let Some(seed) = self.seed {
            *progress.lock() = Progress::Only(seed);
            // The first run of a process also fills the statics of libraries, so it can differ.
            let world = world(seed);
            (0..2).try_for_each(|_| judge(&world))?;
            return Ok(format!("seed {seed} passed{}", self.write_trace(&world)));
        }
        let (seeds, budget) = self.limits(&world(0));
        if seeds == 0 {
            return Err("a test needs at least one seed".into());
        }
        *progress.lock() = Progress::Seeds { done: 0, all: seeds };
        let unreduced = OnceLock::new();
        let (summary, failed) = sweep(seeds, budget, world, &|world, outcome| {
            if outcome.ok {
                progress.lock().count();
            } else {
                unreduced.get_or_init(|| {
                    *progress.lock() = Progress::Failed(outcome.seed);
                    self.announce(world, outcome)
                });
            }
        });
        if let Some(failed) = failed {
            let unreduced = unreduced.into_inner().flatten();
            return Err(self.reduce(&world(failed.seed), failed, unreduced, progress));
        }
        *progress.lock() = Progress::Repeating;
        match world(0).run_twice() {
            repeated if repeated.ok => summary.verdict(),
            repeated => Err(repeated.to_string()),
        }
    }

    /// Returns the number of seeds and their real time. Each variable replaces both settings of the world.
    fn limits(&self, world: &World) -> (u64, Option<Duration>) {
        let (seeds, budget) = match (self.seeds, self.budget) {
            (None, None) => (world.seeds, world.budget),
            limits => limits,
        };
        (seeds.unwrap_or(budget.map_or(SEEDS, |_| u64::MAX)), budget)
    }

    /// Keeps and prints a failure before its reduction, during which the test may be ended.
    ///
    /// Returns the seed and the plan, if they are new in the file.
    fn announce(&self, world: &World, failed: &Outcome) -> Option<(u64, Plan)> {
        world.admits().ok()?;
        let Violation { invariant, at_seconds, what } = failed.violations.first()?;
        let (seed, plan) = (failed.seed, failed.plan());
        let mut is_new = false;
        let kept = self.keep(world, |path| {
            is_new = kept::add(path, seed, &plan)?;
            Ok(())
        });
        // Cargo holds `eprintln!` back until the test has ended.
        let _ = writeln!(
            std::io::stderr(),
            "seed {seed} violates {invariant} at {at_seconds:.3} s: {what}\n{}{kept}",
            self.replay(seed)
        );
        is_new.then_some((seed, plan))
    }

    /// Reduces a failure, keeps it instead of `unreduced`, and returns its report.
    fn reduce(
        &self,
        world: &World,
        outcome: Outcome,
        unreduced: Option<(u64, Plan)>,
        progress: &Mutex<Progress>,
    ) -> String {
        if let Err(why) = world.admits() {
            return why.to_string();
        }
        *progress.lock() = Progress::Reducing(outcome.seed);
        let _ =
            writeln!(std::io::stderr(), "seed {} has failed, and is being reduced", outcome.seed);
        let smallest = shrink(world, outcome);
        let (seed, plan, text) = (smallest.seed, smallest.plan(), smallest.to_string());
        let story = text.rsplit_once("\nreplay: ").map_or(&*text, |(story, _)| story);
        let kept = self.keep(world, |path| {
            kept::add(path, seed, &plan)?;
            if let Some(unreduced) = unreduced.filter(|it| it.0 != seed || it.1 != plan) {
                // A line that stays only costs a run.
                let _ = kept::remove(path, &unreduced);
            }
            Ok(())
        });
        let trace = self.write_trace(&world.clone().replaying(plan));
        format!("{story}\n{}{trace}{kept}", self.replay(seed))
    }

    fn replay(&self, seed: u64) -> String {
        format!("replay: UMBEL_SEED={seed} {}", self.command)
    }

    /// Writes the file of the kept failures, if this world has one, and returns a line about it.
    fn keep(&self, world: &World, write: impl FnOnce(&Path) -> Result<(), String>) -> String {
        let Some(path) = self.kept.as_deref().filter(|_| world.draws_faults()) else {
            return String::new();
        };
        match write(path) {
            Ok(()) => format!("\nkept in {}: commit that file", path.display()),
            Err(why) => format!("\nnot kept: {why}"),
        }
    }

    /// Writes the file for Perfetto, and returns a line about it.
    fn write_trace(&self, world: &World) -> String {
        let Some(path) = &self.trace else { return String::new() };
        let mut world = world.clone().with_story();
        world.draws_trace = true;
        match fs::write(path, world.take(Take::First).1.perfetto.unwrap_or_default()) {
            Ok(()) => format!("\nthe whole run, for Perfetto: {}", path.display()),
            Err(why) => format!("\ncannot write {}: {why}", path.display()),
        }
    }
}

/// Returns the name of the running test. Rust gives it to the test's thread.
fn test_name() -> String {
    thread::current().name().unwrap_or("main").to_owned()
}
