use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Directory, DirectoryError, Follow, Instance};
use crate::host::ServiceView;

/// The services of one system. Cheap to clone; clones share the same directory.
#[derive(Clone, Default)]
pub struct LocalDirectory {
    shared: Arc<Shared>,
}

struct Shared {
    registered: Mutex<BTreeMap<String, Vec<(u64, ServiceView)>>>,
    /// Incremented at each change of the registered services.
    changes: watch::Sender<u64>,
}

impl Default for Shared {
    fn default() -> Self {
        Self { registered: Mutex::default(), changes: watch::Sender::new(0) }
    }
}

impl LocalDirectory {
    /// Creates an empty directory.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl Shared {
    fn change(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<(u64, ServiceView)>>, u64)) {
        self.changes.send_modify(|changes| {
            *changes += 1;
            let mut registered = self.registered.lock();
            // Remove services that have stopped for good.
            registered.retain(|_, views| {
                views.retain(|(_, view)| !view.address().is_gone());
                !views.is_empty()
            });
            change(&mut registered, *changes);
        });
    }
}

impl Directory for LocalDirectory {
    fn follow(&self, service: &str) -> Box<dyn Follow> {
        Box::new(Local {
            service: service.to_owned(),
            directory: self.shared.clone(),
            changes: self.shared.changes.subscribe(),
            views: None,
            listed: Arc::new([]),
            available: Vec::new(),
        })
    }

    fn register(&self, view: ServiceView) -> BoxFuture<'_, Result<(), DirectoryError>> {
        let result = if view.address().is_gone() {
            Err(DirectoryError::Ended)
        } else {
            self.shared.change(|registered, number| {
                let views = registered.entry(view.name().to_owned()).or_default();
                if views.iter().all(|(_, other)| other.address() != view.address()) {
                    views.push((number, view));
                }
            });
            Ok(())
        };
        Box::pin(async { result })
    }

    fn deregister(&self, view: ServiceView) -> BoxFuture<'_, ()> {
        self.shared.change(|registered, _| {
            if let Some(views) = registered.get_mut(view.name()) {
                views.retain(|(_, other)| other.address() != view.address());
                if views.is_empty() {
                    registered.remove(view.name());
                }
            }
        });
        Box::pin(async {})
    }
}

struct Local {
    service: String,
    directory: Arc<Shared>,
    changes: watch::Receiver<u64>,
    /// The registered services; `None` before the first look.
    views: Option<Vec<(u64, ServiceView)>>,
    listed: Arc<[Instance]>,
    /// For each view, whether it is in `listed`.
    available: Vec<bool>,
}

impl Follow for Local {
    fn instances(&mut self) -> Arc<[Instance]> {
        let are_new = self.views.is_none() || self.changes.has_changed().unwrap_or(false);
        if are_new {
            self.changes.mark_unchanged();
            let registered = self.directory.registered.lock();
            self.views = Some(registered.get(&self.service).cloned().unwrap_or_default());
        }
        let views = self.views.as_deref().unwrap_or_default();
        if are_new || !are_available(views).eq(self.available.iter().copied()) {
            self.available = are_available(views).collect();
            let listed = views.iter().zip(&self.available).filter(|(_, available)| **available);
            let instance = |((place, view), _): (&(u64, ServiceView), _)| Instance {
                address: view.address().clone(),
                node: None,
                place: *place,
                is_guarded: view.is_guarded(),
            };
            self.listed = listed.map(instance).collect();
        }
        self.listed.clone()
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if self.views.is_none() {
                self.instances();
            }
            let views = self.views.as_deref().unwrap_or_default();
            // Subscribe before reading the health, so that no later change is missed.
            let mut health_changes: Vec<_> =
                views.iter().map(|(_, view)| view.health_changes()).collect();
            while are_available(views).eq(self.available.iter().copied()) {
                let mut changes: FuturesUnordered<_> =
                    health_changes.iter_mut().map(watch::Receiver::changed).collect();
                tokio::select! {
                    biased;
                    // This cannot fail: `self` holds the sender.
                    _ = self.changes.changed() => {
                        self.views = None;
                        return;
                    }
                    Some(_) = changes.next() => {}
                }
            }
        })
    }
}

/// Returns for each service whether it is available to callers.
fn are_available(views: &[(u64, ServiceView)]) -> impl Iterator<Item = bool> {
    let is_running = |view: &ServiceView| !view.address().is_gone();
    // If none is healthy, a running one is better than none: it may be restarting.
    let any_is_healthy = views.iter().any(|(_, view)| is_running(view) && view.is_well());
    views.iter().map(move |(_, view)| is_running(view) && (view.is_well() || !any_is_healthy))
}

impl fmt::Debug for LocalDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.shared.registered.lock().keys()).finish()
    }
}
