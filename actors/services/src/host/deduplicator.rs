//! Deduplication of requests.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::call::RequestId;

/// Maximum number of repeated requests that wait for the outcome of one request.
const JOINED_MAX: usize = 16;

/// Deduplicates requests by id. A repeated request joins the one that is still running, or gets the
/// stored outcome. Outcomes are kept for `within`, and at most `max` of them.
///
/// `W` is a waiting caller, `O` an outcome. A method is given by its index.
#[derive(Debug)]
pub(crate) struct Deduplicator<W, O> {
    entries: BTreeMap<RequestId, Entry<W, O>>,
    /// The expiry times of the stored outcomes, the earliest first.
    expirations: VecDeque<(Instant, RequestId)>,
    within: Duration,
    max: usize,
}

#[derive(Debug)]
struct Entry<W, O> {
    method: usize,
    state: State<W, O>,
}

#[derive(Debug)]
enum State<W, O> {
    Running(Vec<W>),
    Done(O),
}

/// The result of registering a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admitted<W, O> {
    /// The request is new: execute it.
    New(W),
    /// The same request is running. The caller waits for its outcome.
    Joined,
    /// The same request is running, and too many callers already wait for it.
    TooMany(W),
    /// The same request has ended with this outcome.
    Known(W, O),
    /// A request for another method has this id.
    Reused(W),
}

impl<W, O: Clone> Deduplicator<W, O> {
    pub(crate) fn new(within: Duration, max: usize) -> Self {
        Self { entries: BTreeMap::new(), expirations: VecDeque::new(), within, max }
    }

    /// Registers a request by `caller` with the given id.
    pub(crate) fn admit(
        &mut self,
        now: Instant,
        id: RequestId,
        method: usize,
        caller: W,
    ) -> Admitted<W, O> {
        self.expire(now);
        match self.entries.get_mut(&id) {
            None => {
                self.entries.insert(id, Entry { method, state: State::Running(Vec::new()) });
                Admitted::New(caller)
            }
            Some(entry) if entry.method != method => Admitted::Reused(caller),
            Some(entry) => entry.repeat(caller),
        }
    }

    /// Records the end of a request, and returns the other callers that wait for it. If there is no
    /// outcome to store, the next request with this id counts as new.
    pub(crate) fn done(&mut self, now: Instant, id: RequestId, outcome: Option<O>) -> Vec<W> {
        let Some(Entry { method, state }) = self.entries.remove(&id) else { return Vec::new() };
        if let Some(outcome) = outcome.filter(|_| !self.within.is_zero() && self.max > 0) {
            while self.expirations.len() >= self.max {
                self.remove_oldest();
            }
            self.expirations.push_back((now + self.within, id));
            self.entries.insert(id, Entry { method, state: State::Done(outcome) });
        }
        match state {
            State::Running(joined) => joined,
            State::Done(_) => Vec::new(),
        }
    }

    /// Treats a known id as `admit` does for its own method, but leaves an unknown one unknown.
    pub(crate) fn look_up(&mut self, now: Instant, id: RequestId, caller: W) -> Admitted<W, O> {
        self.expire(now);
        match self.entries.get_mut(&id) {
            None => Admitted::New(caller),
            Some(entry) => entry.repeat(caller),
        }
    }

    fn expire(&mut self, now: Instant) {
        while self.expirations.front().is_some_and(|(end, _)| *end <= now) {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        if let Some((_, id)) = self.expirations.pop_front() {
            self.entries.remove(&id);
        }
    }
}

impl<W, O: Clone> Entry<W, O> {
    fn repeat(&mut self, caller: W) -> Admitted<W, O> {
        match &mut self.state {
            State::Running(joined) if joined.len() < JOINED_MAX => {
                joined.push(caller);
                Admitted::Joined
            }
            State::Running(_) => Admitted::TooMany(caller),
            State::Done(outcome) => Admitted::Known(caller, outcome.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn id(number: u128) -> RequestId {
        RequestId(number)
    }

    #[test]
    fn a_repeated_request_joins_the_running_one_or_gets_the_stored_outcome() {
        let (now, mut requests) = (Instant::now(), Deduplicator::new(MINUTE, 10));
        assert_eq!(requests.admit(now, id(1), 0, "first"), Admitted::New("first"));
        assert_eq!(requests.admit(now, id(1), 0, "second"), Admitted::Joined);
        assert_eq!(requests.done(now, id(1), Some(7)), ["second"]);
        assert_eq!(requests.admit(now, id(1), 0, "third"), Admitted::Known("third", 7));
    }

    #[test]
    fn another_method_cannot_use_an_id_but_a_look_up_can() {
        let (now, mut requests) = (Instant::now(), Deduplicator::new(MINUTE, 10));
        requests.admit(now, id(1), 3, "first");
        assert_eq!(requests.admit(now, id(1), 4, "other"), Admitted::Reused("other"));
        assert_eq!(requests.look_up(now, id(1), "look"), Admitted::Joined);
        assert_eq!(requests.done(now, id(1), Some(7)), ["look"]);
        assert_eq!(requests.admit(now, id(1), 4, "other"), Admitted::Reused("other"));
        assert_eq!(requests.look_up(now, id(1), "look"), Admitted::Known("look", 7));
        assert_eq!(requests.admit(now + MINUTE, id(1), 4, "other"), Admitted::New("other"));
    }

    #[test]
    fn a_request_without_a_stored_outcome_is_new_again() {
        let (now, mut requests) = (Instant::now(), Deduplicator::<_, u8>::new(MINUTE, 10));
        requests.admit(now, id(1), 0, "first");
        requests.admit(now, id(1), 0, "second");
        assert_eq!(requests.done(now, id(1), None), ["second"]);
        assert_eq!(requests.admit(now, id(1), 0, "third"), Admitted::New("third"));
    }

    #[test]
    fn an_outcome_expires_after_the_configured_time() {
        let (now, mut requests) = (Instant::now(), Deduplicator::new(MINUTE, 10));
        requests.admit(now, id(1), 0, ());
        requests.done(now, id(1), Some(7));
        let before = now + MINUTE - Duration::from_nanos(1);
        assert_eq!(requests.admit(before, id(1), 0, ()), Admitted::Known((), 7));
        assert_eq!(requests.admit(now + MINUTE, id(1), 0, ()), Admitted::New(()));
    }

    #[test]
    fn when_the_maximum_is_reached_the_oldest_outcome_is_removed() {
        let (now, mut requests) = (Instant::now(), Deduplicator::new(MINUTE, 3));
        for number in 1..=4 {
            requests.admit(now, id(number), 0, ());
            requests.done(now, id(number), Some(number));
        }
        assert_eq!((requests.entries.len(), requests.expirations.len()), (3, 3));
        assert_eq!(requests.admit(now, id(1), 0, ()), Admitted::New(()));
        assert_eq!(requests.admit(now, id(2), 0, ()), Admitted::Known((), 2));
    }

    #[test]
    fn the_number_of_callers_that_wait_for_one_request_is_limited() {
        let (now, mut requests) = (Instant::now(), Deduplicator::<_, u8>::new(MINUTE, 3));
        requests.admit(now, id(1), 0, 0);
        for caller in 1..=JOINED_MAX {
            assert_eq!(requests.admit(now, id(1), 0, caller), Admitted::Joined);
        }
        assert_eq!(requests.admit(now, id(1), 0, 99), Admitted::TooMany(99));
    }
}
