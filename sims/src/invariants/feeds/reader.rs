//! The progress of one feed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use umbel_actors::live::FeedError;
use umbel_durable::__private::{Origin, ReaderProbe};
use umbel_durable::store::EventRow;

use super::database::{Actor, Database};

/// The reader of one feed.
pub(super) struct Reader {
    database: Arc<Mutex<Database>>,
    actor: Actor,
    origin: Origin,
    machine: Option<usize>,
    last: Option<EventRow>,
    /// True from a poll until an item or a wake-up. A program that stops reading is owed nothing.
    is_waiting: Arc<AtomicBool>,
}

pub(super) struct Observer(pub(super) Arc<Mutex<Reader>>);

/// A waker that ends the wait of a reader.
struct Wakeup {
    is_waiting: Arc<AtomicBool>,
    task: Waker,
}

impl Reader {
    pub(super) fn new(
        database: Arc<Mutex<Database>>,
        actor: Actor,
        origin: Origin,
        machine: Option<usize>,
    ) -> Self {
        Self { database, actor, origin, machine, last: None, is_waiting: Arc::default() }
    }

    pub(super) fn close(&self, machine: usize) {
        if self.machine == Some(machine) {
            self.is_waiting.store(false, Ordering::Relaxed);
        }
    }

    /// Returns the number of the newest event, if the reader waits and must still get it.
    pub(super) fn awaited(&self) -> Option<u64> {
        let database = self.database.lock();
        let newest = database.newest(&self.actor)?;
        let is_owed = match self.position() {
            Some(position) => position < newest.number,
            None => self.origin != Origin::Latest(0) && !database.may_lack(&self.actor, newest),
        };
        (is_owed && self.is_waiting.load(Ordering::Relaxed)).then_some(newest.number)
    }

    /// Describes the wait for the event with this number, unless that has ended.
    pub(super) fn lacks(&self, number: u64) -> Option<String> {
        self.awaited().filter(|_| self.position() < Some(number))?;
        let last = self.last.as_ref().map_or("its start", |it| &it.json);
        Some(format!("a feed of {} waits after {last}, and later events are committed", self.actor))
    }

    fn position(&self) -> Option<u64> {
        match (&self.last, self.origin) {
            (Some(last), _) => Some(last.number),
            (None, Origin::After(number)) => Some(number),
            (None, _) => None,
        }
    }

    fn take(&mut self, event: &EventRow) {
        let mut database = self.database.lock();
        if let Err(what) = self.check(&database, event) {
            database.report(&self.actor, what);
        }
        if let Some(position) = self.position() {
            database.stepped(&self.actor, position, event.number);
        }
        self.last = Some(event.clone());
    }

    /// Checks that an event is the next one in some timeline.
    fn check(&self, database: &Database, event: &EventRow) -> Result<(), String> {
        let json = &event.json;
        if self.position() >= Some(event.number) {
            return Err(format!("yields {json} again, or out of order"));
        }
        let has =
            |events: &BTreeMap<u64, EventRow>, it: &EventRow| events.get(&it.number) == Some(it);
        let mut fault = format!("yields {json}, which is not committed");
        for events in database.timelines(&self.actor).filter(|it| has(it, event)) {
            let previous = events.range(..event.number).next_back().map(|(_, it)| it);
            let skipped = previous.filter(|it| match self.position() {
                Some(position) => it.number > position,
                None => self.origin == Origin::Oldest && !database.may_lack(&self.actor, it),
            });
            fault = match (self.last.as_ref().filter(|it| !has(events, it)), skipped) {
                (Some(last), _) => format!("yields {json} after {}, across a restore", last.json),
                (None, Some(skipped)) => format!("has skipped {} before {json}", skipped.json),
                (None, None) => return Ok(()),
            };
        }
        Err(fault)
    }
}

impl ReaderProbe for Observer {
    fn polls(&self, waker: &Waker) -> Waker {
        let is_waiting = self.0.lock().is_waiting.clone();
        is_waiting.store(true, Ordering::Relaxed);
        Arc::new(Wakeup { is_waiting, task: waker.clone() }).into()
    }

    fn gets(&self, item: Option<Result<&EventRow, &FeedError>>) {
        let mut reader = self.0.lock();
        reader.is_waiting.store(false, Ordering::Relaxed);
        match item {
            Some(Ok(event)) => reader.take(event),
            Some(Err(_)) => {}
            None => reader.database.lock().report(&reader.actor, "has ended without an error"),
        }
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_waiting.store(false, Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}
