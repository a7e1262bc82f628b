//! Durable actors as operators see them: `umbel durable`, the findings, the dashboard and the metrics.

mod commands;
mod findings;
mod keys;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel::durable::store::{
    Backlog, Claimed, Commit, Committed, EventRows, Followed, Listing, Read, SHARDS, Snapshot,
    State, Stored, Sweep, Waiting,
};
use umbel::durable::{Cursor, MemoryStore, Store, StoreError, Turn, Which};

#[derive(Default, Serialize, Deserialize)]
struct Order {
    is_open: bool,
    payments: u64,
}

#[umbel::actor(durable, name = "order")]
impl Order {
    pub fn open(&mut self) {
        self.is_open = true;
    }

    pub fn pay(&mut self, card: String) -> Result<(), String> {
        self.payments += 1;
        if self.is_open { Ok(()) } else { Err(format!("it is closed to {} bytes", card.len())) }
    }

    pub fn charge(&mut self) -> Result<(), umbel::durable::Failure> {
        if self.is_open { Ok(()) } else { Err("the bank is down".into()) }
    }

    pub fn payments(&self) -> u64 {
        self.payments
    }

    pub fn bill(&mut self, turn: &mut Turn<Self>) {
        turn.send(turn.to::<Invoice>("first").print());
    }

    pub fn ship(&self, turn: &mut Turn<Self>) {
        turn.record(&"shipped");
    }
}

/// A kind that the programs forget to run.
#[derive(Default, Serialize, Deserialize)]
struct Invoice;

#[umbel::actor(durable, name = "invoice")]
impl Invoice {
    pub fn print(&mut self) {}
}

/// A store in memory that can fail. Clones share their data and their fault.
#[derive(Clone, Debug, Default)]
struct Database {
    memory: MemoryStore,
    fault: Arc<Mutex<Option<Fault>>>,
    followed: Arc<Mutex<Option<Followed>>>,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Down,
    Silent,
    ReadOnly,
}

impl Database {
    /// Lets the projection `sales` of the orders stand at a cursor.
    fn follow(&self, cursor: &Cursor, error: Option<&str>) {
        let (cursor, error) = (serde_json::to_string(cursor).unwrap(), error.map(str::to_owned));
        *self.followed.lock() =
            Some(Followed { kind: "order".into(), name: "sales".into(), cursor, error });
    }

    fn set(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }

    fn reading<'a, T: Send + 'a>(&self, call: impl FnOnce() -> Stored<'a, T>) -> Stored<'a, T> {
        match *self.fault.lock() {
            Some(Fault::Down) => refusal("connection refused"),
            Some(Fault::Silent) => Box::pin(pending()),
            Some(Fault::ReadOnly) | None => call(),
        }
    }

    fn writing<'a, T: Send + 'a>(&self, call: impl FnOnce() -> Stored<'a, T>) -> Stored<'a, T> {
        let is_read_only = matches!(*self.fault.lock(), Some(Fault::ReadOnly));
        if is_read_only { refusal("it is read-only") } else { self.reading(call) }
    }
}

fn refusal<'a, T: Send + 'a>(why: &str) -> Stored<'a, T> {
    Box::pin(std::future::ready(Err(StoreError::Unavailable(why.into()))))
}

/// Implements calls that fail only if reads do.
macro_rules! pass_on {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name<'a>(&'a self, $($argument: $type),*) -> Stored<'a, $result> {
            self.reading(|| self.memory.$name($($argument),*))
        }
    )*};
}

impl Store for Database {
    fn identity(&self) -> i64 {
        self.memory.identity()
    }

    umbel_testkit::calls_for_keys!(pass_on);

    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        self.writing(|| self.memory.claim(kind, shards, stamp))
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot> {
        self.reading(|| self.memory.read(read))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        self.writing(|| self.memory.commit(commit))
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        self.reading(|| self.memory.events(kind, after, limit))
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        self.writing(|| self.memory.sweep(sweep))
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        self.reading(|| self.memory.states(kind, after, limit))
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        self.reading(|| self.memory.mail(listing))
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.writing(|| self.memory.retry(kind, which))
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.writing(|| self.memory.discard(kind, which))
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        self.reading(|| self.memory.survey(now))
    }

    fn followed(&self, _: usize) -> Stored<'_, Vec<Followed>> {
        self.reading(|| Box::pin(async { Ok(Vec::from_iter(self.followed.lock().clone())) }))
    }
}

const HOUR: Duration = Duration::from_secs(3600);
