//! The surroundings of the entities of one worker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use umbel_actors::__private::inspect::Label;
use umbel_actors::__private::owned::{FencingScope, LEASE_LOST, Lease};
use umbel_actors::live::FeedError;
use umbel_actors::wire::Unanswered;
use umbel_actors::{DeadLetter, DeadLetterReason, System};

use super::census::Ledger;
use super::gates::Identity;
use super::key::AnyKey;
use super::message::BoxedMessage;
use super::router::Router;
use super::settings::Settings;
use super::snapshot::Codec;
use crate::holding::census::Totals;
use crate::probe::Safeguard;

/// Number of hooks `stopped` that a worker runs at once. Thousands would exhaust a database's pool.
const PARTINGS_MAX: usize = 64;

/// The surroundings of the entities of one worker. Their turns and queues keep it alive.
pub(super) struct Host {
    pub(super) router: Router,
    settings: RwLock<Settings>,
    /// A copy of that setting, which each queued message needs.
    queue_capacity: AtomicUsize,
    /// The greatest capacity so far. A queue that was filled under it must not overflow.
    greatest_capacity: AtomicUsize,
    pub(super) codec: Codec,
    pub(super) ledger: Arc<Ledger>,
    pub(super) lease: Arc<Lease>,
    /// The permits of the shards that are open or departing, by their epochs.
    permits: Mutex<BTreeMap<u64, Weak<Lease>>>,
    /// True if the last check has found the lease frozen.
    was_frozen: AtomicBool,
    pub(super) scope: FencingScope,
    pub(super) label: Label,
    /// Number of queues, and of the messages in them.
    pub(super) backlog: AtomicUsize,
    /// The permits for hooks `stopped` that the worker causes.
    pub(super) partings: Semaphore,
}

/// The parts of a [`Host`] that its runner supplies.
#[derive(Clone)]
pub(super) struct Parts {
    pub(super) settings: Settings,
    pub(super) codec: Codec,
    pub(super) ledger: Arc<Ledger>,
    pub(super) lease: Arc<Lease>,
}

impl Host {
    /// Creates the host of the worker whose constructor is running.
    pub(super) fn new(router: &Router, parts: &Parts, methods: Vec<&'static str>) -> Arc<Self> {
        let Parts { settings, codec, ledger, lease } = parts.clone();
        router.gates.set_capacity(settings.queue_capacity);
        Arc::new(Self {
            router: router.clone(),
            queue_capacity: settings.queue_capacity.into(),
            greatest_capacity: settings.queue_capacity.into(),
            settings: RwLock::new(settings),
            codec,
            ledger,
            lease,
            permits: Mutex::default(),
            was_frozen: AtomicBool::new(false),
            scope: FencingScope::of_current().expect("a constructor runs as a hook of its actor"),
            label: Label::new(router.shared.node.system(), router.name.as_str(), methods),
            backlog: AtomicUsize::new(0),
            partings: Semaphore::new(PARTINGS_MAX),
        })
    }

