//! Delivery of other nodes' publications to subscribers on this node.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::oneshot;
use umbel_actors::__private::inspect::{AnyTopic, TopicReading};
use umbel_actors::__private::owned::Locator;
use umbel_actors::__private::topic::LossCount;
use umbel_actors::wire::{
    self, ActorPath, Answers, Charge, Deliver, Imported, Pending, Wire, WireError,
};
use umbel_actors::{RemoteMessage, Topic};

use super::gaps::Gaps;
use super::losses::Loss;
use super::outgoing::Position;
use crate::context::NodeContext;
use crate::lane::{LaneHost, Publication};

/// Maximum wait for a full subscriber if the publisher cannot wait. The credit that is held meanwhile
/// would otherwise cost the other subscribers messages.
const HURRIED_WAIT: Duration = Duration::from_millis(10);

/// A receiver of publications from other nodes, for any message type.
pub(crate) trait Sink: Send + Sync {
    fn publication(&self, publication: &Publication<'_>, charge: Charge);
    /// Returns the name of the message type and its fingerprint.
    fn schema(&self) -> (&'static str, u32);
    fn gaps(&self) -> &Mutex<Gaps>;
    /// Returns the sum of all gaps that were found.
    fn missing(&self) -> &LossCount;
    /// Returns a receiver that closes when the publications so far are delivered.
    fn after_backlog(&self) -> oneshot::Receiver<()>;
    fn read(&self) -> TopicReading;
    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync>;
}

/// A topic on this node. It exists while this node has a handle, subscription or forwarding for it.
pub(super) struct TypedSink<T: RemoteMessage + Clone> {
    pub(super) context: Arc<NodeContext>,
    pub(super) here: Topic<T>,
    pub(super) wire: Arc<dyn Wire>,
    /// Random number that identifies the series of this node's publications, and their count so
    /// far.
    series: u32,
    published: AtomicU64,
    missing: LossCount,
    gaps: Mutex<Gaps>,
    /// A token that each subscription shares that makes publishers wait.
    pub(super) waiting: Arc<()>,
    /// True if it was logged that the system has a topic of the same name.
    pub(super) has_warned: AtomicBool,
    pub(super) listeners: RwLock<Vec<Arc<Listener<T>>>>,
    /// The value that the topic's handles share.
    pub(super) shared: Mutex<Weak<dyn Any + Send + Sync>>,
}

/// The function of a tap.
pub(super) struct Listener<T> {
    receive: Box<Receive<T>>,
    is_withdrawn: AtomicBool,
}

type Receive<T> = dyn Fn(Option<&Arc<str>>, &T) + Send + Sync;

impl<T> Listener<T> {
    pub(super) fn new(receive: impl Fn(Option<&Arc<str>>, &T) + Send + Sync + 'static) -> Self {
        Self { receive: Box::new(receive), is_withdrawn: AtomicBool::new(false) }
    }

    pub(super) fn withdraw(&self) {
        self.is_withdrawn.store(true, Ordering::Relaxed);
    }
}

impl<T: RemoteMessage + Clone> TypedSink<T> {
    pub(super) fn new(context: Arc<NodeContext>, name: &str) -> Self {
        let wire = Arc::new(PublicWire(context.clone()));
        let (series, published) = (context.system.random() as u32, AtomicU64::new(0));
        let sink = Self {
            here: context.system.unlisted_topic(name),
            context,
            wire,
            series,
            published,
            missing: LossCount::default(),
            gaps: Mutex::default(),
            waiting: Arc::default(),
            has_warned: AtomicBool::default(),
            listeners: RwLock::default(),
            shared: Mutex::new(Weak::<()>::new()),
        };
        sink.warn_of_system_topic();
        sink
    }

    /// Warns once if the node's system has a topic of the same name, since no message passes between the two.
    pub(super) fn warn_of_system_topic(&self) {
        let topic = self.here.name();
        if self.context.system.has_topic(topic) && !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                target: "umbel",
                topic,
                "`Node::topic` and `System::topic` were both called with this name, and their messages do not meet: \
                 use the node's topic on both sides",
            );
        }
    }

