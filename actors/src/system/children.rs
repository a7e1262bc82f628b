//! The children that an actor starts in its hooks.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ractor::{ActorCell, ActorRuntime};

use super::root::{EndEvents, Root};
use super::{Parent, SpawnError};

/// Time that the children of an actor have to stop, before they are killed.
const STOP_WITHIN: Duration = Duration::from_secs(4);

/// The children of one incarnation of an actor.
///
/// An ended child keeps its memory until its parent has taken its event, and an actor takes no
/// event while one of its hooks runs. So the children are linked to a guardian below the actor,
/// which does nothing else.
pub(crate) struct Children {
    actor: ActorCell,
    /// Started with the first child.
    guardian: OnceLock<Box<Guardian>>,
}

struct Guardian {
    parent: Parent,
    end_events: EndEvents,
}

impl Children {
    pub(crate) fn of(actor: ActorCell) -> Self {
        Self { actor, guardian: OnceLock::new() }
    }

    /// Returns the parent for a new child. Waits if children end faster than it cleans up.
    pub(crate) async fn parent(&self) -> Result<&Parent, SpawnError> {
        let Guardian { parent, end_events } = match self.guardian.get() {
            Some(guardian) => guardian,
            // Boxed, because it would enlarge the future of each handler that starts a child.
            None => Box::pin(self.start_guardian()).await?,
        };
        end_events.wait_for(&parent.cell).await;
        // Each child ends once, so its end is counted in advance.
        end_events.record();
        Ok(parent)
    }

    async fn start_guardian(&self) -> Result<&Guardian, SpawnError> {
        let started = ActorRuntime::spawn_linked(None, Root, (), self.actor.clone()).await;
        let cell = started.map_err(SpawnError::Failed)?.0.get_cell();
        let guardian = self.guardian.get_or_init(|| {
            let parent = Parent { cell: cell.clone(), is_stopping: Arc::default() };
            Box::new(Guardian { parent, end_events: EndEvents::default() })
        });
        // A hook may start its first children side by side.
        if guardian.parent.cell != cell {
            cell.stop(None);
        }
        Ok(guardian)
    }

    /// Stops all children, and kills those that do not stop in time. No child can start afterwards.
    pub(crate) async fn stop(&self) {
        let Some(guardian) = self.guardian.get() else { return };
        let Parent { cell, is_stopping } = &guardian.parent;
        is_stopping.store(true, Ordering::Release);
        cell.stop_children_and_wait(None, Some(STOP_WITHIN)).await;
        // An error means that the guardian was killed together with the actor.
        let _ = cell.stop_and_wait(None, None).await;
    }
}
