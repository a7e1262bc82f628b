//! The locations of the owned actors to which this node has addresses.

use std::collections::BTreeMap;
use std::sync::Arc;

use umbel_actors::__private::owned::{Location, Residence, Whereabouts};
use umbel_actors::wire::ActorPath;
use umbel_grants::{Grant, Grants, Key, Name};

use crate::shared::Shared;

/// The whereabouts that addresses on this node refer to.
#[derive(Default)]
pub(crate) struct Routes {
    routes: BTreeMap<Key, Arc<Whereabouts>>,
    /// Number of routes at which those without an address are removed.
    sweep_at: usize,
}

/// The facts from which locations follow.
pub(crate) struct View<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) table: &'a Grants,
    pub(crate) has_lease: bool,
}

/// Returns the key and the index in the path of an owned actor. No name of a node contains `=`.
pub(crate) fn parse(path: &ActorPath) -> Option<(Key, u64)> {
    Some((Name::new(path.node.strip_prefix('=')?).ok()?.into(), path.incarnation))
}

impl Routes {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.routes.keys()
    }

    /// Returns whether accepted messages still wait for the end of a move.
    pub(crate) fn hold_back(&self) -> bool {
        self.routes.values().any(|route| route.holds_back())
    }

    pub(crate) fn get(&mut self, view: &View<'_>, key: Key, since: u64) -> Arc<Whereabouts> {
        if self.routes.len() >= self.sweep_at.max(64) {
            self.routes.retain(|_, route| Arc::strong_count(route) > 1);
            self.sweep_at = 2 * self.routes.len();
        }
        let route = self.routes.entry(key.clone()).or_insert_with(|| {
            let Shared { node, runtime, .. } = view.shared;
            Whereabouts::new(
                format!("={key}").into(),
                node.system().clone(),
                view.shared.patience(),
                runtime.clone(),
            )
        });
        route.existed_at(since);
        let whereabouts = route.clone();
        self.follow(view, &key);
        whereabouts
    }

    /// Makes a route agree with the table. Returns the residence that it has left.
    pub(crate) fn follow(&self, view: &View<'_>, key: &Key) -> Option<Arc<Residence>> {
        let whereabouts = self.routes.get(key)?;
        let View { shared, table, has_lease } = view;
        let location = match (table.rows().get(key), table.holder(key)) {
            _ if !has_lease => Location::NoOwner,
            (None, _) if table.index() >= whereabouts.since() => Location::Gone,
            (Some(row), None) if !table.is_offered(row) => Location::NoOwner,
            (_, Some((node, Grant { epoch, actor: Some(actor), moving: None, .. }))) => {
                if matches!(whereabouts.get(), Location::At(it) if it.epoch() == epoch) {
                    return None;
                }
                let (path, actor) = shared.node.import(node, actor);
                Location::At(Residence::new(epoch, path, actor))
            }
            (_, Some((_, Grant { moving: Some(_), .. }))) => Location::Moving,
            _ => Location::Pending,
        };
        let Location::At(left) = whereabouts.replace(location) else { return None };
        Some(left)
    }
}
