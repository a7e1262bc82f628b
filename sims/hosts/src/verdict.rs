//! The judgement of a history: a fault may harm only what it has hit.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use crate::event::{Host, Probe, Time};
use crate::history::{Harm, History};

/// The longest time without a success on a path that no fault has hit. It is `silence_max`.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The harm that the fault of a trial may do.
#[derive(Default)]
pub(crate) struct Leeway {
    /// The pairs between which asks may fail and publications may be lost.
    pub(crate) pairs: Vec<(Host, Host)>,
    /// The times in which the same holds for all pairs with one host.
    pub(crate) blips: Vec<(Host, Range<Time>)>,
    /// The hosts that may lose their membership and their lease.
    pub(crate) victims: Vec<Host>,
    /// True if the victims reach no majority for so long that they must lose their leases.
    pub(crate) victims_are_cut_off: bool,
    /// The time in which the nodes were ordered to send nothing.
    pub(crate) rest: Range<Time>,
}

/// The findings of a trial.
#[derive(Default)]
pub(crate) struct Verdict {
    pub(crate) violations: Vec<String>,
    pub(crate) acknowledged: usize,
    /// The asks and calls that returned an error.
    pub(crate) failed: usize,
    pub(crate) publications_lost: u64,
    pub(crate) down: BTreeSet<Host>,
    pub(crate) renewed: BTreeSet<Host>,
    pub(crate) lost_lease: BTreeSet<Host>,
    pub(crate) lag: Duration,
}

impl Verdict {
    /// Judges the attempts and harms in `period`, and the delivery of all messages.
    pub(crate) fn of(history: &History, leeway: &Leeway, period: &Range<Time>) -> Self {
        let mut verdict = Self { lag: history.lag, ..Self::default() };
        verdict.judge_delivery(history);
        verdict.judge_harms(history, leeway, period);
        verdict.judge_probes(history, leeway, period);
        verdict
    }

    fn judge_delivery(&mut self, history: &History) {
        self.violations.extend(history.disorder.iter().cloned());
        for (serial, failure) in &history.asks {
            match (failure, history.handled.contains(serial)) {
                (None, false) => {
                    self.violations.push(format!("{serial:?} was answered, but not handled"));
                }
                (Some(failure), true) if failure.was_not_handled => {
                    self.violations.push(format!("{serial:?} was handled, but: {}", failure.text));
                }
                _ => {}
            }
        }
        for (process, gaps) in &history.gaps {
            self.publications_lost += gaps.seen;
            if let silent @ 1.. = gaps.seen.saturating_sub(gaps.reported) {
                self.violations
                    .push(format!("process {process} lost {silent} publications silently"));
            }
        }
    }

    fn judge_harms(&mut self, history: &History, leeway: &Leeway, period: &Range<Time>) {
        let is_victim = |host| leeway.victims.contains(&host);
        for &(_, host, harm) in history.harms.iter().filter(|(at, ..)| period.contains(at)) {
            let (harmed, subject, text) = match harm {
                // A node that is cut off cannot know whether the others run.
                Harm::SawDown(_) if is_victim(host) => continue,
                Harm::SawDown(peer) => (&mut self.down, peer, format!("is down for {host}")),
                Harm::Renewed => (&mut self.renewed, host, "began a new incarnation".to_owned()),
                Harm::LostLease => (&mut self.lost_lease, host, "lost its lease".to_owned()),
            };
            if harmed.insert(subject) && !is_victim(subject) {
                self.violations.push(format!("{subject} {text}"));
            }
        }
        for victim in &leeway.victims {
            if leeway.victims_are_cut_off && !self.lost_lease.contains(victim) {
                self.violations.push(format!("{victim} kept its lease without a majority"));
            }
        }
    }

    fn judge_probes(&mut self, history: &History, leeway: &Leeway, period: &Range<Time>) {
        for (&(host, probe), attempts) in &history.attempts {
            // The singleton has no peers here: it may run behind the fault, and takes time to move.
            let peers = match &probe {
                Probe::Ask(peer) | Probe::Topic(peer) => std::slice::from_ref(peer),
                Probe::Service => &Host::SERVERS,
                Probe::Singleton => &[],
            };
            let spared = |time: Range<Time>| {
                let is_absent = |it| {
                    let mut absences = history.absences.iter().chain(&leeway.blips);
                    absences.any(|(absent, during)| *absent == it && overlap(&time, during))
                };
                let is_hit = |a, b| is_absent(a) || leeway.pairs.contains(&(a, b));
                peers.iter().filter(|&&peer| !is_hit(host, peer) && !is_hit(peer, host)).count()
            };
            let attempts = || attempts.iter().filter(|it| period.contains(&it.ended));
            let failures = || attempts().filter_map(|it| Some((it, it.error.as_ref()?)));
            if !matches!(probe, Probe::Topic(_)) {
                self.failed += failures().count();
                self.acknowledged += attempts().count() - failures().count();
            }
            if let Some((_, error)) = failures().find(|(it, _)| spared(it.began..it.ended) > 0) {
                self.violations.push(format!("{host}'s {probe} failed: {error}"));
            }
            // A call that tries a hit instance first is slow, so only a whole path must not pause.
            let ends = || attempts().map(|it| it.ended);
            let pauses = [period.start].into_iter().chain(ends()).zip(ends().chain([period.end]));
            let pauses = pauses.filter(|&(from, until)| {
                until > from + PAUSE_MAX
                    && !overlap(&(from..until), &leeway.rest)
                    && spared(from..until) == peers.len().max(1)
            });
            if let Some(longest) = pauses.map(|(from, until)| until - from).max() {
                self.violations.push(format!("{host}'s {probe} stood still for {longest:.1?}"));
            }
        }
    }
}

fn overlap(one: &Range<Time>, other: &Range<Time>) -> bool {
    one.start <= other.end && other.start <= one.end
}

#[cfg(test)]
mod tests;
