//! The topics of a system.

use std::any::{Any, type_name};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{Shared, Subscribers, Topic, TopicTypeError};
use crate::system::inspect::TopicReading;

/// The number of named topics that a system keeps without a user. A program with a fixed set of
/// topics thus keeps their counters and types, also if it opens a topic for each publication.
const KEPT_MAX: usize = 1024;

/// The topics whose subscriptions end with a system.
#[derive(Default)]
pub(crate) struct TopicTable(Arc<Mutex<State>>);

type Named = (Arc<dyn Subscribers>, Weak<Listing>);

#[derive(Default)]
struct State {
    named: BTreeMap<Arc<str>, Named>,
    unlisted: BTreeMap<u64, Weak<dyn Subscribers>>,
    next: u64,
    kept: Vec<Arc<Listing>>,
    is_closed: bool,
}

/// The entry of a topic in the table, which its handles and subscriptions share. Dropping it removes the entry.
pub(super) struct Listing {
    table: Weak<Mutex<State>>,
    key: Key,
}

enum Key {
    Named(Arc<str>),
    Unlisted(u64),
}

impl TopicTable {
    pub(crate) fn open<T: Clone + Send + 'static>(
        &self,
        name: &str,
    ) -> Result<Topic<T>, TopicTypeError> {
        let (shared, listing) = self.find_or_add(name, |name| Topic::<T>::new(name).shared);
        match (shared as Arc<dyn Any + Send + Sync>).downcast::<Shared<T>>() {
            Ok(shared) => Ok(Topic { shared, listing: Some(listing) }),
            Err(_) => Err(TopicTypeError { topic: name.to_owned(), wanted: type_name::<T>() }),
        }
    }

    fn find_or_add(
        &self,
        name: &str,
        create: fn(Arc<str>) -> Arc<dyn Subscribers>,
    ) -> (Arc<dyn Subscribers>, Arc<Listing>) {
        let mut state = self.0.lock();
        if let Some((shared, listing)) = state.named.get(name)
            && let Some(listing) = listing.upgrade()
        {
            return (shared.clone(), listing);
        }
        let name = Arc::<str>::from(name);
        let (shared, listing) = (create(name.clone()), self.listing(Key::Named(name.clone())));
        if state.is_closed {
            shared.close();
        }
        if state.kept.len() < KEPT_MAX {
            state.kept.push(listing.clone());
        }
        state.named.insert(name, (shared.clone(), Arc::downgrade(&listing)));
        (shared, listing)
    }

    /// Creates a topic that [`Self::open`] does not find.
    pub(crate) fn unlisted<T: Clone + Send + 'static>(&self, name: &str) -> Topic<T> {
        let shared = Topic::<T>::new(name).shared;
        let mut state = self.0.lock();
        if state.is_closed {
            shared.close();
        }
        let number = state.next;
        state.next += 1;
        state.unlisted.insert(number, Arc::downgrade(&shared) as _);
        Topic { shared, listing: Some(self.listing(Key::Unlisted(number))) }
    }

    fn listing(&self, key: Key) -> Arc<Listing> {
        Arc::new(Listing { table: Arc::downgrade(&self.0), key })
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.lock().named.contains_key(name)
    }

    /// Returns the counters of the first `max` named topics.
    pub(crate) fn read(&self, max: usize) -> Vec<TopicReading> {
        self.0.lock().named.values().take(max).map(|(topic, _)| topic.read()).collect()
    }

    /// Ends all subscriptions, also later ones.
    pub(crate) fn close(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let named: Vec<_> = state.named.values().map(|(topic, _)| topic.clone()).collect();
        let unlisted = std::mem::take(&mut state.unlisted);
        drop(state);
        for topic in named.into_iter().chain(unlisted.values().filter_map(Weak::upgrade)) {
            topic.close();
        }
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        let Some(table) = self.table.upgrade() else { return };
        let mut state = table.lock();
        match &self.key {
            Key::Unlisted(number) => drop(state.unlisted.remove(number)),
            // Another thread may have opened the name again.
            Key::Named(name) => {
                if state.named.get(name).is_some_and(|(_, listing)| listing.strong_count() == 0) {
                    state.named.remove(name);
                }
            }
        }
    }
}
