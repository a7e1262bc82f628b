//! Leases for model calls. A turn needs a new one for each call, so urgent turns overtake between steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::{About, Model};

/// The waiting time that is worth one level of priority.
const LEVEL: Duration = Duration::from_secs(10);

/// The choice among several servers of one model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Allocation {
    /// The first server that has room.
    #[default]
    FirstFit,
    /// The server with the least room.
    BestFit,
    /// The server with the most room.
    Spread,
}

/// The rank of a request, and its serial number.
type Ticket = (Duration, u64);

/// The pure order of requests. Each agent has at most one, so `active_max` bounds their number.
pub struct Schedule<W> {
    free: Vec<usize>,
    allocation: Allocation,
    waiting: BTreeMap<Ticket, W>,
    granted: BTreeMap<Ticket, usize>,
    serial: u64,
}

impl<W> Schedule<W> {
    /// Creates a schedule for places with these capacities.
    pub fn new(free: Vec<usize>, allocation: Allocation) -> Self {
        Self { free, allocation, waiting: BTreeMap::new(), granted: BTreeMap::new(), serial: 0 }
    }

    /// Adds a request. All requests age equally fast, so their ranks never change.
    pub fn request(&mut self, now: Duration, priority: u8, waiter: W) -> Ticket {
        self.serial += 1;
        let ticket = (now + LEVEL * u32::from(u8::MAX - priority), self.serial);
        self.waiting.insert(ticket, waiter);
        ticket
    }

    /// Withdraws a request, or ends its lease.
    pub fn release(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
        if let Some(place) = self.granted.remove(&ticket) {
            self.free[place] += 1;
        }
    }

    /// Grants the first request if there is room, and returns it with its place.
    pub fn grant(&mut self) -> Option<(Ticket, W, usize)> {
        let mut places = (0..self.free.len()).filter(|at| self.free[*at] > 0);
        let place = match self.allocation {
            Allocation::FirstFit => places.next(),
            Allocation::BestFit => places.min_by_key(|at| self.free[*at]),
            Allocation::Spread => places.max_by_key(|at| self.free[*at]),
        }?;
        let (ticket, waiter) = self.waiting.pop_first()?;
        self.free[place] -= 1;
        self.granted.insert(ticket, place);
        Some((ticket, waiter, place))
    }
}

/// The servers of one model.
pub(crate) struct Pool {
    models: Vec<Arc<dyn Model>>,
    schedule: Mutex<Schedule<oneshot::Sender<usize>>>,
    origin: Instant,
    /// The error of the last call.
    pub(crate) failure: Mutex<Option<(Instant, String)>>,
}

pub(crate) struct Lease<'a>(&'a Pool, Ticket);

impl Pool {
    pub(crate) fn new(models: Vec<Arc<dyn Model>>, allocation: Allocation) -> Self {
        let schedule =
            Schedule::new(models.iter().map(|it| it.about().calls_max).collect(), allocation);
        Self {
            models,
            schedule: Mutex::new(schedule),
            origin: Instant::now(),
            failure: Mutex::default(),
        }
    }

    pub(crate) fn about(&self) -> About {
        self.models[0].about()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.schedule.lock().waiting.len()
    }

    pub(crate) async fn lease(&self, priority: u8) -> (&dyn Model, Lease<'_>) {
        let ((sender, place), since) = (oneshot::channel(), Instant::now());
        let lease =
            Lease(self, self.schedule.lock().request(since - self.origin, priority, sender));
        self.dispatch();
        let place = place.await.expect("only the lease withdraws its request");
        metrics::histogram!("umbel_agent_lease_wait_seconds").record(since.elapsed());
        (&*self.models[place], lease)
    }

    fn dispatch(&self) {
        let mut schedule = self.schedule.lock();
        while let Some((_, waiter, place)) = schedule.grant() {
            let _ = waiter.send(place);
        }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        self.0.schedule.lock().release(self.1);
        self.0.dispatch();
    }
}
