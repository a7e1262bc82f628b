//! All that the nodes of one trial have reported.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::event::{Event, Failure, Host, Probe, Serial, Time};
use crate::nodes::Reports;
use crate::reporting::LEASE_LOST;

/// A probe works again only if it goes on working for this long.
const STEADY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct History {
    /// The attempts of each host, in order. A publication is an attempt, and a gap a failed one.
    pub(crate) attempts: BTreeMap<(Host, Probe), Vec<Attempt>>,
    /// The asks that have returned, with their errors.
    pub(crate) asks: Vec<(Serial, Option<Failure>)>,
    pub(crate) handled: BTreeSet<Serial>,
    /// The messages that came twice or out of order.
    pub(crate) disorder: Vec<String>,
    /// The publications that each process did not get.
    pub(crate) gaps: BTreeMap<u32, Gaps>,
    pub(crate) harms: Vec<(Time, Host, Harm)>,
    /// The times from the stop of a host's process until the next one is ready.
    pub(crate) absences: Vec<(Host, Range<Time>)>,
    pub(crate) leaders: BTreeMap<Host, Option<Host>>,
    /// The longest time by which a timer of a node was late.
    pub(crate) lag: Duration,
    /// The logs of the nodes, and each change of a probe's outcome.
    pub(crate) timeline: Vec<(Time, Host, String)>,
    /// The greatest number that a process has got from a process and probe.
    latest: BTreeMap<(u32, u32, Probe), u64>,
    incarnations: BTreeMap<String, Host>,
    /// The incarnations that the trial has stopped, and that may therefore be down.
    stopped: BTreeSet<String>,
}

pub(crate) struct Attempt {
    pub(crate) began: Time,
    pub(crate) ended: Time,
    pub(crate) error: Option<String>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Gaps {
    pub(crate) seen: u64,
    pub(crate) reported: u64,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Harm {
    SawDown(Host),
    Renewed,
    LostLease,
}

impl Reports for History {
    type Event = Event;

    fn add(&mut self, (host, process): (Host, u32), at: Time, event: Event) {
        match event {
            Event::Ready(id) => {
                self.incarnations.insert(id, host);
                let absences = self.absences.iter_mut().filter(|(absent, _)| *absent == host);
                absences.for_each(|(_, during)| during.end = at.min(during.end));
            }
            Event::Renewed(id) => {
                self.incarnations.insert(id, host);
                self.harms.push((at, host, Harm::Renewed));
            }
            Event::Down(_, id) if self.stopped.contains(&id) => {}
            Event::Down(peer, _) => self.harms.push((at, host, Harm::SawDown(peer))),
            Event::LeaseLost => self.harms.push((at, host, Harm::LostLease)),
            Event::Leader(leader) => _ = self.leaders.insert(host, leader),
            Event::Lag(lag) => self.lag = self.lag.max(lag),
            Event::Tried { serial, began, failure } => {
                let error = failure.as_ref().map(|failure| failure.text.clone());
                self.attempt((host, serial.probe), Attempt { began, ended: at, error });
                if serial.probe != Probe::Service {
                    self.asks.push((serial, failure));
                }
            }
            Event::Handled(serial) => {
                if self.handled.insert(serial) {
                    self.follow((host, process), serial);
                } else {
                    self.disorder.push(format!("{host} handled {serial:?} a second time"));
                }
            }
            Event::Received { serial, missed } => {
                let skipped = self.follow((host, process), serial);
                let gaps = self.gaps.entry(process).or_default();
                *gaps = Gaps { seen: gaps.seen + skipped, reported: missed };
                let began = self.attempts.get(&(host, serial.probe)).and_then(|all| all.last());
                let began = began.map_or(at, |last| last.ended);
                let error = (skipped > 0).then(|| format!("{skipped} were lost"));
                self.attempt((host, serial.probe), Attempt { began, ended: at, error });
            }
        }
    }

    fn log(&mut self, (host, process): (Host, u32), at: Time, line: &str) {
        if line.contains(LEASE_LOST) {
            self.add((host, process), at, Event::LeaseLost);
        }
        self.timeline.push((at, host, line.to_owned()));
    }

    fn violate(&mut self, _: Time, violation: String) {
        self.disorder.push(violation);
    }
}

impl History {
    /// Notes that the trial stops the process of a host.
    pub(crate) fn stop(&mut self, host: Host, at: Time) {
        self.absences.push((host, at..Time::MAX));
        let own = self.incarnations.iter().filter(|(_, of)| **of == host);
        self.stopped.extend(own.map(|(id, _)| id.clone()));
    }

    /// Returns the time from which all probes of all hosts have worked, not before `since`.
    ///
    /// # Errors
    /// Returns the probes that do not work yet.
    pub(crate) fn all_work(&self, since: Time) -> Result<Time, Vec<String>> {
        let probes = || Host::ALL.into_iter().flat_map(|it| Probe::of(it).map(move |p| (it, p)));
        let first_success = |probe: (Host, Probe), since: Time| {
            let attempts = self.attempts.get(&probe)?.iter().rev();
            attempts.take_while(|it| it.error.is_none() && it.began >= since).last()
        };
        let all_since = |since| {
            let broken = probes().filter(|probe| first_success(*probe, since).is_none());
            let broken: Vec<_> = broken.map(|(host, probe)| format!("{host}'s {probe}")).collect();
            let ends = probes().filter_map(|probe| Some(first_success(probe, since)?.ended));
            ends.max().filter(|_| broken.is_empty()).ok_or(broken)
        };
        let again = all_since(since)?;
        all_since(again + STEADY).map(|_| again)
    }

    /// Returns the leader of the voters, if all nodes name the same.
    pub(crate) fn leader(&self) -> Option<Host> {
        let leader = (*self.leaders.values().next()?)?;
        self.leaders.values().all(|named| *named == Some(leader)).then_some(leader)
    }

    fn attempt(&mut self, (host, probe): (Host, Probe), attempt: Attempt) {
        let attempts = self.attempts.entry((host, probe)).or_default();
        if attempts.last().and_then(|last| last.error.as_ref()) != attempt.error.as_ref() {
            let outcome = attempt.error.as_deref().unwrap_or("work again");
            self.timeline.push((attempt.ended, host, format!("{probe}: {outcome}")));
        }
        attempts.push(attempt);
    }

    /// Checks the order of a message, and returns how many numbers it has skipped.
    fn follow(&mut self, (host, process): (Host, u32), serial: Serial) -> u64 {
        let key = (process, serial.process, serial.probe);
        match self.latest.get(&key).copied() {
            Some(latest) if latest >= serial.number => {
                self.disorder.push(format!("{host} got {serial:?} after number {latest}"));
                0
            }
            latest => {
                self.latest.insert(key, serial.number);
                latest.map_or(0, |latest| serial.number - latest - 1)
            }
        }
    }
}
