//! The code of a system that each thread is running now.
//!
//! A thread writes one number before and after each poll. Only a reader turns that number into names.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::thread::{self, ThreadId};

use parking_lot::Mutex;
use tokio::runtime::{self, Handle};

use super::running::STEPS_OF_START;
use crate::lifecycle::Event;
use crate::lifecycle::hooks::HookContext;
use crate::system::System;

/// The method in the mark of an actor, whose incarnation knows the real one.
const OF_ACTOR: u32 = u32::MAX;

/// The mark of a thread that runs no code of the system.
const NOTHING: u64 = u64::MAX;

thread_local! {
    /// The record of this thread in each system whose code it has run.
    static RECORDS: RefCell<Vec<(Weak<Threads>, Arc<Record>)>> = const { RefCell::new(Vec::new()) };
}

/// The threads that have run the code of one system.
#[derive(Default)]
pub(crate) struct Threads {
    records: Mutex<Vec<Weak<Record>>>,
    labels: Mutex<Vec<Weak<Names>>>,
}

/// The state of one thread, which is its only writer. It has its cache line to itself.
#[repr(align(128))]
struct Record {
    thread: ThreadId,
    runtime: Option<runtime::Id>,
    /// The position of an actor or of a label in the upper half, and a method in the lower one.
    mark: AtomicU64,
    changes: AtomicU64,
}

/// The names under which a host runs code outside the hooks of an actor, such as the turns of entities.
pub struct Label {
    threads: Arc<Threads>,
    position: u32,
    names: Arc<Names>,
}

struct Names {
    actor: String,
    methods: Vec<&'static str>,
}

/// A guard that restores the former mark of its thread. It must not be held across an `await`.
#[must_use]
pub struct Marked<'a> {
    threads: &'a Arc<Threads>,
    outer: u64,
}

/// The state of the threads of one runtime.
#[derive(Debug, Default)]
pub struct ThreadsReading {
    /// A number that changes whenever a turn begins, waits or ends.
    pub progress: u64,
    /// The actors that hold a thread.
    pub occupants: Vec<Occupant>,
    /// For each of them, the thread and its own share of `progress`.
    pub polls: Vec<(ThreadId, u64)>,
}

/// An actor that holds a thread.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Occupant {
    /// The type of an actor, or the name of a service or of a type of entities or durable actors.
    pub kind: String,
    /// The name of the actor, or its kind if it has none.
    pub actor: String,
    /// The method or the hook.
    pub method: &'static str,
}

impl Threads {
    #[inline]
    fn mark(self: &Arc<Self>, position: u32, method: u32) -> Marked<'_> {
        Marked { threads: self, outer: self.replace(u64::from(position) << 32 | u64::from(method)) }
    }

    /// Sets the mark of this thread, and returns the former one.
    fn replace(self: &Arc<Self>, mark: u64) -> u64 {
        let replace = |records: &RefCell<Vec<(Weak<Self>, Arc<Record>)>>| {
            let records = &mut *records.borrow_mut();
            let known = records.iter().position(|(of, _)| of.as_ptr() == Arc::as_ptr(self));
            let at = known.unwrap_or_else(|| self.add_thread(records));
            let record = &*records[at].1;
            let outer = record.mark.load(Relaxed);
            record.mark.store(mark, Relaxed);
            record.changes.store(record.changes.load(Relaxed).wrapping_add(1), Relaxed);
            outer
        };
        RECORDS.try_with(replace).unwrap_or(NOTHING)
    }

    /// Adds a record for this thread, and returns its position among the thread's own.
    #[cold]
    fn add_thread(self: &Arc<Self>, own: &mut Vec<(Weak<Self>, Arc<Record>)>) -> usize {
        let record = Arc::new(Record {
            thread: thread::current().id(),
            runtime: Handle::try_current().ok().map(|runtime| runtime.id()),
            mark: AtomicU64::new(NOTHING),
            changes: AtomicU64::new(0),
        });
        insert(&mut self.records.lock(), &record);
        own.retain(|(of, _)| of.strong_count() > 0);
        own.push((Arc::downgrade(self), record));
        own.len() - 1
    }
}

