//! `feeds-exact` and `feeds-catch-up`: each feed of a durable actor's events has the committed ones, once and in order.

mod database;
mod reader;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use umbel_actors::__private::simulation::Tables;
use umbel_durable::__private::{FeedProbe, Origin, ReaderProbe};
use umbel_durable::store::{EventRow, Sweep};

pub(crate) use self::database::Timeline;
use self::database::{Actor, Database};
use self::reader::{Observer, Reader};

pub(crate) const FEEDS_EXACT: &str = "feeds-exact";
pub(crate) const FEEDS_CATCH_UP: &str = "feeds-catch-up";

/// The feeds of a world.
#[derive(Default)]
pub(crate) struct Feeds {
    pub(crate) of_store: Source,
    /// Each real database, in the order in which they were opened.
    of_sql: Vec<Source>,
    shared: BTreeMap<Tables, Source>,
}

/// One database, and the readers of its events.
#[derive(Clone, Default)]
pub(crate) struct Source {
    database: Arc<Mutex<Database>>,
    readers: Arc<Mutex<Vec<Weak<Mutex<Reader>>>>>,
    /// The machine that has this clone.
    machine: Option<usize>,
}

/// A reader that waits, and the number of a committed event that it lacks.
pub(crate) struct Lag(Weak<Mutex<Reader>>, u64);

impl Feeds {
    /// Returns a real database. Each one in memory is new.
    pub(crate) fn of(&mut self, tables: &Tables) -> Source {
        if let Some(known) = self.shared.get(tables).filter(|_| *tables != Tables::Memory) {
            return known.clone();
        }
        let source = Source::default();
        self.of_sql.push(source.clone());
        self.shared.insert(tables.clone(), source.clone());
        source
    }

    /// Returns a violation of [`FEEDS_EXACT`], once.
    pub(crate) fn take_violation(&self) -> Option<String> {
        self.sources().find_map(|it| it.database.lock().take_violation())
    }

    /// Ends the waits of a machine's readers. A killed process may never drop them.
    pub(crate) fn close(&self, machine: usize) {
        for reader in self.readers().filter_map(|it| it.upgrade()) {
            reader.lock().close(machine);
        }
    }

    pub(crate) fn lags(&self) -> Vec<Lag> {
        let lag = |reader: Weak<Mutex<Reader>>| {
            let number = reader.upgrade()?.lock().awaited()?;
            Some(Lag(reader, number))
        };
        self.readers().filter_map(lag).collect()
    }

    fn readers(&self) -> impl Iterator<Item = Weak<Mutex<Reader>>> {
        self.sources().flat_map(|it| it.readers.lock().clone())
    }

    fn sources(&self) -> impl Iterator<Item = &Source> {
        [&self.of_store].into_iter().chain(&self.of_sql)
    }
}

impl Source {
    pub(crate) fn probe(&self, machine: Option<usize>) -> Arc<dyn FeedProbe> {
        Arc::new(Self { machine, ..self.clone() })
    }

    pub(crate) fn backup(&self) -> Timeline {
        self.database.lock().backup()
    }

    pub(crate) fn restore(&self, backup: Timeline) {
        self.database.lock().restore(backup);
    }
}

impl FeedProbe for Source {
    fn stored(&self, kind: &str, events: &[EventRow]) {
        for event in events {
            self.database.lock().store(Actor::new(kind, &event.key), event);
        }
    }

    fn sweeps(&self, sweep: &Sweep) {
        if let Some(before) = sweep.events_before {
            self.database.lock().expire(sweep.kind, before);
        }
    }

    fn purges(&self, kind: &str, key: &str) {
        self.database.lock().purge(Actor::new(kind, key));
    }

    fn reader(&self, kind: &str, key: &str, origin: Origin) -> Box<dyn ReaderProbe> {
        let reader =
            Reader::new(self.database.clone(), Actor::new(kind, key), origin, self.machine);
        let reader = Arc::new(Mutex::new(reader));
        let mut readers = self.readers.lock();
        if readers.len() == readers.capacity() {
            readers.retain(|it| it.strong_count() > 0);
        }
        readers.push(Arc::downgrade(&reader));
        Box::new(Observer(reader))
    }
}

impl Lag {
    /// Describes the lag, unless it has ended.
    pub(crate) fn describe(&self) -> Option<String> {
        self.0.upgrade()?.lock().lacks(self.1)
    }
}
