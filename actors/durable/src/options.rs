//! The options of a kind of durable actors.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::__private::FAR_OFF;
use umbel_actors::Backoff;

/// The options of a kind of durable actors. Use the same ones on every node.
#[derive(Clone, Debug)]
#[must_use]
pub struct Options {
    pub(crate) concurrency: usize,
    is_concurrency_set: bool,
    pub(crate) turn_within: Duration,
    pub(crate) attempts: u32,
    pub(crate) pauses: Backoff,
    pub(crate) in_order: bool,
    pub(crate) catch_up: bool,
    pub(crate) rate: Option<(u32, Duration)>,
    pub(crate) keep_answers: Duration,
    pub(crate) keep_ids: Duration,
    pub(crate) keep_events: Option<Duration>,
    pub(crate) cache_bytes_max: usize,
    pub(crate) failover: Option<Failover>,
    pub(crate) resources: BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>,
}

/// The time at which the actors of a failed node move to another one. The database keeps their states correct with both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failover {
    /// The actors move as soon as no peer hears their node, and keep running while the cluster has no leader.
    ///
    /// A node that is only cut off can still run a turn while the next holder runs one of the same actor. Only one
    /// of them commits, but their effects on other systems overlap.
    OnEvidence,
    /// The actors move when the lease of their node has expired, and stop while that node has none.
    AfterLease,
}

impl Options {
    /// Returns the defaults.
    pub fn new() -> Self {
        Self {
            concurrency: 1024,
            is_concurrency_set: false,
            turn_within: Duration::from_secs(30),
            attempts: 20,
            pauses: Backoff::exponential(Duration::from_secs(1), Duration::from_secs(3600)),
            keep_answers: Duration::from_secs(24 * 3600),
            keep_ids: Duration::MAX,
            in_order: false,
            catch_up: false,
            rate: None,
            keep_events: None,
            cache_bytes_max: 64 << 20,
            failover: None,
            resources: BTreeMap::new(),
        }
    }

    /// Sets the number of turns that run at the same time on each node, each for another key. Default: 1,024.
    pub fn concurrency(self, concurrency: usize) -> Self {
        Self { concurrency, is_concurrency_set: true, ..self }
    }

    /// Sets the time after which a turn is cancelled, and fails. Default: 30 s.
    pub fn turn_within(self, turn_within: Duration) -> Self {
        Self { turn_within: turn_within.min(FAR_OFF), ..self }
    }

    /// Sets the number of failed turns after which a stored message becomes a dead letter. Default: 20.
    pub fn attempts(self, attempts: u32) -> Self {
        Self { attempts, ..self }
    }

    /// Sets the pause after the first failed attempt, and the longest pause. Each pause is twice the previous
    /// one, and up to a quarter more at random. Default: 1 s and 1 hour.
    pub fn pauses(self, first: Duration, longest: Duration) -> Self {
        Self { pauses: Backoff::exponential(first, longest), ..self }
    }

    /// Lets a stored message that has failed hold back all other mail of its actor, until it has succeeded or is a
    /// dead letter. Default: later mail goes on meanwhile.
    pub fn in_order(self) -> Self {
        Self { in_order: true, ..self }
    }

    /// Fires each tick of a periodic reminder, in order, however late it is. A tick that fails gets all its
    /// attempts, and the later ones wait. A new periodic reminder counts from the [`due_at`](crate::Turn::due_at)
    /// of its turn. Default: missed ticks become one.
    pub fn catch_up(self) -> Self {
        Self { catch_up: true, ..self }
    }

    /// Limits the turns of stored messages and reminders to `turns` in each `period`, on all nodes together. They
    /// start evenly spaced. Calls whose callers wait do not count. Default: no limit.
    pub fn rate(self, turns: u32, period: Duration) -> Self {
        Self { rate: Some((turns, period.min(FAR_OFF))), ..self }
    }

    /// Sets the time for which the answer to a request with an id is kept, so that a repetition gets it,
    /// too. Default: 24 hours.
    pub fn keep_answers(self, keep_answers: Duration) -> Self {
        Self { keep_answers, ..self }
    }

    /// Sets the time for which the use of a caller's id is counted, so that a later turn with that id gets another
    /// [`Turn::id`](crate::Turn::id). Each counted use takes one small row. If your callers never use an id for two
    /// pieces of work, pass `Duration::ZERO`: the row then expires with the answer. Default: for ever.
    pub fn keep_ids(self, keep_ids: Duration) -> Self {
        Self { keep_ids, ..self }
    }

    /// Deletes events after this time, whether or not all readers have seen them. Default: they are kept.
    pub fn keep_events(self, keep_events: Duration) -> Self {
        Self { keep_events: Some(keep_events), ..self }
    }

    /// Sets the memory for the states of idle actors on each node. Any other state is read when it is
    /// needed. [Shared states](crate::Durable::SHARES_STATE) get from an eighth to a half of it. Default: 64 MiB.
    pub fn cache_bytes_max(self, cache_bytes_max: usize) -> Self {
        Self { cache_bytes_max, ..self }
    }

    /// Sets when the actors of this node move after its failure. Default: [`Failover::OnEvidence`] for a kind that is
    /// [pure](crate::Durable::PURE), as one without `async` methods is, and [`Failover::AfterLease`] for any other.
    pub fn failover(self, failover: Failover) -> Self {
        Self { failover: Some(failover), ..self }
    }

    /// Adds a value that turns get by its type from [`Turn::resource`](crate::Turn::resource), such as
    /// the client of another system.
    pub fn resource<T: Send + Sync + 'static>(mut self, resource: T) -> Self {
        self.resources.insert(TypeId::of::<T>(), Arc::new(resource));
        self
    }

    /// Sets the concurrency, unless the user has set one.
    #[doc(hidden)]
    pub fn or_concurrency(self, concurrency: usize) -> Self {
        if self.is_concurrency_set { self } else { self.concurrency(concurrency) }
    }

    /// Adds the resources of `other` whose types these options lack.
    #[doc(hidden)]
    pub fn or_resources_of(mut self, other: &Self) -> Self {
        for (of, resource) in &other.resources {
            self.resources.entry(*of).or_insert_with(|| resource.clone());
        }
        self
    }

    /// Returns whether both have equal values, and share their resources.
    pub(crate) fn equals(&self, other: &Self) -> bool {
        let mut resources = self.resources.values().zip(other.resources.values());
        format!("{self:?}") == format!("{other:?}") && resources.all(|(a, b)| Arc::ptr_eq(a, b))
    }

    /// Returns the first option that cannot work.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        if self.concurrency == 0 {
            Err("`concurrency` must be at least 1")
        } else if self.attempts == 0 {
            Err("`attempts` must be at least 1")
        } else if self.turn_within.is_zero() {
            Err("`turn_within` must be above zero")
        } else if self.rate.is_some_and(|(turns, period)| turns == 0 || period.is_zero()) {
            Err("`rate` needs at least 1 turn, and a period above zero")
        } else {
            Ok(())
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::new()
    }
}
