//! The names that addresses of this node follow.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use umbel_actors::__private::named::{Directory, Listing, Named};
use umbel_actors::__private::rendezvous;
use umbel_actors::wire::{ActorPath, Encode, Imported, Route, RouteError, WireError};
use umbel_actors::{Exit, System, Watch};

use super::schema_of;
use crate::context::NodeContext;
use crate::protocol::{Entry, EntryName, Found, Query, RegistryEvent, ReplicaEventKind};

/// The first character of a followed name in the path of an address. No name of a node contains it.
const PREFIX: char = '?';

/// Maximum length of a followed name in a path from another node. Every query that can match an
/// entry is shorter.
const PATH_BYTES_MAX: usize = 4096;

/// Number of names that are kept although no address follows them.
const UNUSED_MAX: usize = 64;

/// The names that addresses of this node follow.
pub(crate) struct FollowedNames {
    context: Weak<NodeContext>,
    system: System,
    runtime: Option<Handle>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    names: BTreeMap<Key, (Query, Arc<Named>)>,
    /// Number of entries at which unused ones are removed.
    sweep_at: usize,
}

/// The name in a query, by which events find it; the path of the query; and the type of the messages.
type Key = (Option<EntryName>, Arc<str>, String);

impl FollowedNames {
    pub(crate) fn new(context: Weak<NodeContext>, system: System) -> Self {
        Self { context, system, runtime: Handle::try_current().ok(), table: Mutex::default() }
    }

    /// Returns the target that all addresses of a query and a type of messages share.
    pub(super) fn get(&self, query: &Query, schema: String) -> Arc<Named> {
        let path: Arc<str> = format!("{PREFIX}{}", query.to_path()).into();
        // No event has an invalid name, so any key serves for one.
        let name = query.wanted_name().map(|it| EntryName::new(it).unwrap_or_default());
        let key = (name, path.clone(), schema.clone());
        let mut table = self.table.lock();
        if let Some((_, named)) = table.names.get(&key) {
            return named.clone();
        }
        let mut unused = Vec::new();
        if table.names.len() >= table.sweep_at.max(UNUSED_MAX) {
            unused.extend(table.names.extract_if(.., |_, (_, it)| Arc::strong_count(it) == 1));
            table.sweep_at = 2 * table.names.len();
        }
        let lookup = Lookup { context: self.context.clone(), query: query.clone(), schema };
        let named = Named::new(path, lookup, self.system.clone(), self.runtime.clone());
        table.names.insert(key, (query.clone(), named.clone()));
        drop(table);
        drop(unused);
        named
    }

    /// Resolves the path of an address that follows a name. Returns `None` for all other paths.
    pub(crate) fn import(&self, path: &ActorPath) -> Option<Result<Imported, WireError>> {
        let text = path.node.strip_prefix(PREFIX)?;
        let query = Some(text).filter(|it| it.len() <= PATH_BYTES_MAX).and_then(Query::from_path);
        let route = query.map(|query| NameRoute { context: self.context.clone(), query });
        let invalid =
            || WireError::BadNode("it follows a name that is malformed or too long".into());
        Some(route.map(|route| Imported::There(Arc::new(route))).ok_or_else(invalid))
    }

    /// Notifies the addresses whose name has gained or lost an actor.
    pub(crate) fn publish(&self, event: &RegistryEvent) {
        let (is, was) = match &event.kind {
            ReplicaEventKind::Added { value } => (Some(value), None),
            ReplicaEventKind::Changed { value, was } => (Some(value), Some(was)),
            ReplicaEventKind::Removed { was } => (None, Some(was)),
        };
        let table = self.table.lock();
        if table.names.is_empty() {
            return;
        }
        let is_busy_changed = is.is_some_and(Entry::is_busy) != was.is_some_and(Entry::is_busy);
        for name in [None, Some(event.key.name.clone())] {
            let from = table.names.range((name.clone(), Arc::<str>::default(), String::new())..);
            for (_, (query, named)) in from.take_while(|(key, _)| key.0 == name) {
                let matches = |entry| query.matches(&event.key.name, entry);
                if is_busy_changed || is.is_some_and(matches) != was.is_some_and(matches) {
                    named.invalidate();
                }
            }
        }
    }
}

