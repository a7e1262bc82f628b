//! The connection between a node and its observer.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use umbel_actors::__private::inspect::TopicReading;
use umbel_actors::__private::task;
use umbel_actors::Address;

use crate::certs::state_directory;
use crate::context::NodeContext;
use crate::coordinator::Coordinate;
use crate::extension::{ExtensionName, PacketError};
use crate::node::Node;
use crate::observe::observed::{Lateness, NodeFacts, ObservedNode, Peering, RefusalReading};
use crate::observe::{Observe, Observer};
use crate::protocol::{NodeId, Registry};

/// The name under which observers exchange packets.
pub(crate) const EXTENSION: &str = "umbel.observer";

/// Time that a node has to leave when an operator asks it to.
const LEAVE_WITHIN: Duration = Duration::from_secs(10);

struct Observed {
    node: Node,
    coordinator: Address<Coordinate>,
}

/// Returns the directories in which this user's nodes have their sockets, the preferred one first.
#[must_use]
pub fn run_directories() -> Vec<PathBuf> {
    crate::observe::options::run_directories(state_directory().ok())
}

/// Starts the observer, unless it is switched off. It ends with the coordinator.
pub(crate) fn start(node: &Node, coordinator: &Address<Coordinate>, options: Observe) {
    let context = node.context();
    let facts = NodeFacts {
        system: context.system.clone(),
        identity: context.identity.clone(),
        profile: context.profile.clone(),
        peers: context.config.peers.clone(),
        directories: run_directories,
        end: coordinator.watch(),
    };
    let observed = Box::new(Observed { node: node.clone(), coordinator: coordinator.clone() });
    let _ = context.observer.set(Observer::start(observed, facts, options));
}

impl Node {
    /// Returns the observer, which answers the requests of operators. Returns `None` if it is
    /// switched off, or the node has stopped.
    #[must_use]
    pub fn observer(&self) -> Option<Arc<Observer>> {
        self.context().observer()
    }
}

impl NodeContext {
    pub(crate) fn observer(&self) -> Option<Arc<Observer>> {
        self.observer.get()?.upgrade()
    }

    /// Passes a packet to the observer. A node without one says so, or the peer would wait.
    pub(crate) fn observer_packet(&self, from: &NodeId, packet: &[u8]) {
        if let Some(observer) = self.observer() {
            observer.heard(from, packet);
        } else if let Some(refusal) = Observer::refusal(packet) {
            let _ = self.send_packet(from, ExtensionName::cut(EXTENSION), refusal);
        }
    }
}

impl ObservedNode for Observed {
    fn peering(&self) -> BoxFuture<'_, Option<Peering>> {
        Box::pin(async { self.coordinator.ask(Coordinate::Peering).await.ok() })
    }

    fn with_registry(&self, read: &mut dyn FnMut(&Registry)) {
        self.node.context().with_registry(read);
    }

    fn topics(&self, max: usize) -> Vec<TopicReading> {
        let sinks: Vec<_> = self.node.context().sinks.lock().values().take(max).cloned().collect();
        sinks.iter().filter_map(Weak::upgrade).map(|sink| sink.read()).collect()
    }

    fn refusals(&self) -> Vec<RefusalReading> {
        self.node.context().refusals.readings()
    }

    fn lateness(&self) -> Option<Lateness> {
        self.node.context().lateness.borrow().clone()
    }

    fn certificate_dates(&self) -> Option<Range<Duration>> {
        let dates = self.node.credentials()?.chain_validity();
        let [from, until] = [dates.not_before, dates.not_after].map(|at| at.as_secs());
        Some(Duration::from_secs(from)..Duration::from_secs(until))
    }

    fn send(&self, to: &NodeId, packet: Vec<u8>) -> Result<(), &'static str> {
        let sent = self.node.context().send_packet(to, ExtensionName::cut(EXTENSION), packet);
        sent.map_err(|why| match why {
            PacketError::Full | PacketError::TooLarge(_) => "link full",
            PacketError::NotLinked => "not linked",
        })
    }

    fn leave(&self, after: Duration) {
        let _entered = self.application().enter();
        let node = self.node.clone();
        task::spawn(Box::pin(async move {
            if !after.is_zero() {
                tokio::time::sleep(after).await;
            }
            let within = node
                .system()
                .usual_deadline()
                .get()
                .map_or(LEAVE_WITHIN, |it| LEAVE_WITHIN.max(*it));
            node.leave(node.system().announce_end(umbel_actors::Signal::Terminate, within).await)
                .await
        }));
    }

    fn application(&self) -> &Handle {
        &self.node.runtimes().application
    }
}
