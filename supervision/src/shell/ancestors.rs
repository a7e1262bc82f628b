use std::sync::Arc;

use tokio::{
    sync::{broadcast, watch},
    time::Instant,
};

use super::{Descendants, Overdue};
use crate::{Event, EventKind, inspect::Incidents};

/// The context that a supervisor inherits from the supervisors above it.
#[derive(Clone)]
pub(crate) struct Ancestors {
    /// The path of the supervisor itself: the names from the root down, joined by `/`.
    pub(crate) path: Arc<str>,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) overdue: Overdue,
    pub(crate) incidents: Incidents,
    /// The start time of the root supervisor.
    origin: Instant,
    /// Becomes true when the start of this supervisor is cancelled.
    cancel: Option<watch::Receiver<bool>>,
    /// Records the running children of this supervisor for the supervisor above it, if there is
    /// one.
    pub(super) descendants: Option<Descendants>,
}

impl Ancestors {
    pub(super) fn root(name: Arc<str>, events_kept: usize) -> Self {
        let (events, _) = broadcast::channel(events_kept);
        Self {
            path: name,
            events,
            overdue: Overdue::default(),
            incidents: Incidents::default(),
            origin: Instant::now(),
            cancel: None,
            descendants: None,
        }
    }

    pub(super) fn below(
        &self,
        child: &str,
        cancel: watch::Receiver<bool>,
        descendants: Option<Descendants>,
    ) -> Self {
        Self {
            path: self.path_of(child),
            events: self.events.clone(),
            overdue: self.overdue.clone(),
            incidents: self.incidents.clone(),
            origin: self.origin,
            cancel: Some(cancel),
            descendants,
        }
    }

    pub(super) fn path_of(&self, child: &str) -> Arc<str> {
        format!("{}/{child}", self.path).into()
    }

    /// Returns when the start of this supervisor is cancelled. May never return.
    pub(super) async fn cancelled(&self) {
        if let Some(mut cancel) = self.cancel.clone()
            && cancel.wait_for(|cancelled| *cancelled).await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    pub(super) fn emit<'a>(
        &self,
        child: impl FnOnce() -> Option<&'a Arc<str>>,
        what: impl FnOnce() -> EventKind,
    ) {
        if self.events.receiver_count() == 0 {
            return;
        }
        let event = Event {
            at: self.origin.elapsed(),
            supervisor: self.path.clone(),
            child: child().cloned(),
            what: what(),
        };
        // The last reader may have been dropped in the meantime.
        let _ = self.events.send(event);
    }
}
