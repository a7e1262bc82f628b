//! A list of instances that is updated change by change.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};

use umbel_actors::RemoteMessage;

use super::discovery::Change;
use super::feed::{FeedGuard, FeedItem};
use super::instance::{Instance, SortKey};
use crate::context::NodeContext;
use crate::protocol::{Found, Query, RegistryEvent, ReplicaEventKind};

/// The instances that match a query, as of the last change that was taken.
pub(super) struct LiveInstances<M: RemoteMessage> {
    context: Arc<NodeContext>,
    query: Query,
    feed: FeedGuard,
    pub(super) instances: Vec<Instance<M>>,
    /// Changes found after an overflow and not returned yet.
    pending: VecDeque<Change<M>>,
}

impl<M: RemoteMessage> LiveInstances<M> {
    pub(super) fn new(context: Arc<NodeContext>, query: Query) -> Self {
        // Subscribe and read under one lock, so that no change is missed in between.
        let (instances, feed) = context.with_registry(|registry| {
            let feed = context.watchers.subscribe(query.clone());
            (instances(&context, registry.find(&query)), feed)
        });
        Self { context, query, feed, instances, pending: VecDeque::new() }
    }

    pub(super) fn fresh(&self) -> Self {
        Self::new(self.context.clone(), self.query.clone())
    }

    pub(super) fn context(&self) -> &NodeContext {
        &self.context
    }

    pub(super) fn query(&self) -> &Query {
        &self.query
    }

    /// Takes the next change. Returns `None` for a change of load, which is not reported.
    pub(super) fn poll_change(&mut self, cx: &mut Context<'_>) -> Poll<Option<Change<M>>> {
        loop {
            if let Some(change) = self.pending.pop_front() {
                self.apply(&change);
                return Poll::Ready(Some(change));
            }
            let event = match std::task::ready!(self.feed.poll_next(cx)) {
                FeedItem::Event(event) => event,
                FeedItem::Overflow => {
                    self.reload();
                    continue;
                }
            };
            if let Some(taken) = self.apply_event(event) {
                return Poll::Ready(taken);
            }
        }
    }

    /// Applies an event. Returns `None` if it concerns actors of another message type.
    fn apply_event(&mut self, event: RegistryEvent) -> Option<Option<Change<M>>> {
        let (name, node, actor) = (&event.key.name, &event.origin, event.key.actor);
        let found = match &event.kind {
            ReplicaEventKind::Added { value } | ReplicaEventKind::Changed { value, .. }
                if self.query.matches(name, value) =>
            {
                let found = Found { name, node, actor, entry: value };
                Instance::new(&self.context, found)
            }
            _ => None,
        };
        let known = self.index((node, actor, name));
        let change = match (found, known) {
            (None, Err(_)) => return None,
            (None, Ok(known)) => Change::Removed(self.instances[known].clone()),
            (Some(found), Err(_)) => Change::Added(found),
            (Some(found), Ok(known)) if found.equals_except_load(&self.instances[known]) => {
                self.instances[known] = found;
                return Some(None);
            }
            (Some(found), Ok(_)) => Change::Changed(found),
        };
        self.apply(&change);
        Some(Some(change))
    }

    fn index(&self, sort_key: SortKey<'_>) -> Result<usize, usize> {
        self.instances.binary_search_by(|known| known.sort_key().cmp(&sort_key))
    }

    fn apply(&mut self, change: &Change<M>) {
        match change {
            Change::Added(instance) | Change::Changed(instance) => {
                match self.index(instance.sort_key()) {
                    Ok(known) => self.instances[known] = instance.clone(),
                    Err(index) => self.instances.insert(index, instance.clone()),
                }
            }
            Change::Removed(instance) => {
                if let Ok(known) = self.index(instance.sort_key()) {
                    self.instances.remove(known);
                }
            }
        }
    }

    /// Compares the known instances with the registry after an overflow.
    fn reload(&mut self) {
        let now = self.context.with_registry(|registry| {
            // The registry is newer than everything in the feed.
            self.feed.start_over();
            instances::<M>(&self.context, registry.find(&self.query))
        });
        self.pending.clear();
        let among = |all: &[Instance<M>], one: &Instance<M>| {
            all.binary_search_by(|other| other.sort_key().cmp(&one.sort_key())).ok()
        };
        for known in &self.instances {
            if among(&now, known).is_none() {
                self.pending.push_back(Change::Removed(known.clone()));
            }
        }
        for instance in now {
            match among(&self.instances, &instance) {
                None => self.pending.push_back(Change::Added(instance)),
                Some(known) if instance.equals_except_load(&self.instances[known]) => {
                    self.instances[known] = instance;
                }
                Some(_) => self.pending.push_back(Change::Changed(instance)),
            }
        }
    }
}

pub(super) fn instances<M: RemoteMessage>(
    context: &NodeContext,
    found: Vec<Found<'_>>,
) -> Vec<Instance<M>> {
    found.into_iter().filter_map(|found| Instance::new(context, found)).collect()
}
