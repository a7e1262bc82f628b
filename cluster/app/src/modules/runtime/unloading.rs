//! The set of modules that are being unloaded.

use std::collections::BTreeSet;

use tokio::sync::watch;

/// The names of the modules that are being unloaded.
#[derive(Default)]
pub(super) struct Unloading(watch::Sender<BTreeSet<String>>);

/// Some of the modules that are being unloaded. Dropping this value removes them from the set.
pub(super) struct UnloadingGuard<'a> {
    unloading: &'a Unloading,
    names: &'a [String],
}

impl Unloading {
    pub(super) fn contains(&self, module: &str) -> bool {
        self.0.borrow().contains(module)
    }

    /// Returns a receiver that is notified when a module has been unloaded.
    pub(super) fn subscribe(&self) -> watch::Receiver<BTreeSet<String>> {
        self.0.subscribe()
    }

    pub(super) fn begin<'a>(&'a self, names: &'a [String]) -> UnloadingGuard<'a> {
        self.0.send_modify(|all| all.extend(names.iter().cloned()));
        UnloadingGuard { unloading: self, names }
    }
}

impl Drop for UnloadingGuard<'_> {
    fn drop(&mut self) {
        self.unloading.0.send_modify(|all| all.retain(|name| !self.names.contains(name)));
    }
}