/// The actors of one query and one type of messages.
struct Lookup {
    context: Weak<NodeContext>,
    query: Query,
    schema: String,
}

impl Directory for Lookup {
    /// Puts the actors of this node first. Rendezvous hashing gives each node an order of its own,
    /// which spreads the nodes over the actors. Without a healthy actor, returns the busy ones.
    fn instances(&self) -> Vec<Listing> {
        let Some(context) = self.context.upgrade() else { return Vec::new() };
        let me = &context.identity.node;
        let key = rendezvous::place(me.as_str().as_bytes());
        let rank = |found: &Found<'_>| {
            let place =
                rendezvous::place(format!("{}/{}", found.node.name, found.actor).as_bytes());
            (found.node.name != *me, rendezvous::mixed(place ^ key))
        };
        let listing = |Found { node, actor, .. }: Found<'_>| Listing {
            path: ActorPath {
                node: node.name.as_str().into(),
                incarnation: node.incarnation.0,
                actor,
            },
            actor: context.import_from(node, actor),
        };
        context.with_registry(|registry| {
            let mut found = registry.find(&self.query.clone().whatever_health());
            found.retain(|found| found.entry.message_type().as_str() == self.schema);
            let matches = |found: &Found<'_>| self.query.matches(found.name, found.entry);
            if found.iter().any(matches) {
                found.retain(matches);
            } else {
                found.retain(|found| found.entry.is_busy());
            }
            // A query by tag finds an actor once for each of its names.
            found.dedup_by_key(|found| (found.node, found.actor));
            found.sort_by_cached_key(rank);
            found.into_iter().map(listing).collect()
        })
    }

    fn why_none(&self, waited: Duration) -> String {
        let Some(context) = self.context.upgrade() else { return "this node has stopped".into() };
        // The registry can change between the sender's deadline and this call.
        if !self.instances().is_empty() {
            return format!("an actor named \"{self}\" was found only after {waited:?}");
        }
        context.resolve_error(&self.query, self.schema.clone(), waited).to_string()
    }
}

impl fmt::Display for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.query.label())
    }
}

/// A followed name from a message, until the type of its address is known. It carries no messages.
struct NameRoute {
    context: Weak<NodeContext>,
    query: Query,
}

impl Route for NameRoute {
    fn named(&self, message: &str, fingerprint: u32) -> Option<Arc<Named>> {
        Some(self.context.upgrade()?.followed.get(&self.query, schema_of(message, fingerprint)))
    }

    fn try_send(&self, to: &ActorPath, _: u32, _: Encode<'_>) -> Result<(), RouteError> {
        Err(RouteError::Unreachable(to.node.to_string()))
    }

    fn room(&self, _: &ActorPath) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn watch(&self, _: &ActorPath) -> Watch {
        Watch::new(oneshot::channel().1, Exit::NoSuchActor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_without_an_address_are_forgotten_and_the_others_are_shared() {
        let followed = FollowedNames::new(Weak::new(), System::new("test"));
        let get = |name: &str| followed.get(&Query::name(name), String::new());
        let kept = get("kept");
        for number in 0..10 * UNUSED_MAX {
            get(&number.to_string());
            assert!(followed.table.lock().names.len() <= UNUSED_MAX);
        }
        assert!(Arc::ptr_eq(&kept, &get("kept")));
    }

    #[tokio::test]
    async fn a_path_with_a_malformed_or_overlong_name_is_refused() {
        let followed = FollowedNames::new(Weak::new(), System::new("test"));
        let is_valid = |node: &str| {
            let path = ActorPath { node: node.into(), incarnation: 0, actor: 0 };
            followed.import(&path).map(|imported| imported.is_ok())
        };
        assert_eq!(["a", "?n1:a", "?n2:a"].map(is_valid), [None, Some(true), Some(false)]);
        let name_of = |bytes: usize| format!("?n{bytes}:{}", "a".repeat(bytes));
        assert_eq!(is_valid(&name_of(PATH_BYTES_MAX - 6)), Some(true));
        assert_eq!(is_valid(&name_of(PATH_BYTES_MAX - 5)), Some(false));
    }
}
