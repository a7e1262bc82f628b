//! `umbel-sim replay`: runs one seed again.

use std::io::{self, BufWriter, Write};

use umbel_sims::Outcome;
use umbel_trials::Options;

use crate::command::choice::One;
use crate::command::faults::FaultsArgument;
use crate::command::pool::caught;
use crate::command::{Ending, Trouble};

pub(crate) const HELP: &str = "\
The seed is run twice. If the runs differ, the first event that differs is reported.

Examples:
  umbel-sim replay 4197 --trace | less
  umbel-sim replay 4197 --faults faults.json
  umbel-sim replay 4197 --faults '[{\"at_ms\":1500,\"fault\":{\"kill\":{\"node\":1,\"down_ms\":300}}}]'";

#[derive(clap::Args)]
pub(crate) struct ReplayArguments {
    /// The seed
    seed: u64,
    #[command(flatten)]
    one: One,
    #[command(flatten)]
    faults: FaultsArgument,
    /// Print everything that happened
    #[arg(long)]
    trace: bool,
}

pub(crate) fn replay(arguments: &ReplayArguments) -> Result<Ending, Trouble> {
    let ReplayArguments { seed, trace, .. } = *arguments;
    let scenario = arguments.one.chosen()?.scenario;
    let listed = arguments.faults.read(&scenario, seed)?;
    let outcome = caught(&scenario, seed, || match listed {
        Some(world) if trace => world.keep_lines().run_twice(),
        Some(world) => world.run_twice(),
        None => scenario.run_twice(seed, &Options { faults: None, keep_lines: trace }),
    });
    tell(&outcome, trace)?;
    Ok(Ending::of(outcome.ok))
}

fn tell(outcome: &Outcome, trace: bool) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    let Outcome { scenario, seed, events, sim_seconds, .. } = outcome;
    writeln!(
        out,
        "{scenario} seed {seed}: {events} events, {sim_seconds} s, trace {}",
        outcome.trace
    )?;
    for (at_ms, fault) in outcome.plan().faults() {
        writeln!(out, "{:>11.6}s {fault:?}", at_ms as f64 / 1000.0)?;
    }
    if trace {
        for line in &outcome.lines {
            writeln!(out, "{line}")?;
        }
    }
    for violation in &outcome.violations {
        let (invariant, at) = (&violation.invariant, violation.at_seconds);
        writeln!(out, "{at:>11.6}s VIOLATED {invariant}: {}", violation.what)?;
    }
    if let Some(after) = outcome.settled_after_seconds {
        writeln!(out, "well {after:.2} s after the faults had ended")?;
    }
    out.flush()
}