    /// Passes a message of this node, or `from` another one, to the taps. Returns their number.
    pub(super) fn call_listeners(&self, from: Option<&Arc<str>>, message: &T) -> usize {
        let listeners = self.listeners.read();
        for listener in listeners.iter() {
            let is_for_others = from.is_some()
                && listener.is_withdrawn.load(Ordering::Relaxed)
                && self.context.interests.is_subscribed_here(self.here.name());
            if !is_for_others {
                (listener.receive)(from, message);
            }
        }
        listeners.len()
    }

    /// Returns the position of the next publication.
    pub(super) fn next_position(&self) -> Position {
        let number = self.published.fetch_add(1, Ordering::Relaxed) + 1;
        Position { series: self.series, number }
    }
}

impl<T: RemoteMessage + Clone> Drop for TypedSink<T> {
    fn drop(&mut self) {
        let mut sinks = self.context.sinks.lock();
        // Another sink may have been created under the same name since the last handle was dropped.
        if sinks.get(self.here.name()).is_some_and(|sink| sink.strong_count() == 0) {
            sinks.remove(self.here.name());
        }
    }
}

impl<T: RemoteMessage + Clone> Sink for TypedSink<T> {
    fn publication(&self, publication: &Publication<'_>, charge: Charge) {
        let (topic, from) = (self.here.name(), publication.from);
        let record_loss = |loss| {
            let count = match loss {
                Loss::Missing(count) => count,
                _ => {
                    self.gaps.lock().count_unreadable();
                    1
                }
            };
            self.here.count_lost(count);
            self.missing.add(count);
            self.context.losses.note(topic, from, loss);
        };
        if let Some(place) = publication.place {
            let missing = self.gaps.lock().received(from, place);
            if missing > 0 {
                record_loss(Loss::Missing(missing));
            }
            if place.is_notice() {
                return;
            }
        }
        if publication.schema != T::FINGERPRINT {
            return record_loss(Loss::OtherMessages);
        }
        let decode =
            || umbel_actors::codec::decode_message::<T>(publication.payload, publication.limits);
        let decode = || wire::scope(&self.wire, decode);
        // Catch a panic of the user's `Deserialize`: it must not end the lane.
        match std::panic::catch_unwind(std::panic::AssertUnwindSafe(decode)) {
            Ok(Ok(message)) => {
                self.call_listeners(Some(from), &message);
                let may_be_held = Arc::strong_count(&self.waiting) > 1;
                let charge =
                    if may_be_held { self.context.held_credit.track(from, charge) } else { charge };
                let is_hurried = publication.place.is_some_and(|it| it.tally.is_hurried);
                let deadline = if is_hurried { HURRIED_WAIT } else { Duration::MAX };
                if let Some(delivery) = self.here.receive(message, charge, deadline) {
                    self.context.backlogs.add(delivery);
                }
            }
            Ok(Err(why)) => record_loss(Loss::Undecodable(why.to_string())),
            Err(_) => record_loss(Loss::Undecodable("its `Deserialize` panicked".to_owned())),
        }
    }

    fn schema(&self) -> (&'static str, u32) {
        (T::NAME, T::FINGERPRINT)
    }

    fn gaps(&self) -> &Mutex<Gaps> {
        &self.gaps
    }

    fn missing(&self) -> &LossCount {
        &self.missing
    }

    fn after_backlog(&self) -> oneshot::Receiver<()> {
        self.here.after_backlog()
    }

    fn read(&self) -> TopicReading {
        let mut reading = self.here.read();
        reading.subscribers += self.listeners.read().len() as u64;
        reading
    }

    fn as_any(self: Arc<Self>) -> Arc<dyn std::any::Any + Send + Sync> {
        self
    }
}

/// Encodes the addresses in published messages. A reply is an error here, because a message with
/// many receivers has no single one to answer.
struct PublicWire(Arc<NodeContext>);

impl Wire for PublicWire {
    fn export(&self, actor: Arc<dyn Deliver>) -> ActorPath {
        self.0.export(actor)
    }

    fn import(&self, path: &ActorPath) -> Result<Imported, WireError> {
        self.0.import(path)
    }

    fn owner(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        LaneHost::owner(&*self.0)
    }

    fn locate(&self, path: &ActorPath) -> Option<Arc<Locator>> {
        self.0.locate(path)
    }

    fn expect_answer(&self, _: Arc<dyn Pending>) -> Result<u64, WireError> {
        Err(WireError::Published)
    }

    fn answers(&self, _: u64) -> Result<Arc<dyn Answers>, WireError> {
        Err(WireError::Published)
    }
}