    pub(super) fn settings(&self) -> RwLockReadGuard<'_, Settings> {
        self.settings.read()
    }

    /// Replaces the settings, and returns the previous ones.
    pub(super) fn replace_settings(&self, settings: Settings) -> Settings {
        self.router.gates.set_capacity(settings.queue_capacity);
        self.queue_capacity.store(settings.queue_capacity, Ordering::Relaxed);
        self.greatest_capacity.fetch_max(settings.queue_capacity, Ordering::Relaxed);
        std::mem::replace(&mut self.settings.write(), settings)
    }

    #[inline]
    pub(super) fn queue_capacity(&self) -> usize {
        self.queue_capacity.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn greatest_capacity(&self) -> usize {
        self.greatest_capacity.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn identity(&self, key: &dyn AnyKey) -> Identity {
        self.router.gates.identity(key.hash_or_zero())
    }

    /// Returns whether a watch or a stream depends on an entity.
    pub(super) fn is_watched(&self, key: &dyn AnyKey) -> bool {
        let watchers = self.scope.watchers();
        !watchers.is_empty() && watchers.has(self.identity(key).0)
    }

    /// Reports the end of an entity to its watches. They start it again, unless they get an error.
    pub(super) fn notify_end(&self, key: &dyn AnyKey, outcome: &Result<(), FeedError>) {
        let watchers = self.scope.watchers();
        if !watchers.is_empty() {
            watchers.end(self.identity(key).0, outcome);
        }
    }

    pub(super) fn system(&self) -> &System {
        self.router.shared.node.system()
    }

    pub(super) fn name(&self) -> &str {
        self.router.name.as_str()
    }

    pub(super) fn omits(&self, safeguard: Safeguard) -> bool {
        self.router.shared.omits(safeguard)
    }

    pub(super) fn backlog(&self) -> usize {
        self.backlog.load(Ordering::Relaxed)
    }

    pub(super) fn totals(&self) -> MutexGuard<'_, Totals> {
        self.ledger.totals.lock()
    }

    pub(super) fn add_permit(&self, epoch: u64, permit: &Arc<Lease>) {
        let mut permits = self.permits.lock();
        permits.retain(|_, it| it.strong_count() > 0);
        permits.insert(epoch, Arc::downgrade(permit));
    }

    /// Returns the node's lease and the permit of a shard. That of a shard that has ended is lost.
    pub(super) fn leases(&self, epoch: u64) -> [Arc<Lease>; 2] {
        if self.omits(Safeguard::LoanCheck) {
            return [self.lease.clone(), self.lease.clone()];
        }
        let permit = self.permits.lock().get(&epoch).and_then(Weak::upgrade);
        [self.lease.clone(), permit.unwrap_or_else(|| Lease::new(Instant::now()))]
    }

    /// Fails the worker if the lease is lost, and notices a freeze. One message of the worker can run many turns.
    pub(super) fn check_lease(&self) {
        if self.lease.is_lost() {
            std::panic::resume_unwind(Box::new(LEASE_LOST));
        }
        self.was_frozen.store(self.lease.is_frozen(), Ordering::Relaxed);
    }

    /// Returns whether a turn must wait for a thaw. Reads the clock only if the last check has found a freeze.
    #[inline]
    pub(super) fn is_frozen(&self) -> bool {
        self.was_frozen.load(Ordering::Relaxed) && !self.lease.is_valid()
    }

    /// Drops messages that no entity has seen. Their callers may ask again.
    #[cold]
    pub(super) fn refuse(
        &self,
        key: &dyn AnyKey,
        messages: impl IntoIterator<Item = BoxedMessage>,
        why: DeadLetterReason,
    ) {
        let mut counts = BTreeMap::<_, usize>::new();
        for message in messages {
            *counts.entry(message.name()).or_default() += usize::from(!message.is_evaluation());
            self.scope.refuse(message, &Unanswered::Restarting);
        }
        for (name, count) in counts {
            self.report_named(key, name, count, why.clone());
        }
    }

    /// Drops the message for an entity that may not start, because there are too many.
    #[cold]
    pub(super) fn refuse_start(&self, key: &dyn AnyKey, message: BoxedMessage) {
        let count = usize::from(!message.is_evaluation());
        self.scope.refuse(message, &Unanswered::NoSuchActor);
        self.report(key, count, DeadLetterReason::NotStored);
    }

    /// Publishes the dead letter for messages of an entity.
    pub(super) fn report(&self, key: &dyn AnyKey, count: usize, why: DeadLetterReason) {
        self.report_named(key, self.codec.message_name, count, why);
    }

    fn report_named(&self, key: &dyn AnyKey, name: &str, count: usize, why: DeadLetterReason) {
        if count > 0 {
            self.totals().refused += count as u64;
            let to = format!("{}/{}", self.name(), key.describe());
            self.system().dead_letter(DeadLetter::new(to, name, count as u64, why));
        }
    }

    /// Logs that an entity has failed.
    #[cold]
    pub(super) fn failed(&self, key: &dyn AnyKey, why: &str) {
        self.totals().failed += 1;
        let entities = self.name();
        let key = key.describe();
        tracing::error!(target: "umbel", entities, %key, why, "an entity has failed");
    }
}
