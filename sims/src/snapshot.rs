//! The state of a whole world at one moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use umbel_cluster::protocol::NodeId;
use umbel_durable::Durable;

use crate::plan::Plan;
use crate::shared::Shared;
use crate::standing::Standing;
use crate::store::Committed;

/// The state of a whole world at one moment.
pub struct Snapshot<'a> {
    /// The time since the start.
    pub now: Duration,
    /// The nodes that are up, in the order of their machines.
    pub nodes: &'a [Standing],
    /// The end of each incarnation that has ended.
    pub deaths: &'a BTreeMap<NodeId, Duration>,
    pub(crate) shared: Option<&'a Shared>,
}

impl Snapshot<'_> {
    /// Returns the longest silence after which one of the nodes declares a peer down.
    pub(crate) fn silence_max(&self) -> Duration {
        self.nodes.iter().map(|node| node.silence_max).max().unwrap_or_default()
    }

    /// Returns the committed states and the stored mail of a kind of durable actors, from
    /// [`Host::store`](crate::Host::store), [PostgreSQL](crate::World::postgres) or a file of SQLite. The last one
    /// needs the feature `app`. [`check`](crate::check()) fails if no seed has any of them.
    ///
    /// # Panics
    /// Panics if several real databases have the kind, and for a history of real processes, which have no simulated store.
    #[must_use]
    pub fn durable<A: Durable>(&self) -> Committed<A> {
        self.shared.expect("only a simulated world has a store").store().committed()
    }

    /// Returns the object that [`Host::oracle`](crate::Host::oracle) gave to the programs of this
    /// world.
    ///
    /// # Panics
    /// Panics for a history of real processes, which have no oracles.
    #[must_use]
    pub fn oracle<T: Default + Send + 'static>(&self) -> Arc<Mutex<T>> {
        self.shared.expect("only a simulated world has oracles").oracle()
    }
}

/// Returns all faults of a snapshot's run.
///
/// # Panics
/// Panics for a history of real processes.
pub fn plan_of(snapshot: &Snapshot<'_>) -> Plan {
    snapshot.shared.expect("only a simulated world has a plan").plan().clone()
}
