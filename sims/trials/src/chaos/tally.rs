//! The counters of a run.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use umbel_sims::__private::Record;
use umbel_sims::Violation;

use super::owned::Counts;
use crate::observation::{Conclusion, Observation};

/// Maximum number of kinds of failures. Further kinds are counted together.
const FAILURES_MAX: usize = 64;

/// The result of a run with real processes, as `--json` prints it.
#[derive(Debug, Default, Serialize)]
pub(super) struct Tally {
    pub(super) scenario: &'static str,
    pub(super) seed: u64,
    pub(super) ok: bool,
    pub(super) nodes: usize,
    pub(super) seconds: f64,
    /// Number of started processes.
    pub(super) processes: u64,
    /// Number of connections that the proxies have forwarded.
    pub(super) connections: u64,
    /// Number of faults, by kind.
    pub(super) faults: BTreeMap<&'static str, u64>,
    /// For each period of recovery, the time until everything was healthy.
    pub(super) recoveries_seconds: Vec<f64>,
    pub(super) records: u64,
    /// Number of nodes that were declared down and continued as other incarnations.
    pub(super) renewed: u64,
    /// Number of messages that were accepted for sending, and that actors received.
    pub(super) sent: u64,
    pub(super) received: u64,
    /// Number of publications that subscribers received.
    pub(super) heard: u64,
    /// Number of asks, and their outcomes. The missing ones ended with their callers.
    pub(super) asked: u64,
    pub(super) answered: u64,
    pub(super) wrong: u64,
    pub(super) failed: BTreeMap<String, u64>,
    /// Number of restarts by supervisors.
    pub(super) restarted: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) owned: Option<Counts>,
    pub(super) violations: Vec<Violation>,
}

impl Tally {
    pub(super) fn count(&mut self, record: &Record) {
        self.records += 1;
        if let Record::Renewed { .. } = record {
            self.renewed += 1;
        }
        let Some(observation) = Observation::of(record) else { return };
        match observation {
            Observation::Sent { .. } => self.sent += 1,
            Observation::Received { .. } => self.received += 1,
            Observation::Heard { .. } => self.heard += 1,
            Observation::Asked { .. } => self.asked += 1,
            Observation::Restarted { .. } => self.restarted += 1,
            Observation::Concluded { outcome: Conclusion::Answered, .. } => self.answered += 1,
            Observation::Concluded { outcome: Conclusion::Wrong(_), .. } => self.wrong += 1,
            Observation::Concluded { outcome: Conclusion::Failed(why), .. } => {
                let why = without_numbers(why);
                let is_known = self.failed.contains_key(&why) || self.failed.len() < FAILURES_MAX;
                let why = if is_known { why } else { "others".to_owned() };
                *self.failed.entry(why).or_default() += 1;
            }
            _ => {}
        }
    }
}

/// Returns the common part of failures that differ only in names and times.
fn without_numbers(why: &str) -> String {
    let word = |word: &str| match word.find(|letter: char| letter.is_ascii_digit()) {
        Some(_) if word.ends_with(';') => "…;".to_owned(),
        Some(_) => "…".to_owned(),
        None => word.to_owned(),
    };
    why.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, seconds, processes, connections, records, .. } = self;
        let how = if self.ok { "ok" } else { "FAIL" };
        writeln!(f, "chaos: {how} seed={seed}, {nodes} nodes for {seconds:.0} s")?;
        let faults: u64 = self.faults.values().sum();
        let kinds: Vec<_> =
            self.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        writeln!(f, "{faults} faults: {}", kinds.join(", "))?;
        writeln!(
            f,
            "{processes} processes, {connections} connections, {} lives renewed, {} restarts by \
             supervisors, {records} records",
            self.renewed, self.restarted
        )?;
        let Self { sent, received, heard, .. } = self;
        writeln!(f, "{sent} messages sent, {received} received; {heard} publications heard")?;
        let Self { asked, answered, wrong, .. } = self;
        let failed: u64 = self.failed.values().sum();
        let open = asked.saturating_sub(answered + wrong + failed);
        writeln!(
            f,
            "{asked} questions: {answered} answered, {wrong} answered wrongly, {failed} failed, \
             {open} ended with who asked"
        )?;
        for (why, count) in &self.failed {
            writeln!(f, "  {count:>6} {why}")?;
        }
        if let Some(Counts { handled, operations, commands, elections, expiries }) = self.owned {
            writeln!(
                f,
                "owned actors: {handled} messages, {operations} operations on one name, {commands} commands, \
                 {elections} elections, {expiries} expired leases"
            )?;
        }
        let recoveries: Vec<_> =
            self.recoveries_seconds.iter().map(|seconds| format!("{seconds:.1}")).collect();
        let slowest = self.recoveries_seconds.iter().copied().fold(0.0, f64::max);
        write!(
            f,
            "all was well {} times, after {} s; {slowest:.1} s at most",
            recoveries.len(),
            recoveries.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_that_differ_in_names_and_times_are_counted_together_and_kinds_are_limited() {
        let mut tally = Tally::default();
        let mut fail = |why: String| {
            let outcome = Conclusion::Failed(why);
            tally.count(&Observation::Concluded { question: String::new(), outcome }.into());
        };
        fail("no answer within 1.5s; who knows".to_owned());
        fail("no answer within 20ms; who knows".to_owned());
        (0..2 * FAILURES_MAX).for_each(|times| fail("x".repeat(times)));
        assert_eq!(tally.failed["no answer within …; who knows"], 2);
        assert_eq!(tally.failed.len(), FAILURES_MAX + 1);
        assert_eq!(tally.failed.values().sum::<u64>(), 2 + 2 * FAILURES_MAX as u64);
    }
}
