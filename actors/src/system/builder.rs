use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::{Mutex, RwLock};
use ractor::ActorRuntime;
use rand::rngs::StdRng;
use rand::{SeedableRng, TryRng};
use tokio::sync::watch;

use super::root::{EndEvents, Root};
use super::{Inner, MAILBOX_CAPACITY, System};
use crate::message::trace::Traces;
use crate::runtime::clock::{Clock, WallClock};
use crate::testing::audit::{Audit, Auditor};
use crate::testing::buggify::{Buggify, Points};
use crate::topic::TopicTable;
use crate::wire::deadlock::Detector;

/// Options for a [`System`].
#[must_use = "a builder does nothing until `start`"]
pub struct SystemBuilder {
    name: Arc<str>,
    mailbox_capacity: usize,
    throughput: Option<NonZeroUsize>,
    clock: Arc<dyn Clock>,
    seed: Option<u64>,
    traces: Option<Arc<dyn Traces>>,
    points: Points,
    auditor: Option<Arc<Auditor>>,
}

impl fmt::Debug for SystemBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SystemBuilder")
            .field("name", &self.name)
            .field("mailbox_capacity", &self.mailbox_capacity)
            .field("throughput", &self.throughput)
            .field("seed", &self.seed)
            .finish_non_exhaustive()
    }
}

impl SystemBuilder {
    pub(super) fn new(name: Arc<str>) -> Self {
        Self {
            name,
            mailbox_capacity: MAILBOX_CAPACITY,
            throughput: None,
            clock: Arc::new(WallClock),
            seed: None,
            traces: None,
            points: Points::default(),
            auditor: None,
        }
    }

    /// Sets the default capacity of a mailbox, in messages, at least one. Default:
    /// [`MAILBOX_CAPACITY`].
    pub fn mailbox_capacity(mut self, messages: usize) -> Self {
        self.mailbox_capacity = messages.max(1);
        self
    }

    /// Sets the number of messages that an actor of ractor's trait handles in one batch, if its own
    /// [`SpawnOptions::throughput`](crate::SpawnOptions::throughput) is not set. Default: one.
    pub fn throughput(mut self, messages: NonZeroUsize) -> Self {
        self.throughput = Some(messages);
        self
    }

    /// Sets the wall clock. Default: the operating system's.
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.clock = Arc::new(clock);
        self
    }

    /// Sets the seed of the system's random numbers. Default: a random seed from the operating
    /// system.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Sets the connection between messages and a tracer. Default: none.
    pub fn traces(mut self, traces: impl Traces) -> Self {
        self.traces = Some(Arc::new(traces));
        self
    }

    /// Sets the source of injected rare events. Default: none.
    pub fn buggify(mut self, points: impl Buggify) -> Self {
        self.points = Points::new(points);
        self
    }

    /// Sets the receiver of the steps of all actors, for a simulation. Default: none.
    #[doc(hidden)]
    pub fn audit(mut self, audit: impl Audit) -> Self {
        self.auditor = Some(Arc::new(Auditor::new(audit)));
        self
    }

    /// Starts the system.
    ///
    /// # Panics
    /// Panics outside a tokio runtime, and if no seed is set and the operating system provides no
    /// randomness.
    pub fn start(self) -> System {
        let rng = match self.seed {
            Some(seed) => StdRng::seed_from_u64(seed),
            None => {
                let mut seed = [0; 32];
                rand::rngs::SysRng
                    .try_fill_bytes(&mut seed)
                    .expect("the operating system provides randomness; set a seed if it does not");
                StdRng::from_seed(seed)
            }
        };
        let (root, _) =
            ActorRuntime::spawn_instant(None, Root, ()).expect("an unnamed actor always starts");
        let topics = TopicTable::default();
        let dead_letters = topics.unlisted("umbel.dead-letters");
        System {
            inner: Arc::new(Inner {
                name: self.name,
                mailbox_capacity: self.mailbox_capacity,
                throughput: self.throughput,
                clock: self.clock,
                rng: Mutex::new(rng),
                traces: self.traces,
                points: self.points,
                auditor: self.auditor,
                next_id: AtomicU64::new(1),
                root: root.get_cell(),
                supervisors: Mutex::default(),
                tree_starts: watch::Sender::new(false),
                running: Mutex::default(),
                views: Mutex::default(),
                names: Mutex::default(),
                threads: Arc::default(),
                detector: Detector::new(),
                exports: RwLock::default(),
                topics,
                watches: Default::default(),
                rooms: Arc::default(),
                dead_letters,
                stages: Default::default(),
                stopping: AtomicBool::new(false),
                is_hurried: AtomicBool::new(false),
                grace: Default::default(),
                jobs_end: Default::default(),
                losses: Mutex::default(),
                stopped: watch::Sender::new(false),
                end_events: EndEvents::default(),
            }),
        }
    }
}
