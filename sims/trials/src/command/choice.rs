//! The choice of scenarios and of a planted bug.

use umbel_sims::{Outcome, Plan};
use umbel_trials::{Scenario, scenarios};

use crate::command::Trouble;
use crate::command::pool::has_panicked;

/// The named scenarios, or all.
#[derive(clap::Args)]
pub(crate) struct Choice {
    /// A scenario from `umbel-sim list`; may be given several times [default: all]
    #[arg(long = "scenario", value_name = "SCENARIO", value_parser = named)]
    scenarios: Vec<Scenario>,
    /// Plant a bug from `umbel-sim list`, to see it caught
    #[arg(long)]
    mutant: Option<String>,
    /// Also draw orders of turns, stalls, themes of faults, and crashes at commits and answers
    #[arg(long)]
    explore: bool,
}

/// The named scenario, or the standard one.
#[derive(clap::Args)]
pub(crate) struct One {
    /// A scenario from `umbel-sim list`
    #[arg(long, default_value = "standard", value_parser = named)]
    scenario: Scenario,
    /// Plant a bug from `umbel-sim list`, to see it caught
    #[arg(long)]
    mutant: Option<String>,
    /// Also draw orders of turns, stalls, themes of faults, and crashes at commits and answers
    #[arg(long)]
    explore: bool,
}

/// A scenario, and the bug that is planted in it.
#[derive(Clone, Debug)]
pub(crate) struct Chosen {
    pub(crate) scenario: Scenario,
    mutant: Option<String>,
    explore: bool,
}

impl Choice {
    /// Returns the scenarios to run. If a bug but no scenario is named, these are all scenarios
    /// with this bug.
    pub(crate) fn chosen(&self) -> Result<Vec<Chosen>, Trouble> {
        let mut named: Vec<Scenario> = Vec::new();
        for scenario in &self.scenarios {
            if named.iter().all(|other| other.name != scenario.name) {
                named.push(*scenario);
            }
        }
        match &self.mutant {
            Some(mutant) if named.is_empty() => {
                let having = |scenario| planted(scenario, Some(mutant), self.explore).ok();
                let chosen: Vec<_> = scenarios().into_iter().filter_map(having).collect();
                if chosen.is_empty() { Err(no_mutant(mutant, &scenarios())) } else { Ok(chosen) }
            }
            mutant => {
                let named = if named.is_empty() { scenarios() } else { named };
                named
                    .into_iter()
                    .map(|scenario| planted(scenario, mutant.as_ref(), self.explore))
                    .collect()
            }
        }
    }
}

impl One {
    pub(crate) fn chosen(&self) -> Result<Chosen, Trouble> {
        planted(self.scenario, self.mutant.as_ref(), self.explore)
    }
}

impl Chosen {
    /// Returns the command that replays a seed, with these faults if they are not the seed's own.
    pub(crate) fn replay(&self, seed: u64, plan: Option<&Plan>) -> String {
        let mut line =
            format!("cargo run -p umbel-trials -- replay {seed} --scenario {}", self.scenario.name);
        if let Some(mutant) = &self.mutant {
            line += &format!(" --mutant {mutant}");
        }
        if let Some(plan) = plan {
            line += &format!(" --faults '{plan}'");
        } else if self.explore {
            line += " --explore";
        }
        line
    }

    /// Returns the command that replays an outcome, which may be the result of a reduction.
    pub(crate) fn replay_of(&self, outcome: &Outcome) -> String {
        let has_list = !has_panicked(outcome) && self.scenario.world(outcome.seed).is_ok();
        self.replay(outcome.seed, has_list.then(|| outcome.plan()).as_ref())
    }
}

fn named(name: &str) -> Result<Scenario, String> {
    Scenario::named(name).ok_or_else(|| {
        let names: Vec<_> = scenarios().iter().map(|scenario| scenario.name).collect();
        format!("the scenarios are {}", names.join(", "))
    })
}

fn planted(scenario: Scenario, mutant: Option<&String>, explore: bool) -> Result<Chosen, Trouble> {
    let planted = match mutant {
        Some(mutant) => scenario.mutant(mutant).ok_or_else(|| no_mutant(mutant, &[scenario]))?,
        None => scenario,
    };
    Ok(Chosen { scenario: planted.exploring(explore), explore, mutant: mutant.cloned() })
}

fn no_mutant(mutant: &str, scenarios: &[Scenario]) -> Trouble {
    let having = |scenario: &Scenario| match scenario.mutants() {
        none if none.is_empty() => format!("{} has none", scenario.name),
        some => format!("{} has {}", scenario.name, some.join(", ")),
    };
    let having: Vec<_> = scenarios.iter().map(having).collect();
    Trouble::Usage(format!("there is no bug `{mutant}` to plant: {}", having.join("; ")))
}
