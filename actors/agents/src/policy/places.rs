//! Places with capacities, and the allotments on them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::policy::schedule::{Allocation, Amounts, Schedule, Ticket};

/// The capacity of a place, or the needs of a tool call. The scheduler reserves them; only a sandbox enforces them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// Memory in megabytes.
    pub memory_mb: u32,
    /// Processor time in thousandths of a core.
    pub cpu_millis: u32,
    /// Disk traffic in megabytes per second. A need above zero limits the sandbox of the tool `run`.
    ///
    /// On gVisor, it only lowers a limit that the template has.
    pub disk_mb_per_s: u32,
    /// Network traffic in megabytes per second. A need above zero limits the sandbox of the tool `run`.
    pub network_mb_per_s: u32,
}

impl Resources {
    pub(crate) fn amounts(self) -> Amounts {
        [self.memory_mb, self.cpu_millis, self.disk_mb_per_s, self.network_mb_per_s]
    }
}

/// The servers of a model, or the places for tools.
pub(crate) struct Places {
    capacities: Vec<Amounts>,
    schedule: Mutex<Schedule<oneshot::Sender<usize>>>,
    origin: Instant,
}

/// The right to use a part of a place, until it is dropped.
pub(crate) struct Allotment {
    places: Arc<Places>,
    ticket: Ticket,
    pub(crate) place: usize,
}

impl Places {
    pub(crate) fn new(capacities: Vec<Amounts>, allocation: Allocation) -> Arc<Self> {
        let schedule = Mutex::new(Schedule::new(&capacities, allocation));
        Arc::new(Self { capacities, schedule, origin: Instant::now() })
    }

    /// Returns the former places if they have the same capacities, so that their allotments still count.
    pub(crate) fn or_former(self: Arc<Self>, former: Option<&Arc<Self>>) -> Arc<Self> {
        former.filter(|it| it.capacities == self.capacities).cloned().unwrap_or(self)
    }

    pub(crate) fn can_hold(&self, wanted: Amounts) -> bool {
        self.capacities.iter().any(|it| it.iter().zip(wanted).all(|(has, wanted)| wanted <= *has))
    }

    pub(crate) fn waiting(&self) -> usize {
        self.schedule.lock().waiting()
    }

    /// Prefers the other places for a time.
    pub(crate) fn avoid(&self, place: usize, time: Duration) {
        self.schedule.lock().avoid(place, self.origin.elapsed() + time);
    }

    pub(crate) fn avoids_all(&self) -> bool {
        self.schedule.lock().avoids_all(self.origin.elapsed())
    }

    /// Waits for an allotment. Returns `None` at once if the request fits nowhere.
    pub(crate) async fn allot(self: Arc<Self>, priority: u8, wanted: Amounts) -> Option<Allotment> {
        if !self.can_hold(wanted) {
            return None;
        }
        let ((sender, place), since) = (oneshot::channel(), Instant::now());
        let ticket = self.change(|it| it.request(since - self.origin, priority, (wanted, sender)));
        let mut allotment = Allotment { places: self, ticket, place: 0 };
        allotment.place = place.await.expect("only the allotment withdraws its request");
        metrics::histogram!("umbel_agent_lease_wait_seconds").record(since.elapsed());
        Some(allotment)
    }

    /// Changes the schedule, and grants all that fits afterwards.
    fn change<T>(&self, change: impl FnOnce(&mut Schedule<oneshot::Sender<usize>>) -> T) -> T {
        let mut schedule = self.schedule.lock();
        let result = change(&mut schedule);
        while let Some((_, waiter, place)) = schedule.grant() {
            let _ = waiter.send(place);
        }
        result
    }
}

impl Allotment {
    pub(crate) fn resize(&self, amounts: Amounts) {
        self.places.change(|it| it.resize(self.ticket, amounts));
    }
}

impl Drop for Allotment {
    fn drop(&mut self) {
        self.places.change(|it| it.release(self.ticket));
    }
}
