//! The commands of `umbel-sim`, and their shared parts.

pub(crate) mod bench;
mod choice;
mod ending;
mod faults;
mod interrupt;
mod pool;
mod progress;
pub(crate) mod replay;
mod report;
pub(crate) mod run;
pub(crate) mod shrink;
mod time;

use std::io::{self, Write};

pub(crate) use ending::{Ending, Trouble};
use umbel_trials::scenarios;

/// Prints the scenarios and the bugs that can be planted.
pub(crate) fn list() -> Result<Ending, Trouble> {
    let mut out = io::stdout().lock();
    for scenario in scenarios() {
        writeln!(out, "{:<12}{}", scenario.name, scenario.about)?;
        let mutants = scenario.mutants();
        if !mutants.is_empty() {
            writeln!(out, "{:<12}  bugs to plant: {}", "", mutants.join(", "))?;
        }
    }
    Ok(Ending::Well)
}
