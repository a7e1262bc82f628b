//! The lines of a report about calls: all of them, and those that were cut or ran twice.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

use super::history::{Call, Event, History, IN_TRANSIT};
use crate::trace::{at_seconds, line};

/// The word after the machine in a line about a call.
pub(crate) const CALL: &str = "call:";

/// The same in a line of the log.
pub(crate) const LOG: &str = "log:";

/// The same in a line about a socket.
pub(crate) const HTTP: &str = "http:";

/// The same in a line about a statement.
pub(crate) const SQL: &str = "sql:";

/// The next word in a line about a statement that a fault has struck.
pub(crate) const FAILS: &str = "fails:";

/// The beginning of a line that a report prints first.
pub(crate) const SUSPECT: &str = "! ";

/// Maximum numbers of repeated and of cut calls that a report prints first.
const REPEATED_MAX: usize = 2;
const CUT_MAX: usize = 3;

/// A stall that can outlast the timeout of a caller.
const LONG_STALL: Duration = Duration::from_millis(100);

/// More equal calls than these count as retries only with a known cause.
const RETRIES_MAX: usize = 16;

/// Maximum length of a recorded text.
const TEXT_CHARS_MAX: usize = 2_000;

/// Shortens a text, and escapes its control characters.
pub(crate) fn one_line(text: &str) -> String {
    let mut shown = String::new();
    for (at, letter) in text.chars().enumerate() {
        match letter {
            _ if at == TEXT_CHARS_MAX => return shown + "…",
            _ if letter.is_control() => shown.extend(letter.escape_default()),
            _ => shown.push(letter),
        }
    }
    shown
}

impl History {
    /// Sorts the calls and the logs into the lines of a trace, and appends the suspects.
    pub(crate) fn tell(&self, lines: &mut Vec<String>) {
        lines.extend(self.calls.iter().filter(|it| it.has_run).map(|it| it.line(CALL)));
        lines.extend(self.failures.iter().map(|(_, it)| it.line(CALL)));
        lines.extend(self.logs.iter().map(|it| it.line(LOG)));
        lines.extend(self.statements.iter().map(|it| it.line(SQL)));
        lines.extend(self.http.iter().chain(&self.unanswered).map(|it| it.line(HTTP)));
        // The bits of floats that are not negative have their order.
        lines.sort_by_cached_key(|line| at_seconds(line).to_bits());
        let cut = self.calls.iter().rev().filter(|it| it.is_cut && it.has_run);
        let mut suspects = self.repeated();
        suspects.extend(cut.take(CUT_MAX).map(|it| it.line("cut:")));
        for answer in self.unanswered.iter().rev().take(CUT_MAX) {
            if !suspects.iter().any(|it| it.ends_with(&answer.text)) {
                suspects.push(answer.line(HTTP));
            }
        }
        lines.extend(suspects.iter().map(|line| format!("{SUSPECT}{line}")));
    }

    /// Tells of calls that ran again with the same arguments, after they were cut or late, or a caller got an error.
    fn repeated(&self) -> Vec<String> {
        let mut equal = BTreeMap::<_, Vec<_>>::new();
        for call in self.calls.iter().filter(|it| it.may_have_effects()) {
            equal
                .entry((&call.about.actor, call.about.message, &call.arguments))
                .or_default()
                .push(call);
        }
        let mut pairs = Vec::new();
        for calls in equal.values() {
            for (first, second) in calls.iter().zip(&calls[1..]) {
                let failure = self.failure_between(first, second);
                let has_cause = failure.is_some()
                    || self
                        .causes_of_repeats
                        .iter()
                        .any(|at| (first.began..=second.began).contains(at))
                    || first.is_cut
                    || first.was_interrupted
                    || first.is_uncommitted() && second.is_committed;
                let is_likely = calls.len() <= RETRIES_MAX
                    && (self.may_be_late(first) || self.arrive_together(first, second));
                if has_cause || is_likely {
                    // A call that is made all the time says little.
                    pairs.push((
                        (!has_cause, calls.len(), !first.is_committed, Reverse(second.began)),
                        first,
                        failure,
                        second,
                    ));
                }
            }
        }
        pairs.sort_by_key(|(rank, ..)| *rank);
        let mut lines = Vec::new();
        for (_, first, failure, second) in pairs.into_iter().take(REPEATED_MAX) {
            let fault =
                self.faults.iter().find(|(at, _)| (first.began..=second.began).contains(at));
            lines.push(first.line("first:"));
            lines.extend(fault.map(|(at, text)| line(*at, format_args!("{text}"))));
            lines.extend(failure.map(|it| it.line("then:")));
            lines.push(second.line("a second time:"));
        }
        lines
    }

    /// Returns whether a stall or a fault may have delayed the answer. A caller's own timeout leaves no record.
    fn may_be_late(&self, call: &Call) -> bool {
        let next = self.faults.get(self.faults.partition_point(|(at, _)| *at < call.began));
        call.stalled >= LONG_STALL || next.is_some_and(|(at, _)| call.lasts_until(*at))
    }

    /// Returns whether two calls ended a silence of their actor, as a request and its retry do when a fault ends.
    fn arrive_together(&self, first: &Call, second: &Call) -> bool {
        let arrival = second.began.saturating_sub(IN_TRANSIT);
        let silence = arrival.saturating_sub(LONG_STALL)..arrival;
        let position = |time| self.calls.partition_point(|it| it.began < time);
        let mut before = self.calls[position(silence.start)..position(silence.end)].iter();
        first.began >= arrival
            && self.faults.first().is_some_and(|(at, _)| *at < silence.start)
            && !before
                .any(|it| (it.machine, &it.about.actor) == (first.machine, &first.about.actor))
    }

    fn failure_between(&self, call: &Call, next: &Call) -> Option<&Event> {
        let from = self.failures.partition_point(|((turn, _), _)| *turn <= call.number);
        let mut between =
            self.failures[from..].iter().take_while(|((turn, _), _)| *turn <= next.number);
        between.find(|((_, method), _)| *method == call.about.message).map(|(_, it)| it)
    }
}

impl Call {
    fn is_uncommitted(&self) -> bool {
        self.about.stored.is_some() && !self.is_committed
    }

    fn may_have_effects(&self) -> bool {
        self.method.is_some_and(|it| it.is_async || it.is_mutable && !self.is_uncommitted())
    }

    fn line(&self, mark: &str) -> String {
        line(self.began, format_args!("m{} {mark} {} {self}", self.machine, self.about.actor))
    }
}

/// Writes the call without its actor.
impl Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.about.message.rsplit("::").next().unwrap_or_default())?;
        self.arguments.iter().try_for_each(|it| write!(f, "({it})"))?;
        self.answer.iter().filter(|it| *it != "()").try_for_each(|it| write!(f, " = {it}"))?;
        if !self.stalled.is_zero() {
            write!(f, ", stalled for {:?}", self.stalled)?;
        }
        match self.ended {
            Some(at) if self.is_cut => write!(f, ", cut at {:.3}s", at.as_secs_f64()),
            Some(_) if self.is_committed => f.write_str(", committed"),
            Some(_) if self.is_uncommitted() => f.write_str(", without a commit"),
            Some(_) => Ok(()),
            None => f.write_str(", still running"),
        }
    }
}

impl Event {
    fn line(&self, mark: &str) -> String {
        line(self.at, format_args!("m{} {mark} {}", self.machine, self.text))
    }
}
