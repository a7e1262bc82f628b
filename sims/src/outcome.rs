//! The outcome of a run.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::Planned;
use crate::plan::Plan;
use crate::trace::Trace;
use crate::turns::{CALL, FAILS, HTTP, LOG, SQL, SUSPECT};
use crate::twice::SAME_EVERY_TIME;

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: String,
    /// The time of the violation, in seconds from the start.
    pub at_seconds: f64,
    /// A description of the violation.
    pub what: String,
}

/// The outcome of a run.
#[derive(Clone, Debug, Serialize)]
pub struct Outcome {
    /// The name of the scenario.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// True if every invariant held.
    pub ok: bool,
    /// The hash of all events, in hexadecimal.
    pub trace: String,
    /// The number of events.
    pub events: u64,
    /// The simulated time in seconds.
    pub sim_seconds: f64,
    /// Seconds from the end of the faults until the system was healthy. `None` if it never was.
    pub settled_after_seconds: Option<f64>,
    /// The violations.
    pub violations: Vec<Violation>,
    /// The faults of the type [`Fault`](crate::Fault), in order. [`Outcome::plan`] returns all.
    #[serde(skip)]
    pub faults: Vec<Planned>,
    /// All faults, or `None` for a run without a world.
    #[doc(hidden)]
    #[serde(skip)]
    pub plan: Option<Plan>,
    /// All events, if they were requested.
    #[serde(skip)]
    pub lines: Vec<String>,
    /// The complete command that replays the run.
    #[serde(skip)]
    pub replay: Option<String>,
}

/// Number of last calls and of other lines of each machine that are printed for a failed run. Logs get half.
const LAST_LINES: usize = 10;

/// Maximum length of each of these lines. A replay with its trace prints them in full.
const LINE_CHARS_MAX: usize = 240;

impl Outcome {
    /// Returns all faults of the run, for [`World::plan`](crate::World::plan).
    #[must_use]
    pub fn plan(&self) -> Plan {
        self.plan.clone().unwrap_or_default()
    }

    /// Returns whether the run was repeated and the two runs differ.
    #[must_use]
    pub fn has_parted(&self) -> bool {
        self.violations.first().is_some_and(|first| first.invariant == SAME_EVERY_TIME)
    }

    /// Returns the last events of each machine, in order, without those of the network. Empty
    /// without [`Outcome::lines`].
    fn last_lines(&self) -> Vec<&str> {
        // The word after the time: `m0`, or an incarnation such as `n0#3` if there are no machines.
        let machine = |line: &str| {
            let word = line.split_whitespace().nth(1)?;
            let name = word.split('#').next()?;
            let number = name.strip_prefix(['m', 'n'])?;
            number.bytes().all(|byte| byte.is_ascii_digit()).then(|| name.to_owned())
        };
        let mut told = BTreeMap::<_, usize>::new();
        let mut last: Vec<_> = self
            .lines
            .iter()
            .rev()
            .filter(|line| !Trace::is_of_network(line) && !line.starts_with(SUSPECT))
            .filter(|line| {
                !["store: commit", "store: claim", "store: sweep"]
                    .iter()
                    .any(|it| line.ends_with(it))
            })
            .filter(|line| {
                let kind =
                    line.split_whitespace().nth(2).filter(|it| [CALL, HTTP, LOG, SQL].contains(it));
                // Later statements must not displace those that have failed.
                let has_failed = line.split_whitespace().nth(3) == Some(FAILS);
                let told = told.entry((machine(line), kind, has_failed)).or_default();
                *told += 1;
                *told <= if kind == Some(LOG) { LAST_LINES / 2 } else { LAST_LINES }
            })
            .map(String::as_str)
            .collect();
        last.reverse();
        last
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scenario, seed, trace, sim_seconds, .. } = self;
        let Some(first) = self.violations.first() else {
            return write!(f, "{scenario}: ok seed={seed} after {sim_seconds} s trace={trace}");
        };
        let Violation { invariant, at_seconds, what } = first;
        writeln!(
            f,
            "FAIL {scenario} seed={seed} invariant={invariant} at={at_seconds:.3}s trace={trace}"
        )?;
        writeln!(f, "  {what}")?;
        if let Some(plan) = &self.plan {
            writeln!(f, "faults: {plan}")?;
        }
        let mut suspects: Vec<_> =
            self.lines.iter().filter_map(|it| it.strip_prefix(SUSPECT)).collect();
        if !suspects.is_empty() {
            suspects.insert(0, "calls that ran twice or were cut:");
            suspects.push("last events:");
        }
        for line in suspects.into_iter().chain(self.last_lines()) {
            match line.char_indices().nth(LINE_CHARS_MAX) {
                Some((end, _)) => writeln!(f, "  {}…", &line[..end])?,
                None => writeln!(f, "  {line}")?,
            }
        }
        match &self.replay {
            Some(replay) => write!(f, "replay: {replay}"),
            None => {
                let faults = serde_json::to_string(&self.faults).map_err(|_| fmt::Error)?;
                write!(
                    f,
                    "replay: the same World::new({seed}) with .faults(r#\"{faults}\"#.parse()?)"
                )
            }
        }
    }
}
