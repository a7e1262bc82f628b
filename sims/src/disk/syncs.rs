//! The time that a sync takes on a machine of a world, and the points around it.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use crate::chance::Chance;
use crate::fault::Fault;
use crate::network::Place;
use crate::plan::{AnyFault, Entry, Plan};
use crate::process_fault::Point;
use crate::shared::Shared;

/// The purpose of the random numbers of the syncs.
const SYNCS: u64 = u64::MAX - 2;

/// The syncs of a world that take time.
#[derive(Debug, Default)]
pub(crate) enum TimedSyncs {
    #[default]
    All,
    /// Only the syncs of these machines at these times.
    At(BTreeSet<(usize, Duration)>),
}

impl TimedSyncs {
    /// Returns the syncs in the last step before each crash, so that it can fall between two writes.
    /// A test that has chosen the times of its faults keeps all its other timing.
    pub(crate) fn before_crashes(plan: &Plan, step: Duration) -> Self {
        let last_step = |entry: &Entry| match entry.fault {
            AnyFault::Basic(Fault::Kill { node, .. } | Fault::PowerLoss { node, .. }) => {
                Some((node, entry.at().checked_sub(step)?))
            }
            _ => None,
        };
        Self::At(plan.0.iter().filter_map(last_step).collect())
    }

    fn contains(&self, machine: usize, now: Duration) -> bool {
        match self {
            Self::All => true,
            Self::At(steps) => steps.contains(&(machine, now)),
        }
    }
}

/// The syncs of one process.
pub(crate) struct Syncs {
    shared: Arc<Shared>,
    machine: usize,
    chance: Mutex<Chance>,
}

impl Syncs {
    pub(super) fn machine(&self) -> usize {
        self.machine
    }

    pub(crate) fn new(shared: Arc<Shared>, place: Place) -> Self {
        let chance = Chance::new(shared.network().draw(place, SYNCS)).into();
        Self { shared, machine: place.machine, chance }
    }

    /// Runs a sync, which takes one or two milliseconds if it takes time.
    pub(super) async fn run<T>(&self, sync: impl Future<Output = T>) -> T {
        let now = self.shared.now();
        if self.shared.fleet().timed_syncs.contains(self.machine, now) {
            let ms = 1 + u64::from(self.chance.lock().one_in(4));
            sleep(Duration::from_millis(ms)).await;
        }
        self.reach(Point::BeforeSync).await;
        let synced = sync.await;
        self.reach(Point::Sync).await;
        synced
    }

    async fn reach(&self, point: Point) {
        if self.shared.turns().scheduler.reaches(point, self.machine, &[]) {
            self.shared.next_step().await;
        }
    }
}

impl fmt::Debug for Syncs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Syncs").field("machine", &self.machine).finish_non_exhaustive()
    }
}
