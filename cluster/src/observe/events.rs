//! The latest events of a node.

use std::collections::{BTreeMap, VecDeque};

use crate::observe::schema::{Data, Event, Request, Severity, Time};
use crate::observe::text::{clean, count};

const EVENTS_MAX: usize = 4096;

/// Maximum size of all texts together.
const BYTES_MAX: usize = 384 << 10;

/// Maximum number of events of one kind between two samples, so that a flood of one kind is cheap.
const BURST_MAX: u64 = 32;

pub(crate) struct Events {
    node: String,
    kept: VecDeque<Kept>,
    bytes: usize,
    /// The size of the texts of each kind.
    shares: BTreeMap<&'static str, u64>,
    /// The number before the first event. It is the start time, so numbers grow over restarts.
    origin: u64,
    last: u64,
    bursts: BTreeMap<&'static str, u64>,
}

struct Kept {
    number: u64,
    at: Time,
    kind: &'static str,
    severity: Severity,
    /// The subject, the text and the reason, one a line.
    words: Box<str>,
}

impl Events {
    pub(crate) fn new(node: &str, now: Time) -> Self {
        let origin = now.0.saturating_mul(1000);
        Self {
            node: node.to_owned(),
            kept: VecDeque::new(),
            bytes: 0,
            shares: BTreeMap::new(),
            origin,
            last: origin,
            bursts: BTreeMap::new(),
        }
    }

    /// Records an event, given its subject, text and reason.
    pub(crate) fn push(
        &mut self,
        at: Time,
        (kind, severity): (&'static str, Severity),
        words: [&str; 3],
    ) {
        let burst = self.bursts.entry(kind).or_default();
        *burst += 1;
        if *burst > BURST_MAX && !["member", "operator"].contains(&kind) {
            return;
        }
        *burst = BURST_MAX.min(*burst);
        let words: Box<str> = words.map(clean).join("\n").into();
        self.bytes += words.len();
        while self.kept.len() >= EVENTS_MAX || self.bytes > BYTES_MAX {
            self.drop_one();
        }
        *self.shares.entry(kind).or_default() += words.len() as u64;
        self.last += 1;
        self.kept.push_back(Kept { number: self.last, at, kind, severity, words });
    }

    /// Drops the oldest event of the kind that takes the most room, so that rare kinds stay.
    fn drop_one(&mut self) {
        let largest = self.shares.iter().max_by_key(|(_, bytes)| *bytes).map(|(kind, _)| *kind);
        let oldest = self.kept.iter().position(|it| Some(it.kind) == largest);
        let dropped =
            oldest.and_then(|at| self.kept.remove(at)).expect("one event is within the bounds");
        self.bytes -= dropped.words.len();
        *self.shares.entry(dropped.kind).or_default() -= dropped.words.len() as u64;
    }

    /// Records how many events were not recorded since the last call.
    pub(crate) fn end_bursts(&mut self, now: Time) {
        for (kind, burst) in std::mem::take(&mut self.bursts) {
            if burst > BURST_MAX {
                let subject = count(burst - BURST_MAX, "more event");
                self.push(
                    now,
                    (kind, Severity::Normal),
                    [&subject, "in this second", "too many to record"],
                );
            }
        }
    }

    /// Returns the newest events that match. Those that a reader has missed count as left out.
    pub(crate) fn select(&self, request: &Request, max: usize) -> Data {
        self.select_by(request, max, &|words| {
            request.name.split_whitespace().all(|word| words.contains(word))
        })
    }

    /// Selects by `is_wanted` instead of the name. It gets the subject, text and reason, one a line.
    pub(crate) fn select_by(
        &self,
        request: &Request,
        max: usize,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Data {
        let mut data = Data::default();
        let after = request
            .after
            .get(&self.node)
            .map(|after| if *after > self.last { self.origin } else { self.origin.max(*after) });
        let new = self.kept.range(self.kept.partition_point(|it| Some(it.number) <= after)..);
        data.left_out = after.map_or(0, |after| self.last - after - new.len() as u64);
        data.cursors.insert(self.node.clone(), self.last);
        for Kept { number, at, kind, severity, words } in new.rev() {
            let matches = (request.kinds.is_empty() || request.kinds.iter().any(|it| it == kind))
                && request.since.is_none_or(|since| *at >= since)
                && request.at.is_none_or(|until| *at <= until)
                && is_wanted(words);
            if matches && data.events.len() == max {
                if request.get != "events" {
                    break;
                }
                data.left_out += 1;
            } else if matches {
                let mut words = words.split('\n').map(str::to_owned);
                let [subject, text, reason] = [(); 3].map(|()| words.next().unwrap_or_default());
                let (node, kind) = (self.node.clone(), (*kind).to_owned());
                data.events.push(Event {
                    number: *number,
                    at: *at,
                    node,
                    kind,
                    severity: *severity,
                    subject,
                    text,
                    reason,
                });
            }
        }
        data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_reader_learns_how_many_events_it_missed() {
        let (mut events, mut request) = (Events::new("a", Time(7)), Request::get("events"));
        request.after = events.select(&request, 1).cursors;
        (0..5000)
            .for_each(|_| events.push(Time(8), ("member", Severity::Normal), ["b", "joined", ""]));
        let read = events.select(&request, 100);
        assert_eq!((events.kept.len(), read.events.len(), read.left_out), (EVENTS_MAX, 100, 4900));
        request.after = read.cursors;
        assert!(events.select(&request, 100).events.is_empty());
    }

    #[test]
    fn a_flood_of_long_events_is_counted_and_stays_within_the_bound() {
        let (mut events, long) = (Events::new("a", Time(7)), "x".repeat(1000));
        for _ in 0..30 {
            (0..1031).for_each(|_| {
                events.push(Time(8), ("tree", Severity::Warning), [&long; 3].map(String::as_str))
            });
            events.end_bursts(Time(9));
        }
        assert!(events.kept.iter().map(|kept| kept.words.len()).sum::<usize>() <= BYTES_MAX);
        assert_eq!(
            events.select(&Request::get("events"), 1).events[0].subject,
            "1,000 more events"
        );
    }
}
