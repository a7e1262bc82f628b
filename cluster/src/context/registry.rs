//! The node's replica of the registry, and the delivery of its changes to peers and watchers.

use tokio::time::Instant;

use super::NodeContext;
use crate::lane::{ControlMessage, ControlSender};
use crate::protocol::{
    Control, NodeId, Registry, RegistryEvent, RegistryInput, RegistryOutput, ReplicaError,
    ReplicaOutput,
};

impl NodeContext {
    /// Runs `read` under the registry's lock. A caller that also subscribes in `read` misses no
    /// event.
    pub(crate) fn with_registry<R>(&self, read: impl FnOnce(&Registry) -> R) -> R {
        read(&self.registry.lock())
    }

    /// Applies an input to the registry and carries out the outputs under the same lock, because
    /// deltas must reach each lane in order.
    pub(crate) fn registry(&self, input: RegistryInput) -> Result<(), ReplicaError> {
        let mut registry = self.registry.lock();
        let is_link_lost = matches!(input, RegistryInput::PeerDown { .. });
        if let RegistryInput::PeerUp { peer } = &input {
            self.lost_entries.lock().forget(&peer.name);
        }
        let outputs = registry.step(input)?;
        self.carry_out(outputs, |event| {
            if event.origin.name == self.identity.node
                && let Some(observer) = self.observer()
            {
                observer.registry_changed(&event);
            }
            self.watchers.publish(&event);
            self.followed.publish(&event);
            if is_link_lost {
                self.lost_entries.lock().record(event, Instant::now());
            }
        });
        Ok(())
    }

    /// Sends a peer the updates that were held back until its control lane had room.
    pub(crate) fn room(&self, peer: &NodeId) {
        // Cannot fail: each part of a snapshot is within the limits that were checked when its
        // entries were added.
        let _ = self.registry(RegistryInput::Room { peer: peer.clone() });
    }

    /// Carries out the outputs of the registry. The caller holds its lock, so that each lane
    /// carries them in order.
    pub(super) fn carry_out(&self, outputs: Vec<RegistryOutput>, on_event: impl Fn(RegistryEvent)) {
        let control = |message| ControlMessage::Core(Control::Registry(message));
        for output in outputs {
            match output {
                ReplicaOutput::Send { to, message } => self.send(&to, &control(message)),
                ReplicaOutput::Broadcast(message) => self.broadcast(&control(message)),
                ReplicaOutput::Event(event) => on_event(event),
                ReplicaOutput::Overflow { origin, left_out } => {
                    tracing::warn!(
                        target: "umbel", %origin, left_out,
                        "a peer has more registrations than this node can store, and the rest are ignored: raise `entries_max`"
                    );
                }
            }
        }
    }

    fn send(&self, to: &NodeId, message: &ControlMessage) {
        ControlSender::send_to_all(self.controls.lock().get(to), message);
    }

    fn broadcast(&self, message: &ControlMessage) {
        ControlSender::send_to_all(self.controls.lock().values(), message);
    }
}
