//! All that the nodes of a trial of moves have reported, and the count of what was lost.
//!
//! Each message raises the count of its account, and each answer has that count. So the receipts of
//! an account must all come from one state, each count once, with a gap for each tell.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::event::{Event, Receipt, View};
use super::recipients::Status;
use crate::event::{Failure, Host, Time};
use crate::nodes::Reports;
use crate::reporting::LEASE_LOST;

#[derive(Default)]
pub(super) struct Ledger {
    /// The progress of each process.
    pub(super) progress: BTreeMap<u32, Progress>,
    /// The logs of the nodes, their views, and the steps of the trial.
    pub(super) timeline: Vec<(Time, Host, String)>,
    /// The time of the first violation that showed at once.
    pub(super) harmed: Option<Time>,
    books: BTreeMap<u32, Book>,
    /// The times in which each process ran the singleton, by epoch.
    terms: BTreeMap<(u64, u32), Range<Time>>,
    /// The answers of each durable actor.
    counts: BTreeMap<u32, Vec<u64>>,
    /// The end and the host of each turn with outside effects, by its key and its start.
    turns: BTreeMap<(u32, Time), (Time, Host)>,
    /// The killed and paused processes, each with the time in which requests may fail.
    kills: BTreeMap<u32, Range<Time>>,
    /// The number of failed requests for each error.
    errors: BTreeMap<String, u64>,
    /// The findings that need no comparison of receipts.
    findings: Balance,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) address: Option<String>,
    pub(super) view: Option<View>,
    pub(super) rests: bool,
    /// The end of the node's last audit.
    pub(super) audited: Time,
    /// The start of the node's last ask that the singleton has answered.
    pub(super) served: Time,
    /// The outcomes of the last actions and purges, until the trial takes them.
    pub(super) acted: Option<Result<BTreeMap<String, Status>, String>>,
    pub(super) purged: Option<Result<usize, String>>,
}

/// The messages to one account.
#[derive(Default)]
struct Book {
    /// The count and the process of each receipt, by the state that has issued it.
    states: BTreeMap<Time, Vec<(u64, u32)>>,
    /// The tells that must have been handled.
    tells: u64,
    /// The messages that may have been handled.
    uncertain: u64,
}

/// The findings of a trial.
#[derive(Clone, Default)]
pub(super) struct Balance {
    pub(super) violations: Vec<String>,
    pub(super) acknowledged: u64,
    /// The asks and tells that returned an error, apart from those that a kill explains.
    pub(super) failed: u64,
    /// How often a state answered from another process than before.
    pub(super) states_moved: u64,
    pub(super) states_lost: u64,
    /// The accepted tells that a surviving state has not handled.
    pub(super) messages_lost: u64,
    /// The counts that were answered twice, and the messages that were handled once too often.
    pub(super) doubled: u64,
    pub(super) leases_lost: u64,
    pub(super) longest_ask: Duration,
    pub(super) lag: Duration,
}

impl Reports for Ledger {
    type Event = Event;

    fn add(&mut self, (host, process): (Host, u32), at: Time, event: Event) {
        let progress = self.progress.entry(process).or_default();
        match event {
            Event::Listens(address) => progress.address = Some(address),
            Event::Sees(view) => {
                let is_news =
                    |old: &View| (&old.leader, &old.voters) != (&view.leader, &view.voters);
                if progress.view.as_ref().is_none_or(is_news) {
                    self.timeline.push((at, host, format!("sees {view:?}")));
                }
                progress.view = Some(view);
            }
            Event::Acted(outcome) => progress.acted = Some(outcome),
            Event::Purged(outcome) => progress.purged = Some(outcome),
            Event::Rests => progress.rests = true,
            Event::Audited => progress.audited = at,
            Event::Lag(lag) => self.findings.lag = self.findings.lag.max(lag),
            Event::Serves(epoch) => self.terms.entry((epoch, process)).or_insert(at..at).end = at,
            Event::Counted { key, count } => {
                self.findings.acknowledged += 1;
                self.counts.entry(key).or_default().push(count);
            }
            Event::Printed { key, during } => {
                self.turns.insert((key, during.start), (during.end, host));
            }
            Event::LeftWith(report) => self.violate(at, format!("{host} left with {report}")),
            Event::Refused(why) => self.fail(host, at..at, format!("a tell failed: {why}")),
            Event::Asked { key, follows_tell, took, outcome } => {
                let during = at.saturating_sub(took)..at;
                match key {
                    Some(key) => self.books.entry(key).or_default().add(follows_tell, &outcome),
                    None if outcome.is_ok() => progress.served = during.start,
                    None => {}
                }
                if !self.is_excused(&during) {
                    self.findings.longest_ask = self.findings.longest_ask.max(took);
                } else if let Some(book) = key.and_then(|key| self.books.get_mut(&key))
                    && follows_tell
                    && outcome.is_ok()
                {
                    // The tell may have gone to the killed node, and the ask to the next holder.
                    (book.tells, book.uncertain) = (book.tells - 1, book.uncertain + 1);
                }
                let asked = if key.is_some() { "an account" } else { "the singleton" };
                match outcome {
                    Ok(_) => self.findings.acknowledged += 1,
                    Err(why) => {
                        self.fail(host, during, format!("an ask of {asked} failed: {}", why.text));
                    }
                }
            }
        }
    }

