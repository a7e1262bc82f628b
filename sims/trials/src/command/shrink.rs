//! `umbel-sim shrink`: finds the fewest and mildest faults with which a seed fails.

use std::io::{self, Write};

use umbel_sims::{Outcome, Plan};
use umbel_trials::Options;

use crate::command::choice::One;
use crate::command::faults::FaultsArgument;
use crate::command::pool::{caught, has_panicked};
use crate::command::progress::Progress;
use crate::command::{Ending, Trouble};

pub(crate) const HELP: &str = "\
Prints the list as JSON to standard output, and all else to standard error. With --faults it begins
with that list instead of the seed's own faults.
Status: 1 the list is printed, 0 the seed holds and nothing is printed. A run that panics is not shrunk.

Examples:
  umbel-sim shrink 4197 > faults.json
  umbel-sim replay 4197 --faults faults.json";

#[derive(clap::Args)]
pub(crate) struct ShrinkArguments {
    /// The seed
    seed: u64,
    #[command(flatten)]
    one: One,
    #[command(flatten)]
    faults: FaultsArgument,
}

pub(crate) fn shrink(arguments: &ShrinkArguments) -> Result<Ending, Trouble> {
    let seed = arguments.seed;
    let chosen = arguments.one.chosen()?;
    let scenario = chosen.scenario;
    scenario.admits(seed, &[]).map_err(|why| Trouble::Usage(why.to_string()))?;
    let listed = arguments.faults.read(&scenario, seed)?;
    let progress = Progress::endless("shrinking");
    let outcome = caught(&scenario, seed, || match listed {
        Some(world) => world.run(),
        None => scenario.run(seed, &Options::default()),
    });
    drop(progress);
    if outcome.ok {
        eprintln!("{}: seed {seed} holds, so there is nothing to shrink", scenario.name);
        return Ok(Ending::Well);
    }
    let replay = chosen.replay_of(&outcome);
    let outcome = Outcome { replay: Some(replay), ..outcome };
    eprintln!("{outcome}");
    if has_panicked(&outcome) {
        return Ok(Ending::Violated);
    }
    writeln!(io::stdout(), "{}", list(&outcome.plan()))?;
    Ok(Ending::Violated)
}

/// Returns the list in an editable form, with one fault a line.
fn list(plan: &Plan) -> String {
    let line = |(at_ms, fault)| {
        let fault = serde_json::to_string(fault).expect("faults are plain data");
        format!(r#"{{"at_ms":{at_ms},"fault":{fault}}}"#)
    };
    let lines: Vec<_> = plan.faults().map(line).collect();
    if lines.is_empty() { "[]".to_owned() } else { format!("[\n  {}\n]", lines.join(",\n  ")) }
}

#[cfg(test)]
mod tests {
    use umbel_sims::{Fault, NetworkFault};

    use super::*;

    #[test]
    fn a_list_has_one_line_per_fault_and_can_be_parsed_again() {
        let one = Plan::new().at(1, Fault::Reset { a: 0, b: 1 });
        let two = one.clone().at(2, NetworkFault::HostCut { node: 1, ms: 5 });
        for (plan, lines) in [(Plan::new(), 1), (one, 3), (two, 4)] {
            let text = list(&plan);
            assert_eq!((text.parse().ok(), text.lines().count()), (Some(plan), lines));
        }
    }
}
