//! The extensions of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};

use crate::protocol::{NodeId, NodeName};

use crate::extension::{ExtendError, Extension, ExtensionName, Registration};

/// The extensions of a node, and its linked peers. When this is dropped,
/// all peers are reported as down.
#[derive(Default)]
pub(super) struct Extensions {
    by_name: BTreeMap<ExtensionName, Weak<Registration>>,
    peers: BTreeSet<NodeId>,
}

impl Extensions {
    pub(super) fn add(&mut self, registration: &Arc<Registration>) -> Result<(), ExtendError> {
        self.by_name.retain(|_, registration| registration.strong_count() > 0);
        let name = &registration.name;
        if self.by_name.contains_key(name) {
            return Err(ExtendError::NameTaken(name.to_string()));
        }
        self.by_name.insert(name.clone(), Arc::downgrade(registration));
        for peer in &self.peers {
            notify(registration, |extension| extension.peer_up(peer));
        }
        Ok(())
    }

    pub(super) fn peer_up(&mut self, peer: &NodeId) {
        self.peers.insert(peer.clone());
        self.notify_all(|extension| extension.peer_up(peer));
    }

    pub(super) fn peer_down(&mut self, peer: &NodeId) {
        if self.peers.remove(peer) {
            self.notify_all(|extension| extension.peer_down(peer));
        }
    }

    pub(super) fn dial_refused(&self, peer: &NodeName) {
        self.notify_all(|extension| extension.dial_refused(peer));
    }

    pub(super) fn heard(&self, from: &NodeId, name: &ExtensionName, packet: Vec<u8>) {
        match self.by_name.get(name).and_then(Weak::upgrade) {
            Some(registration) => notify(&registration, |extension| extension.heard(from, packet)),
            None => {
                tracing::debug!(target: "umbel", peer = %from, %name, "dropped a packet for an unknown extension");
            }
        }
    }

    fn notify_all(&self, event: impl Fn(&dyn Extension)) {
        for registration in self.by_name.values().filter_map(Weak::upgrade) {
            notify(&registration, &event);
        }
    }
}

impl Drop for Extensions {
    fn drop(&mut self) {
        for peer in &self.peers {
            self.notify_all(|extension| extension.peer_down(peer));
        }
    }
}

/// Calls an extension. Contains its panics, which would stop the node.
fn notify(registration: &Registration, event: impl FnOnce(&dyn Extension)) {
    let _entered = registration.runtime().enter();
    let called = catch_unwind(AssertUnwindSafe(|| event(&*registration.extension)));
    if called.is_err() {
        tracing::error!(target: "umbel", name = %registration.name, "an extension panicked");
    }
}
