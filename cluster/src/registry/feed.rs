//! Delivery of registry changes to live views.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use crate::protocol::{Entry, Query, RegistryEvent, ReplicaEventKind};

/// Maximum number of unread changes in a feed. When there are more, the reader starts over from the
/// current state, so it always ends up with that.
const FEED_CAPACITY: usize = 1024;

/// The feeds of all live views of a node's registry. Changes are published under the registry's
/// lock, so a view that subscribes under that lock misses none.
#[derive(Default)]
pub(crate) struct Watchers(Arc<Mutex<Index>>);

/// The feeds by one condition of their queries, and by a number.
#[derive(Default)]
struct Index {
    feeds: BTreeMap<(Condition, u64), Arc<Feed>>,
    next: u64,
}

/// The name that a query asks for, or else one of its tags.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Name(Arc<str>),
    Tag(Arc<str>),
    None,
}

/// A feed that gets changes until it is dropped.
pub(super) struct FeedGuard {
    feed: Arc<Feed>,
    index: Arc<Mutex<Index>>,
    key: (Condition, u64),
}

/// The unread changes for one live view.
pub(super) struct Feed {
    query: Query,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    events: VecDeque<RegistryEvent>,
    overflowed: bool,
    waker: Option<Waker>,
}

/// An item of a feed.
pub(super) enum FeedItem {
    Event(RegistryEvent),
    /// Changes were dropped because there were too many: read the registry instead.
    Overflow,
}

impl Watchers {
    pub(super) fn subscribe(&self, query: Query) -> FeedGuard {
        let mut index = self.0.lock();
        // A tag that other views have, such as a region, selects less than one that none has.
        let tags = query.wanted_tags().map(|tag| Condition::Tag(tag.into()));
        let tag = tags.min_by_key(|tag| index.feeds(tag.clone()).take(64).count());
        let name = query.wanted_name().map(|name| Condition::Name(name.into()));
        let key = (name.or(tag).unwrap_or(Condition::None), index.next);
        let feed = Arc::new(Feed { query, state: Mutex::default() });
        index.next += 1;
        index.feeds.insert(key.clone(), feed.clone());
        FeedGuard { feed, index: self.0.clone(), key }
    }

    /// Passes an event to each feed whose query matches the entry now, or did before the change.
    pub(crate) fn publish(&self, event: &RegistryEvent) {
        let index = self.0.lock();
        if index.feeds.is_empty() {
            return;
        }
        let entries = match &event.kind {
            ReplicaEventKind::Added { value } => [Some(value), None],
            ReplicaEventKind::Changed { value, was } => [Some(value), Some(was)],
            ReplicaEventKind::Removed { was } => [None, Some(was)],
        };
        let (entries, name) = (entries.into_iter().flatten(), &event.key.name);
        let tags: BTreeSet<_> = entries.clone().flat_map(Entry::tags).collect();
        let tags = tags.into_iter().map(|tag| Condition::Tag(tag.as_str().into()));
        let conditions = tags.chain([Condition::Name(name.as_str().into()), Condition::None]);
        for feed in conditions.flat_map(|condition| index.feeds(condition)) {
            if entries.clone().any(|entry| feed.query.matches(name, entry)) {
                feed.push(event);
            }
        }
    }
}

impl Index {
    fn feeds(&self, condition: Condition) -> impl Iterator<Item = &Arc<Feed>> {
        self.feeds.range((condition.clone(), 0)..(condition, u64::MAX)).map(|(_, feed)| feed)
    }
}

impl Deref for FeedGuard {
    type Target = Feed;

    fn deref(&self) -> &Feed {
        &self.feed
    }
}

impl Drop for FeedGuard {
    fn drop(&mut self) {
        self.index.lock().feeds.remove(&self.key);
    }
}

impl Feed {
    fn push(&self, event: &RegistryEvent) {
        let mut state = self.state.lock();
        if state.events.len() >= FEED_CAPACITY {
            state.events.clear();
            state.overflowed = true;
        }
        // After an overflow, the reader reads the whole registry, which includes this event.
        if !state.overflowed {
            state.events.push_back(event.clone());
        }
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    /// Polls for the next item. After an overflow, the reader must read the registry and call
    /// [`Self::start_over`] under the registry's lock.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<FeedItem> {
        let mut state = self.state.lock();
        if state.overflowed {
            return Poll::Ready(FeedItem::Overflow);
        }
        match state.events.pop_front() {
            Some(event) => Poll::Ready(FeedItem::Event(event)),
            None => {
                state.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Clears the feed. Its reader has read the whole registry.
    pub(super) fn start_over(&self) {
        let mut state = self.state.lock();
        state.events.clear();
        state.overflowed = false;
    }
}
