//! The table of a system or a node behind its lock, with the log lines and metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::mem::take;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::packet::Packet;
use super::table::Table;

/// The least time between two warnings of one kind.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// All rooms of a system or a node. The default has no peers.
pub struct Hub {
    table: Mutex<Table>,
    /// Notified when a call of [`Hub::exchange`] is due.
    pub due: Notify,
    warned: Mutex<BTreeMap<&'static str, Instant>>,
}

impl Hub {
    /// Creates the rooms of a node. `origin` must differ for each start of each node.
    #[must_use]
    pub fn of_node(origin: u64) -> Self {
        Self { table: Mutex::new(Table::of_node(origin)), ..Self::default() }
    }

    /// Handles the packets of peers, and sends those that are due. Returns the latest time for the next call.
    ///
    /// `links` returns all links that are up, with their new packets. It runs under the lock, so that a room waits for
    /// each link that is older than the room.
    pub fn exchange(
        &self,
        now: Duration,
        links: &dyn Fn() -> BTreeMap<u64, Vec<Packet>>,
        send: &dyn Fn(u64, Packet),
    ) -> Option<Duration> {
        let (due, deadline, ignored) = self.update(|table| {
            (table.exchange(links(), now), table.deadline(), take(&mut table.ignored))
        });
        for (link, packet) in due {
            send(link, packet);
        }
        if ignored > 0 && self.count_error("ignored") {
            tracing::warn!(target: "umbel", ignored, "presence is incomplete: other nodes have too many rooms or members");
        }
        deadline
    }

    /// Removes all members, and ends all feeds.
    pub fn stop(&self) {
        self.update(Table::stop);
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock();
        let before = table.counts();
        let result = change(&mut table);
        let after = table.counts();
        let deferred = take(&mut table.deferred);
        drop(table);
        if after != before {
            metrics::gauge!("umbel_presence_rooms").increment(after.0 as f64 - before.0 as f64);
            metrics::gauge!("umbel_presence_members").increment(after.1 as f64 - before.1 as f64);
            self.due.notify_one();
        }
        for waker in deferred.wake {
            waker.wake();
        }
        result
    }

    /// Counts an error. Returns whether to log it.
    pub(super) fn count_error(&self, kind: &'static str) -> bool {
        metrics::counter!("umbel_presence_errors_total", "kind" => kind).increment(1);
        let mut warned = self.warned.lock();
        let is_due = warned.get(kind).is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            warned.insert(kind, Instant::now());
        }
        is_due
    }
}

impl Default for Hub {
    fn default() -> Self {
        Self {
            table: Mutex::new(Table::without_peers()),
            due: Notify::new(),
            warned: Mutex::default(),
        }
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hub").finish_non_exhaustive()
    }
}
