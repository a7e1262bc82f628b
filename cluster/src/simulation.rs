//! The interface between a node and its simulated machine.

use std::sync::Arc;

use tokio::runtime::Handle;
use umbel_actors::storage::Storage;

/// The simulated machine of a node. It takes the place of the node's operator.
pub trait Simulation: Send + Sync {
    /// Returns the first voters of an ownership that names none.
    fn voters(&self) -> Vec<String>;

    /// Returns the disk of an ownership that names no voters. A client has none.
    fn storage(&self) -> Option<Arc<dyn Storage>>;

    /// Returns the runtime that stands for the control thread, if the process has one.
    fn control_runtime(&self) -> Option<Handle> {
        None
    }

    /// Receives the news that the node's lease has lapsed.
    fn lease_lost(&self);

    /// Receives the report of a node that has left.
    fn left(&self, report: &umbel_actors::ShutdownReport);
}
