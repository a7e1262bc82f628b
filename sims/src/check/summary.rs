//! The summary of the seeds of a test.

use crate::assertions::Conditions;
use crate::run::Seen;
use crate::turns::Coverage;

/// The parts of a program that its seeds have exercised.
#[derive(Default)]
pub(super) struct Summary {
    seeds: u64,
    late_starts: u64,
    coverage: Coverage,
    refused: Option<String>,
    conditions: Conditions,
    /// The number of seeds in which a program did not start, and the least of the reasons.
    failed_starts: (u64, Option<String>),
}

impl Summary {
    pub(super) fn add(&mut self, seen: Seen) {
        self.seeds += 1;
        self.late_starts += u64::from(seen.starts_late);
        seen.history.add_to(&mut self.coverage);
        self.refused = self.refused.take().into_iter().chain(seen.history.refused).min();
        for (name, has_held) in seen.conditions {
            *self.conditions.entry(name).or_default() |= has_held;
        }
        let (count, why) = &mut self.failed_starts;
        *count += u64::from(seen.failed_start.is_some());
        *why = why.take().into_iter().chain(seen.failed_start).min();
    }

    /// Returns the text of the summary. It is an error if a condition has never held.
    pub(super) fn verdict(&self) -> Result<String, String> {
        if self.late_starts == self.seeds {
            return Err("FAIL: in each seed, the faults ended before the program had started: raise `World::lasts`".into());
        }
        let Coverage { known, ran, interrupted, idle_runs } = &self.coverage;
        let conditions = |has_held| {
            self.conditions.iter().filter(move |it| *it.1 == has_held).map(|it| it.0.as_str())
        };
        let lists: [(_, Vec<_>); 4] = [
            ("FAIL: these conditions of `sometimes!` never held", conditions(false).collect()),
            ("conditions that held", conditions(true).collect()),
            ("methods that never ran", known.difference(ran).copied().collect()),
            ("methods that no fault interrupted", ran.difference(interrupted).copied().collect()),
        ];
        let mut text = format!("{} seeds passed", self.seeds);
        for (title, names) in lists.iter().filter(|(_, names)| !names.is_empty()) {
            text += &format!("\n  {title}: {}", names.join(", "));
        }
        if let Some(why) = &self.refused {
            text += &format!("\n  {why}");
        }
        if *idle_runs > 0 {
            text += &format!("\n  seeds in which no fault met any work: {idle_runs}");
        }
        if let (count, Some(why)) = &self.failed_starts {
            text += &format!("\n  seeds with a start that failed: {count}, such as: {why}");
        }
        if conditions(false).next().is_none() { Ok(text) } else { Err(text) }
    }
}
