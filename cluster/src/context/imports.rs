//! The services of a node for its data lanes: exports and imports of addresses, publications, and dead letters.

use std::any::Any;
use std::sync::{Arc, Weak};

use umbel_actors::__private::owned::Locator;
use umbel_actors::wire::{ActorPath, Charge, Deliver, Imported, WireError};
use umbel_actors::{DeadLetter, System, Traces};

use super::NodeContext;
use crate::fences::Fences;
use crate::lane::{LaneHost, Publication};
use crate::protocol::{Incarnation, NodeId, NodeName};

impl NodeContext {
    /// Resolves an exported actor of this or another node.
    pub(crate) fn import_from(&self, node: &NodeId, actor: u64) -> Imported {
        if *node == **self.me.load() {
            return self.actor(actor).map_or(Imported::Gone, Imported::Here);
        }
        Imported::There(self.peer(node))
    }
}

impl LaneHost for NodeContext {
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath {
        let id = actor.id();
        self.system.export(actor);
        let me = self.me.load();
        ActorPath { node: me.name.as_str().into(), incarnation: me.incarnation.0, actor: id }
    }

    fn import(&self, path: &ActorPath) -> Result<Imported, WireError> {
        if let Some(followed) = self.followed.import(path) {
            return followed;
        }
        let name = NodeName::new(&path.node).map_err(|why| WireError::BadNode(why.to_string()))?;
        let id = NodeId { name, incarnation: Incarnation(path.incarnation) };
        Ok(self.import_from(&id, path.actor))
    }

    fn label_of(&self, peer: &Arc<str>) -> Arc<str> {
        self.peer_labels.of(peer)
    }

    fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        Some(self.owner()?)
    }

    fn locate(&self, path: &ActorPath) -> Option<Arc<Locator>> {
        self.owner()?.locate(path)
    }

    fn application(&self) -> Option<(System, tokio::runtime::Handle)> {
        Some((self.system.clone(), self.runtimes.application.clone()))
    }

    fn fences(&self) -> Option<&Fences> {
        Some(&self.fences)
    }

    fn actor(&self, id: u64) -> Option<Arc<dyn Deliver>> {
        self.system.exported(id)
    }

    fn publication(&self, publication: &Publication<'_>, charge: Charge) {
        let sink = self.sinks.lock().get(publication.topic).and_then(Weak::upgrade);
        if let Some(sink) = sink {
            sink.publication(publication, charge);
        }
    }

    fn traces(&self) -> Option<Arc<dyn Traces>> {
        self.system.traces().cloned()
    }

    fn dead_letter(&self, letter: DeadLetter) {
        self.system.dead_letter(letter);
    }
}