    fn log(&mut self, (host, process): (Host, u32), at: Time, line: &str) {
        let is_planned = self.kills.get(&process).is_some_and(|outage| outage.contains(&at));
        if line.contains(LEASE_LOST) && !is_planned {
            self.findings.leases_lost += 1;
            self.violate(at, format!("{host} lost its lease"));
        }
        self.timeline.push((at, host, line.to_owned()));
    }

    fn violate(&mut self, at: Time, violation: String) {
        self.harmed.get_or_insert(at);
        self.findings.violations.push(violation);
    }
}

impl Ledger {
    /// Notes that the trial kills a process. Requests may fail until [`Self::recover`].
    pub(super) fn kill(&mut self, process: u32, at: Time) {
        self.kills.insert(process, at..Time::MAX);
    }

    /// Lets requests fail until [`Self::recover`], but excuses no lost state: no process has the number 0.
    pub(super) fn overload(&mut self, at: Time) {
        self.kill(0, at);
    }

    pub(super) fn recover(&mut self, at: Time) {
        self.kills.values_mut().for_each(|outage| outage.end = outage.end.min(at));
    }

    pub(super) fn balance(&self) -> Balance {
        let mut balance = self.findings.clone();
        for (error, count) in &self.errors {
            balance.failed += count;
            balance.violations.push(format!("{count} times, {error}"));
        }
        for book in self.books.values() {
            book.check(|process| self.kills.contains_key(&process), &mut balance);
        }
        let terms = self.terms.iter();
        for ((&(earlier, _), first), (&(later, _), second)) in terms.clone().zip(terms.skip(1)) {
            if earlier == later || second.start < first.end {
                balance.doubled += 1;
                balance
                    .violations
                    .push(format!("the singleton ran twice: epochs {earlier}, {later}"));
            }
        }
        self.check_durables(&mut balance);
        let counts = [
            (balance.states_lost, "states were lost"),
            (balance.messages_lost, "accepted tells were not handled"),
            (balance.doubled, "states or messages were doubled"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        balance.violations.splice(..0, counts.map(|(count, text)| format!("{count} {text}")));
        balance
    }

    fn check_durables(&self, balance: &mut Balance) {
        for (key, mut counts) in self.counts.clone() {
            counts.sort_unstable();
            if let Some((count, due)) = counts.into_iter().zip(1..).find(|(it, due)| it != due) {
                balance.violations.push(format!("durable actor {key} answered {count} for {due}"));
            }
        }
        let turns = self.turns.iter();
        for (((key, _), (end, first)), ((next, start), (_, second))) in
            turns.clone().zip(turns.skip(1))
        {
            if key == next && start < end {
                balance.doubled += 1;
                balance.violations.push(format!("durable actor {key} ran on {first} and {second}"));
            }
        }
    }

    fn is_excused(&self, during: &Range<Time>) -> bool {
        self.kills.values().any(|outage| outage.start <= during.end && during.start <= outage.end)
    }

    fn fail(&mut self, host: Host, during: Range<Time>, error: String) {
        if self.is_excused(&during) {
            return;
        }
        self.harmed.get_or_insert(during.end);
        let count = self.errors.entry(error.clone()).or_default();
        *count += 1;
        if count.is_power_of_two() {
            self.timeline.push((during.end, host, format!("{error} ({count} so far)")));
        }
    }
}

impl Book {
    fn add(&mut self, follows_tell: bool, outcome: &Result<Receipt, Failure>) {
        match outcome {
            Ok(Receipt { opened, count, process }) => {
                self.states.entry(*opened).or_default().push((*count, *process));
                self.tells += u64::from(follows_tell);
            }
            Err(why) => self.uncertain += u64::from(follows_tell) + u64::from(!why.was_not_handled),
        }
    }

    fn check(&self, was_killed: impl Fn(u32) -> bool, balance: &mut Balance) {
        let mut gaps = 0;
        for (index, receipts) in self.states.values().enumerate() {
            let mut receipts = receipts.clone();
            receipts.sort_unstable();
            let answered = receipts.len();
            receipts.dedup_by_key(|(count, _)| *count);
            balance.doubled += (answered - receipts.len()) as u64;
            balance.states_moved +=
                receipts.windows(2).filter(|it| it[0].1 != it[1].1).count() as u64;
            let &(count, process) = receipts.last().expect("a state is known by a receipt");
            gaps += count.saturating_sub(receipts.len() as u64);
            let has_ended = index + 1 < self.states.len();
            balance.states_lost += u64::from(has_ended && !was_killed(process));
        }
        balance.messages_lost += self.tells.saturating_sub(gaps);
        balance.doubled += gaps.saturating_sub(self.tells + self.uncertain);
    }
}

#[cfg(test)]
mod tests;
