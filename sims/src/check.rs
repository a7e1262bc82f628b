//! A whole test in one call: many seeds, the reduction of a failure, and a summary.

mod kept;
mod summary;
mod ticker;

use std::io::Write;
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{env, fs, thread};

use parking_lot::Mutex;

use self::summary::Summary;
use crate::ambient::in_force;
use crate::assertions::add_panic_hook;
use crate::outcome::Outcome;
use crate::shrink::shrink;
use crate::twice::Take;
use crate::world::World;

const PROGRESS_EVERY: Duration = Duration::from_secs(20);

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
///
/// | variable | effect |
/// |---|---|
/// | `UMBEL_SEED=13` | runs only this seed, and writes its trace for Perfetto |
/// | `UMBEL_SEEDS=5000` | runs this number of seeds |
///
/// # Panics
/// Panics with the report of the smallest run that fails, if a condition of
/// [`sometimes!`](crate::sometimes) never holds, and in the cases of [`World::run`].
#[track_caller]
pub fn check(build: impl Fn(World) -> World + Sync) {
    let source = Location::caller().file();
    match Test::from_environment(source).and_then(|test| test.run(&build)) {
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
        // Rust names the thread of a test after the test.
        let test = thread::current().name().unwrap_or("main").to_owned();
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
            kept,
            trace,
        })
    }

    /// Runs the test, and returns its summary.
    ///
    /// # Errors
    /// Returns the report of a failure.
    pub fn run(&self, build: &(dyn Fn(World) -> World + Sync)) -> Result<String, String> {
        in_force().map_err(|why| why.to_string())?;
        let hook = add_panic_hook();
        let test = thread::current().name().unwrap_or("main").to_owned();
        let done = AtomicU64::new(0);
        let seeds = self.seeds.unwrap_or_else(|| build(World::new(0)).checked().seeds);
        let report = |elapsed: Duration| {
            let progress = match self.seed {
                Some(seed) => format!("seed {seed} is still running"),
                None => format!("{} of {seeds} seeds have run", done.load(Ordering::Relaxed)),
            };
            let hint = if cfg!(debug_assertions) { "; `--release` is faster" } else { "" };
            // Cargo holds `eprintln!` back until the test has ended.
            let _ = writeln!(
                std::io::stderr(),
                "{test}: {progress} after {} s{hint}",
                elapsed.as_secs()
            );
        };
        let summary =
            ticker::during(PROGRESS_EVERY, report, || self.run_seeds(build, seeds, &done))?;
        let replaced = "FAIL: the panic hook was replaced, so panics were missed: let yours call the one from `take_hook`";
        hook.upgrade().map(|_| summary).ok_or(replaced.into())
    }

    fn run_seeds(
        &self,
        build: &(dyn Fn(World) -> World + Sync),
        seeds: u64,
        done: &AtomicU64,
    ) -> Result<String, String> {
        let world = |seed| build(World::new(seed)).checked();
        if world(1).seed != 1 || world(0).seed != 0 {
            return Err("all seeds would be equal: build on the world that `check` passes".into());
        }
        for (seed, plan) in self.kept.as_deref().map(kept::read).transpose()?.unwrap_or_default() {
            match world(seed).with_kept(plan) {
                _ if self.seed.is_some_and(|it| it != seed) => {}
                Some(world) => self.judge(&world, world.run_once())?,
                None => println!(
                    "a kept failure of seed {seed} does not fit this world, and is skipped"
                ),
            }
        }
        if let Some(seed) = self.seed {
            // The first run of a process also fills the statics of libraries, so it can differ.
            let world = world(seed);
            (0..2).try_for_each(|_| self.judge(&world, world.run_once()))?;
            return Ok(format!("seed {seed} passed{}", self.write_trace(&world)));
        }
        if seeds == 0 {
            return Err("a test needs at least one seed".into());
        }
        let (summary, failed) = sweep(seeds, &world, done);
        if let Some(failed) = failed {
            self.judge(&world(failed.seed), failed)?;
        }
        match world(0).run_twice() {
            repeated if repeated.ok => summary.verdict(),
            repeated => Err(repeated.to_string()),
        }
    }

    /// Reduces, keeps and reports a run that has failed.
    fn judge(&self, world: &World, outcome: Outcome) -> Result<(), String> {
        if outcome.ok {
            return Ok(());
        }
        world.admits().map_err(|why| why.to_string())?;
        // Cargo holds `eprintln!` back, and the test may be ended before the reduction is done.
        let _ =
            writeln!(std::io::stderr(), "seed {} has failed, and is being reduced", outcome.seed);
        let smallest = shrink(world, outcome);
        let (seed, plan, text) = (smallest.seed, smallest.plan(), smallest.to_string());
        let story = text.rsplit_once("\nreplay: ").map_or(&*text, |(story, _)| story);
        let kept =
            self.kept.as_ref().filter(|_| world.draws_faults()).map(|path| {
                match kept::add(path, seed, &plan) {
                    Ok(()) => format!("\nkept in {}: commit that file", path.display()),
                    Err(why) => format!("\nnot kept: {why}"),
                }
            });
        let trace = self.write_trace(&world.clone().plan(plan));
        Err(format!(
            "{story}\nreplay: UMBEL_SEED={seed} {}{trace}{}",
            self.command,
            kept.unwrap_or_default()
        ))
    }

    /// Writes the file for Perfetto, and returns a line about it.
    fn write_trace(&self, world: &World) -> String {
        let Some(path) = &self.trace else { return String::new() };
        let (outcome, seen) = world.clone().with_story().take(Take::First);
        let trace = seen.history.to_chrome_trace(Duration::from_secs_f64(outcome.sim_seconds));
        match fs::write(path, trace.to_string()) {
            Ok(()) => format!("\nthe whole run, for Perfetto: {}", path.display()),
            Err(why) => format!("\ncannot write {}: {why}", path.display()),
        }
    }
}

/// Runs seeds on all processors until one fails. Returns the lowest that does.
fn sweep(
    seeds: u64,
    world: &(dyn Fn(u64) -> World + Sync),
    done: &AtomicU64,
) -> (Summary, Option<Outcome>) {
    let (left, summary) = (Mutex::new(0..seeds), Mutex::new(Summary::default()));
    let work = || {
        let failed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            std::iter::from_fn(|| left.lock().next()).find_map(|seed| {
                let (outcome, seen) = world(seed).take(Take::First);
                summary.lock().add(seen);
                done.fetch_add(1, Ordering::Relaxed);
                (!outcome.ok).then_some(outcome)
            })
        }));
        *left.lock() = 0..0;
        failed
    };
    let failed = thread::scope(|scope| {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..processors).map(|_| scope.spawn(work)).collect();
        let ended = workers.into_iter().map(|it| it.join().flatten());
        ended
            .filter_map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .min_by_key(|it| it.seed)
    });
    (summary.into_inner(), failed)
}
