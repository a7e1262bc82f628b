//! `feeds-exact` and `feeds-catch-up`: each feed of a durable actor's events has the committed ones, once and in order.

mod database;
mod reader;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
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
    pub(crate) of_store: Arc<Source>,
    /// Each SQLite database, in the order in which they were opened.
    of_sqlite: Vec<Arc<Source>>,
    files: BTreeMap<PathBuf, Arc<Source>>,
}

/// One database, and the readers of its events.
#[derive(Default)]
pub(crate) struct Source {
    database: Arc<Mutex<Database>>,
    readers: Mutex<Vec<Weak<Mutex<Reader>>>>,
}

/// A reader that waits, and the number of a committed event that it lacks.
pub(crate) struct Lag(Weak<Mutex<Reader>>, u64);

impl Feeds {
    /// Returns the observer of a SQLite file, or of a new database in memory.
    pub(crate) fn of_file(&mut self, file: Option<&Path>) -> Arc<dyn FeedProbe> {
        if let Some(known) = file.and_then(|it| self.files.get(it)) {
            return known.clone();
        }
        let source = Arc::<Source>::default();
        self.of_sqlite.push(source.clone());
        self.files.extend(file.map(|it| (it.to_owned(), source.clone())));
        source
    }

    /// Returns a violation of [`FEEDS_EXACT`], once.
    pub(crate) fn take_violation(&self) -> Option<String> {
        self.sources().find_map(|it| it.database.lock().take_violation())
    }

    pub(crate) fn lags(&self) -> Vec<Lag> {
        let readers = self.sources().flat_map(|it| it.readers.lock().clone());
        let lag = |reader: Weak<Mutex<Reader>>| {
            let number = reader.upgrade()?.lock().awaited()?;
            Some(Lag(reader, number))
        };
        readers.filter_map(lag).collect()
    }

    fn sources(&self) -> impl Iterator<Item = &Arc<Source>> {
        [&self.of_store].into_iter().chain(&self.of_sqlite)
    }
}

impl Source {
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
        let reader = Reader::new(self.database.clone(), Actor::new(kind, key), origin);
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
