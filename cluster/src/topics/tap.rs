//! Subscribers without a queue, for crates that do their own flow control.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use umbel_actors::{Overflow, RemoteMessage};

use super::sink::{Listener, TypedSink};
use super::subscription::InterestGuard;
use super::{ClusterTopic, TopicError};
use crate::protocol::NodeName;

/// A function's subscription to a topic. It holds no credit of a link. Dropping it unsubscribes.
#[doc(hidden)]
pub struct Tap<T: RemoteMessage + Clone> {
    sink: Arc<TypedSink<T>>,
    listener: Arc<Listener<T>>,
    /// `None` once the subscription is withdrawn.
    interest: Option<InterestGuard>,
    missed_until_withdrawn: u64,
}

impl<T: RemoteMessage + Clone> ClusterTopic<T> {
    /// Calls `receive` with each message and the other node that it came from, in the message's
    /// trace. It runs in the link's task, so it must be brief, and must not use this topic.
    #[doc(hidden)]
    pub fn tap(
        &self,
        receive: impl Fn(Option<&Arc<str>>, &T) + Send + Sync + 'static,
    ) -> Result<Tap<T>, TopicError> {
        let listener = Arc::new(Listener::new(receive));
        self.sink.listeners.write().push(listener.clone());
        let sink = self.sink.clone();
        let mut tap = Tap { sink, listener, interest: None, missed_until_withdrawn: 0 };
        tap.interest = Some(self.interest(Overflow::Wait)?);
        Ok(tap)
    }

    /// Returns the other nodes that a message would be sent to now.
    #[doc(hidden)]
    #[must_use]
    pub fn subscribed_nodes(&self) -> Vec<NodeName> {
        self.sink.context.interests.subscribed_nodes(&self.name, T::FINGERPRINT)
    }

    /// Returns the value that this node's handles of the topic share. Creates it if none is in use.
    #[doc(hidden)]
    pub fn shared<S: Any + Send + Sync>(&self, create: impl FnOnce() -> Arc<S>) -> Arc<S> {
        let mut shared = self.sink.shared.lock();
        if let Some(found) = shared.upgrade().and_then(|it| it.downcast().ok()) {
            return found;
        }
        let created = create();
        *shared = Arc::<S>::downgrade(&created);
        created
    }
}

impl<T: RemoteMessage + Clone> Tap<T> {
    /// Returns the number of other nodes' messages that did not reach this node.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.interest.as_ref().map_or(self.missed_until_withdrawn, InterestGuard::missed)
    }

    /// Takes no new messages of other nodes. Those that were sent already are still received, unless
    /// this node has another subscriber of the topic.
    pub fn withdraw(&mut self) {
        self.missed_until_withdrawn = self.missed();
        self.interest = None;
        self.listener.withdraw();
    }
}

impl<T: RemoteMessage + Clone> Drop for Tap<T> {
    fn drop(&mut self) {
        self.sink.listeners.write().retain(|it| !Arc::ptr_eq(it, &self.listener));
    }
}

impl<T: RemoteMessage + Clone> fmt::Debug for Tap<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tap").field(&self.sink.here.name()).finish()
    }
}
