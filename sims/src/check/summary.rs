//! The summary of the seeds of a test.

use std::collections::BTreeMap;

use crate::assertions::Conditions;
use crate::seen::{RowsSeen, Seen};
use crate::turns::Coverage;

const NO_STORE: &str = "the world has seen no database for that: use `Host::store`, `World::postgres`, or a file \
                        of SQLite with a write-ahead log and the feature `app` of umbel-sims";

/// The parts of a program that its seeds have exercised.
#[derive(Default)]
pub(super) struct Summary {
    seeds: u64,
    late_starts: u64,
    /// The best values of all seeds, which are described in [`Seen`].
    has_states: Option<bool>,
    has_store_faults: Option<bool>,
    rows: BTreeMap<String, RowsSeen>,
    coverage: Coverage,
    refused: Option<String>,
    conditions: Conditions,
    /// For each kind of trouble that fails no run, the number of its seeds and the least of its texts.
    troubles: BTreeMap<&'static str, (u64, String)>,
}

impl Summary {
    pub(super) fn add(&mut self, seen: Seen) {
        self.seeds += 1;
        self.late_starts += u64::from(seen.starts_late);
        self.has_states = self.has_states.max(seen.has_states);
        self.has_store_faults = self.has_store_faults.max(seen.has_store_faults);
        for (name, rows) in seen.rows {
            self.rows.entry(name).or_default().add(rows);
        }
        self.coverage.add(seen.coverage);
        self.refused = self.refused.take().into_iter().chain(seen.refused).min();
        for (name, has_held) in seen.conditions {
            *self.conditions.entry(name).or_default() |= has_held;
        }
        for (kind, text) in [
            ("a start that failed", seen.failed_start),
            ("a shutdown that did not end", seen.overdue),
            ("a status 500", seen.server_error),
            ("a statement that does not follow the seed", seen.unrepeatable),
        ] {
            let Some(text) = text else { continue };
            let (count, least) = self.troubles.remove(kind).unwrap_or((0, text.clone()));
            self.troubles.insert(kind, (count + 1, least.min(text)));
        }
    }

    /// Returns the text of the summary. It is an error if a condition has never held.
    pub(super) fn verdict(&self) -> Result<String, String> {
        if self.late_starts == self.seeds {
            return Err("FAIL: in each seed, the faults ended before the program had started: raise `World::lasts`".into());
        }
        for (is_met, demand) in [
            (self.has_states, "reads `Snapshot::durable`"),
            (self.has_store_faults, "asks for faults of the store"),
        ] {
            if is_met == Some(false) {
                return Err(format!("FAIL: the test {demand}, but {NO_STORE}"));
            }
        }
        let types = |has: fn(&RowsSeen) -> bool| {
            self.rows.iter().filter(move |it| has(it.1)).map(|it| it.0.as_str())
        };
        if let Some(name) = types(|it| it.has_unreadable && !it.has_states).next() {
            return Err(format!(
                "FAIL: the test reads `Snapshot::durable`, but {name} can decode none of the states of its kind"
            ));
        }
        let Coverage { known, ran, interrupted, idle_runs } = &self.coverage;
        let conditions = |has_held| {
            self.conditions.iter().filter(move |it| *it.1 == has_held).map(|it| it.0.as_str())
        };
        let lists: [(_, Vec<_>); 6] = [
            ("FAIL: these conditions of `sometimes!` never held", conditions(false).collect()),
            ("conditions that held", conditions(true).collect()),
            ("types that could not decode some states", types(|it| it.has_unreadable).collect()),
            (
                "types whose snapshots were always empty",
                types(|it| !it.has_states && !it.has_mail).collect(),
            ),
            ("methods that never ran", known.difference(ran).map(String::as_str).collect()),
            (
                "methods that no fault interrupted",
                ran.difference(interrupted).map(String::as_str).collect(),
            ),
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
        for (kind, (count, why)) in &self.troubles {
            text += &format!("\n  seeds with {kind}: {count}, such as: {why}");
        }
        if conditions(false).next().is_none() { Ok(text) } else { Err(text) }
    }
}
