//! The locations of the owned actors to which this node has addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::__private::owned::{Location, Locator, Placement};
use umbel_actors::wire::ActorPath;

use crate::grants::{Grants, Key, Name, Purpose};
use crate::holding::set::Holdings;
use crate::holding::shared::Shared;

/// Time for which a sender that fails early waits for a holder.
const SHORT_PATIENCE: Duration = Duration::from_millis(500);

/// The locators that addresses on this node refer to.
#[derive(Default)]
pub(crate) struct Routes {
    routes: BTreeMap<Target, Arc<Locator>>,
    /// Number of routes at which those without an address are removed.
    sweep_at: usize,
    pub(crate) stage: Stage,
    /// The entities whose senders wait for no move, and only briefly for a holder.
    pub(crate) failing_early: BTreeSet<String>,
}

/// The steps by which a node that leaves stops sending, so that it accepts no message that it would lose.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    Open,
    /// Tells wait for a move, and are not held back.
    Closing,
    /// Nothing is sent. Once the session is closed, no move waits for this node's messages.
    Closed,
}

/// The row to which an address leads.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) key: Key,
    /// The index that created the row of a claimed or spawned actor. `None` stands for any row with the
    /// key: for singletons and shards.
    pub(crate) created: Option<u64>,
}

/// The facts from which locations follow.
pub(crate) struct View<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) table: &'a Grants,
    /// Present while this node has a session.
    pub(crate) holdings: Option<&'a Holdings>,
}

/// Returns the target and the index in the path of an owned actor. No name of a node contains `=`.
pub(crate) fn parse(path: &ActorPath) -> Option<(Target, u64)> {
    let key = Name::new(path.node.strip_prefix('=')?).ok()?.into();
    Some((Target { key, created: (path.actor != 0).then_some(path.actor) }, path.incarnation))
}

impl Routes {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.routes.keys().map(|target| &target.key)
    }

    /// Returns whether accepted messages still wait for the end of a move.
    pub(crate) fn hold_back(&self) -> bool {
        self.routes.values().any(|route| route.holds_back())
    }

    pub(crate) fn get(&mut self, view: &View<'_>, target: Target, since: u64) -> Arc<Locator> {
        if self.routes.len() >= self.sweep_at.max(64) {
            self.routes.retain(|_, route| Arc::strong_count(route) > 1);
            self.sweep_at = 2 * self.routes.len();
        }
        let Target { key, created } = target.clone();
        let route = self.routes.entry(target).or_insert_with(|| {
            let Shared { node, runtime, .. } = view.shared;
            let fails_early = self.failing_early.contains(key.name.as_str());
            Locator::new(
                (format!("={key}").into(), created.unwrap_or(0)),
                node.system().clone(),
                if fails_early { SHORT_PATIENCE } else { view.shared.request_timeout() },
                runtime.clone(),
            )
        });
        route.existed_at(since);
        let locator = route.clone();
        self.follow(view, &key);
        locator
    }

    /// Makes the routes to a key agree with the table. Returns the placement that they have left.
    pub(crate) fn follow(&self, view: &View<'_>, key: &Key) -> Option<Arc<Placement>> {
        let first = Target { key: key.clone(), created: None };
        let routes = self.routes.range(first..).take_while(|(target, _)| target.key == *key);
        // All routes to one row share its placement, so that a move waits for all their senders.
        let known = routes.clone().find_map(|(_, route)| match route.get() {
            Location::At(placement) => Some(placement),
            _ => None,
        });
        routes.clone().next()?;
        let row = view.table.rows().get(key);
        let location = match (view.locate(key, known.as_ref()), self.stage) {
            (Location::Moving, _) if self.failing_early.contains(key.name.as_str()) => {
                Location::NoOwner
            }
            (Location::Moving, Stage::Closing) => Location::Pending,
            (_, Stage::Closed) => Location::NoOwner,
            (location, _) => location,
        };
        let stays = |known: &_| matches!(&location, Location::At(it) if Arc::ptr_eq(it, known));
        for (target, route) in routes {
            route.set_frozen(
                view.holdings.is_some_and(|it| it.is_frozen) && !view.table.is_revocable(key),
            );
            let exists = row.is_some_and(|row| target.created.is_none_or(|it| it == row.created));
            let location = match route.get() {
                Location::Gone if target.created.is_some() => continue,
                Location::At(placement) if exists && stays(&placement) => continue,
                _ if exists || view.holdings.is_none() => location.clone(),
                _ if view.table.index() >= route.since() => Location::Gone,
                _ => Location::Pending,
            };
            route.replace(location);
        }
        known.filter(|known| !stays(known))
    }
}

impl View<'_> {
    /// Returns the location of the row that has a key now. `known` is kept if it has the row's epoch.
    fn locate(&self, key: &Key, known: Option<&Arc<Placement>>) -> Location {
        let Self { shared, table, holdings } = self;
        let Some(holdings) = holdings else { return Location::NoOwner };
        let Some((node, grant)) = table.holder(key) else {
            let is_orphan = table.rows().get(key).is_some_and(|row| !table.is_offered(row));
            return if is_orphan { Location::NoOwner } else { Location::Pending };
        };
        let is_own = grant.session == holdings.session;
        let is_claimed = || matches!(table.rows()[key].purpose, Purpose::Claimed { .. });
        match holdings.actor(key, grant) {
            // The actor has ended with the lease, and its program must learn that at once.
            _ if is_own && holdings.is_frozen && is_claimed() => Location::NoOwner,
            _ if grant.moving.is_some() => Location::Moving,
            Some(actor) => {
                let known = known
                    .filter(|it| it.epoch() == grant.epoch && !it.predates(node.incarnation.0))
                    .cloned();
                Location::At(known.unwrap_or_else(|| {
                    let node = if is_own { &shared.node.id() } else { node };
                    let (path, actor) = shared.node.import(node, actor);
                    Placement::new(grant.epoch, path, actor)
                }))
            }
            None => Location::Pending,
        }
    }
}