impl HookContext {
    /// Records that this thread runs a hook of the actor.
    #[inline]
    pub(crate) fn mark_thread(&self) -> Marked<'_> {
        self.system.threads().mark(self.position, OF_ACTOR)
    }
}

impl Label {
    /// Creates a label. All other functions refer to a method by its position in `methods`.
    #[must_use]
    pub fn new(system: &System, actor: &str, methods: Vec<&'static str>) -> Self {
        let threads = system.threads().clone();
        let names = Arc::new(Names { actor: actor.to_owned(), methods });
        let position = insert(&mut threads.labels.lock(), &names) as u32;
        Self { threads, position, names }
    }

    /// Returns the names of the methods.
    #[must_use]
    pub fn methods(&self) -> &[&'static str] {
        &self.names.methods
    }

    /// Records that this thread runs a method.
    #[inline]
    pub fn mark_thread(&self, method: usize) -> Marked<'_> {
        self.threads.mark(self.position, method as u32)
    }

    /// Awaits `work`, and records each of its polls as that of a method.
    pub async fn run<F: Future>(&self, method: usize, mut work: Pin<&mut F>) -> F::Output {
        poll_fn(|cx| {
            let _marked = self.mark_thread(method);
            work.as_mut().poll(cx)
        })
        .await
    }
}

impl Drop for Marked<'_> {
    #[inline]
    fn drop(&mut self) {
        self.threads.replace(self.outer);
    }
}

impl System {
    /// Reads the threads of `runtime`, except the calling one.
    #[doc(hidden)]
    #[must_use]
    pub fn read_threads(&self, runtime: &Handle) -> ThreadsReading {
        let mut records: Vec<_> =
            self.threads().records.lock().iter().filter_map(Weak::upgrade).collect();
        records
            .retain(|it| it.runtime == Some(runtime.id()) && it.thread != thread::current().id());
        let mut reading = ThreadsReading::default();
        for record in records {
            let mark = record.mark.load(Relaxed);
            let position = (mark >> 32) as usize;
            let (occupant, steps) = match mark as u32 {
                OF_ACTOR => self.read_actor(position).unzip(),
                method => (self.read_label(position, method as usize), None),
            };
            let progress = record.changes.load(Relaxed).wrapping_add(steps.unwrap_or(0));
            reading.progress = reading.progress.wrapping_add(progress);
            reading.polls.extend(occupant.is_some().then_some((record.thread, progress)));
            reading.occupants.extend(occupant);
        }
        reading
    }

    /// Returns an actor with the counter of its hooks, because one poll can run many of them.
    fn read_actor(&self, position: usize) -> Option<(Occupant, u64)> {
        let running = self.running();
        let slot = &running.entries.get(position)?.as_ref()?.slot;
        let incarnation = slot.any_incarnation()?;
        let lifecycle = incarnation.lifecycle();
        let steps = lifecycle.progress.steps();
        let method = if lifecycle.state().has(Event::Closed) {
            "stopped"
        } else if steps < STEPS_OF_START {
            "started"
        } else {
            incarnation.method().unwrap_or("handle")
        };
        Some((Occupant::new(slot.head().kind, slot.head().label(), method), steps))
    }

    fn read_label(&self, position: usize, method: usize) -> Option<Occupant> {
        let names = self.threads().labels.lock().get(position)?.upgrade()?;
        let method = names.methods.get(method).unwrap_or(&"handle");
        Some(Occupant::new(&names.actor, &names.actor, method))
    }
}

impl Occupant {
    fn new(kind: &str, actor: &str, method: &'static str) -> Self {
        let method = method.rsplit_once("::").map_or(method, |(_, name)| name);
        Self { kind: kind.to_owned(), actor: actor.to_owned(), method }
    }
}

/// Puts a value into the first free place of a list, and returns its position.
fn insert<T>(list: &mut Vec<Weak<T>>, value: &Arc<T>) -> usize {
    let position = list.iter().position(|it| it.strong_count() == 0).unwrap_or_else(|| {
        list.push(Weak::new());
        list.len() - 1
    });
    list[position] = Arc::downgrade(value);
    position
}
