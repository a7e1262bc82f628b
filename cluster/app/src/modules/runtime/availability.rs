//! The link between a module and those that require it, by which they restart together.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use tokio::sync::watch;
use tokio::time::timeout;

/// The state of one module, as its dependents see it.
#[derive(Default)]
pub(super) struct Availability {
    /// The number of [`Available`]s. That of a killed incarnation may be dropped after the next one has started.
    ups: watch::Sender<usize>,
    /// Each running dependent has a receiver, which is notified when this module goes down.
    dependents: watch::Sender<()>,
    /// True from the failure of a required module until this one starts again.
    pub(super) has_lost_requirement: watch::Sender<bool>,
    /// True once the module stops for good. The end of its instance is no failure then.
    pub(super) is_unloaded: watch::Sender<bool>,
}

/// Marks a module as available until it is dropped.
pub(super) struct Available(Arc<Availability>);

/// The modules that a running instance requires. A failed one waits until this value is dropped.
pub(super) struct Requirements(Vec<watch::Receiver<()>>);

impl Available {
    pub(super) fn new(module: &Arc<Availability>) -> Self {
        module.ups.send_modify(|ups| *ups += 1);
        Self(module.clone())
    }

    /// Makes the dependents stop, and waits for that.
    pub(super) async fn stop_dependents(self, within: Duration) {
        let module = self.0.clone();
        drop(self);
        let _ = timeout(within, module.dependents.closed()).await;
    }
}

impl Drop for Available {
    fn drop(&mut self) {
        self.0.ups.send_modify(|ups| *ups -= 1);
        self.0.dependents.send_replace(());
    }
}

impl Requirements {
    /// Waits until all of these modules are available at the same time.
    pub(super) async fn acquire(modules: &[Arc<Availability>]) -> Self {
        loop {
            let acquired = Self(modules.iter().map(|it| it.dependents.subscribe()).collect());
            let Some(missing) = modules.iter().find(|it| *it.ups.borrow() == 0) else {
                return acquired;
            };
            drop(acquired);
            // The sender is in `missing`, so the channel is open.
            let _ = missing.ups.subscribe().wait_for(|ups| *ups > 0).await;
        }
    }

    /// Waits until one of the modules goes down.
    pub(super) async fn lost(&mut self) {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let _ = select_all(self.0.iter_mut().map(|it| Box::pin(it.changed()))).await;
    }
}
