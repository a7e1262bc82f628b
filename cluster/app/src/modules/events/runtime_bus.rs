//! The events of one runtime, from its start to its shutdown.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use umbel_actors::System;

use super::inbox::{Inbox, Progress};
use super::reader::Traced;
use super::{EventBus, EventError, EventOptions, EventSource, Occurrence, WhenFull};

/// Maximum number of a topic's events that are kept for the handlers of modules that start later.
const KEPT_MAX: usize = 16_384;

/// A runtime's event bus, together with the inboxes of its handlers.
pub(crate) struct RuntimeBus {
    inner: Arc<dyn EventBus>,
    system: System,
    /// Locked before any inbox.
    state: Mutex<State>,
    /// True between the start and the shutdown, when a publisher need not lock the state.
    is_steady: AtomicBool,
    published: AtomicU64,
    progress: Arc<Progress>,
}

struct State {
    /// The events so far, by topic. `None` once the runtime has started.
    kept: Option<BTreeMap<String, Kept>>,
    /// Includes the inboxes that were closed during the shutdown.
    inboxes: Vec<Arc<Inbox>>,
    is_stopping: bool,
}

#[derive(Clone, Default)]
struct Kept {
    events: VecDeque<Traced>,
    dropped: u64,
}

/// The subscription of a handler. Dropping it unsubscribes.
pub(crate) struct HandlerSubscription {
    bus: Arc<RuntimeBus>,
    pub(crate) inbox: Arc<Inbox>,
}

impl RuntimeBus {
    pub(crate) fn new(inner: Arc<dyn EventBus>, system: &System) -> Arc<Self> {
        // Any other bus may itself deliver an event to a later subscriber, which would get it twice.
        let kept = inner.delivers_in_first_poll().then(BTreeMap::new);
        Arc::new(Self {
            inner,
            system: system.clone(),
            state: Mutex::new(State { kept, inboxes: Vec::new(), is_stopping: false }),
            is_steady: AtomicBool::new(false),
            published: AtomicU64::new(0),
            progress: Arc::default(),
        })
    }

    /// Ends the start. Until now, a new handler first got the events that were published before.
    pub(crate) fn started(&self) {
        let mut state = self.state.lock();
        state.kept = None;
        self.is_steady.store(!state.is_stopping, Ordering::SeqCst);
    }

    /// Begins the shutdown. Handlers take no new events of other nodes, and keep those that they have.
    pub(crate) fn stop_receiving(&self) {
        let mut state = self.state.lock();
        self.is_steady.store(false, Ordering::SeqCst);
        if !std::mem::replace(&mut state.is_stopping, true) {
            for inbox in &state.inboxes {
                inbox.stop_receiving();
            }
        }
    }

    /// Waits until no handler has a queued or running event.
    pub(crate) async fn until_quiet(&self) {
        let Progress { steps, changed } = &*self.progress;
        loop {
            let change = changed.notified();
            let before = steps.load(Ordering::SeqCst);
            // A handler that ends during the search may have published to one that was visited.
            if self.inboxes().iter().all(|it| it.is_quiet())
                && steps.load(Ordering::SeqCst) == before
            {
                return;
            }
            change.await;
        }
    }

    /// Returns the number of events that were published through this bus.
    pub(crate) fn published(&self) -> u64 {
        self.published.load(Ordering::SeqCst)
    }

    /// Describes the events that were lost since [`Self::stop_receiving`] or the previous call.
    /// Events that are still queued or running count as lost.
    pub(crate) fn take_losses(&self) -> Vec<String> {
        self.inboxes().iter().flat_map(|it| it.take_losses()).collect()
    }

    fn inboxes(&self) -> Vec<Arc<Inbox>> {
        self.state.lock().inboxes.clone()
    }

    pub(super) fn subscribe_handler(
        self: &Arc<Self>,
        topic: &str,
        options: &EventOptions,
    ) -> Result<HandlerSubscription, EventError> {
        let mut state = self.state.lock();
        let source = self.inner.subscribe_with(topic, options)?;
        let kept = state.kept.as_ref().and_then(|kept| kept.get(topic));
        let mut kept = kept.cloned().unwrap_or_default();
        let capacity = options.capacity.max(1);
        if options.when_full == WhenFull::DropOldest {
            kept.limit(capacity);
        }
        let progress = self.progress.clone();
        let inbox =
            Arc::new(Inbox::new(topic, capacity, source, kept.events, kept.dropped, progress));
        if state.is_stopping {
            inbox.stop_receiving();
        }
        state.inboxes.push(inbox.clone());
        Ok(HandlerSubscription { bus: self.clone(), inbox })
    }

    /// Publishes while handlers subscribe or stop. The delivery and its record share one lock, so
    /// each handler gets or counts the event exactly once.
    async fn publish_recorded(&self, topic: &str, event: Occurrence) -> Result<usize, EventError> {
        let trace = self.system.traces().and_then(|traces| traces.current());
        let mut publishing = self.inner.publish(topic, event.clone());
        let mut unrecorded = Some(Traced { event, trace });
        poll_fn(|cx| {
            let Some(event) = unrecorded.take() else { return publishing.poll_unpin(cx) };
            let state = self.inner.delivers_in_first_poll().then(|| self.state.lock());
            let polled = publishing.poll_unpin(cx);
            if !matches!(
                polled,
                Poll::Ready(Err(EventError::Topic { .. } | EventError::Unpublished { .. }))
            ) {
                state.unwrap_or_else(|| self.state.lock()).record(topic, event);
            }
            polled
        })
        .await
    }
}

impl EventBus for RuntimeBus {
    fn publish<'a>(
        &'a self,
        topic: &'a str,
        event: Occurrence,
    ) -> BoxFuture<'a, Result<usize, EventError>> {
        self.published.fetch_add(1, Ordering::SeqCst);
        if self.is_steady.load(Ordering::SeqCst) {
            self.inner.publish(topic, event)
        } else {
            Box::pin(self.publish_recorded(topic, event))
        }
    }

    fn subscribe(&self, topic: &str, capacity: usize) -> Result<Box<dyn EventSource>, EventError> {
        self.inner.subscribe(topic, capacity)
    }

    fn subscribe_with(
        &self,
        topic: &str,
        options: &EventOptions,
    ) -> Result<Box<dyn EventSource>, EventError> {
        self.inner.subscribe_with(topic, options)
    }
}

impl State {
    fn record(&mut self, topic: &str, event: Traced) {
        for inbox in self.inboxes.iter().filter(|it| it.topic == topic) {
            inbox.note_published();
        }
        let Some(kept) = &mut self.kept else { return };
        let kept = kept.entry(topic.to_owned()).or_default();
        kept.events.push_back(event);
        kept.limit(KEPT_MAX);
        if kept.dropped == 1 {
            tracing::warn!(target: "umbel::module", topic, "more than {KEPT_MAX} events were published during the start: modules that start later lose the oldest ones");
        }
    }
}

impl Kept {
    /// Drops and counts all but the latest `events`.
    fn limit(&mut self, events: usize) {
        let excess = self.events.len().saturating_sub(events);
        self.events.drain(..excess);
        self.dropped += excess as u64;
    }
}

impl Drop for HandlerSubscription {
    fn drop(&mut self) {
        let mut state = self.bus.state.lock();
        self.inbox.close();
        if !state.is_stopping {
            state.inboxes.retain(|it| !Arc::ptr_eq(it, &self.inbox));
        }
        drop(state);
        self.inbox.record_losses();
    }
}
