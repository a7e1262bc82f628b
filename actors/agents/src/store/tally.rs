//! The durable counts for `at_most`.
//!
//! Each kind has a journal among the sessions. A shared store fences a writer that has not read the latest
//! record, so all nodes count as one. Each record is [`FORMAT`] and a list of [`Use`]s.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_actors::System;

use crate::{SessionLog, SessionStore, StoreError};

const FORMAT: &str = "umbel-tally 1\n";
const ATTEMPTS_MAX: u64 = 32;

/// The name of a counter, and the length of its window.
type Counter = (String, Duration);

/// The number of actions that each counter allows.
pub(crate) type Limits = BTreeMap<Counter, u16>;

/// The recent limited actions of one kind.
pub(crate) struct Tally {
    system: System,
    store: Arc<dyn SessionStore>,
    name: String,
    book: tokio::sync::Mutex<Option<Book>>,
    /// The failure of the last count, unless that count succeeded.
    failure: Mutex<Option<Failure>>,
}

/// A count that the store has failed.
#[derive(Clone)]
pub(crate) struct Failure {
    pub(crate) at: Instant,
    pub(crate) reason: String,
}

struct Book {
    log: Box<dyn SessionLog>,
    /// The uses of each counter, as their ends and ids.
    uses: BTreeMap<Counter, BTreeSet<(Duration, String)>>,
    /// The number of counters that have each id.
    ids: BTreeMap<String, usize>,
    records: usize,
}

#[derive(Serialize, Deserialize)]
struct Use {
    counter: Counter,
    id: String,
    until: Duration,
}

impl Tally {
    pub(crate) fn new(system: &System, store: Arc<dyn SessionStore>, kind: &str) -> Self {
        let name = format!("~tally/{kind}");
        Self { system: system.clone(), store, name, book: None.into(), failure: None.into() }
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        self.failure.lock().clone()
    }

    /// Counts an action once for its id, against all limits or none. An error is the reason to deny it.
    pub(crate) async fn count(&self, id: &str, limits: &Limits) -> Result<(), String> {
        let arrived = Instant::now();
        let (mut book, mut attempts) = (self.book.lock().await, 0);
        // All callers that waited for a failed count share its failure. Otherwise each of them would
        // wait for the deadlines of all before it.
        if let Some(failure) = self.failure().filter(|it| it.at > arrived) {
            return Err(failure.reason);
        }
        let mut has_failed = false;
        loop {
            // After an error or a drop, the journal is read again.
            match self.attempt(book.take(), id, limits).await {
                Ok((current, verdict)) => {
                    (*book, *self.failure.lock()) = (Some(current), None);
                    return verdict;
                }
                Err(StoreError::Fenced) if attempts < ATTEMPTS_MAX => attempts += 1,
                // Another connection may work. The id shows whether the failed write took effect.
                Err(StoreError::Failed(_)) if !has_failed => {
                    has_failed = true;
                    continue;
                }
                Err(why) => {
                    let reason = format!("`at_most` cannot be counted: {why}");
                    // Being fenced too often means contention, and no failure of the store.
                    if why != StoreError::Fenced {
                        let failure = Failure { at: Instant::now(), reason: reason.clone() };
                        *self.failure.lock() = Some(failure);
                    }
                    return Err(reason);
                }
            }
            let pause = Duration::from_millis(self.system.random() % (attempts * attempts));
            tokio::time::sleep(pause).await;
        }
    }

    async fn attempt(
        &self,
        book: Option<Book>,
        id: &str,
        limits: &Limits,
    ) -> Result<(Book, Result<(), String>), StoreError> {
        let mut book = match book {
            Some(book) => book,
            None => self.read().await?,
        };
        let now = self.system.clock().now();
        book.expire(now);
        if book.ids.contains_key(id) {
            return Ok((book, Ok(())));
        }
        let verdict = book.check(limits, now);
        if verdict.is_ok() {
            let new = |it: &Counter| Use {
                counter: it.clone(),
                id: id.into(),
                until: now.saturating_add(it.1),
            };
            book.add(limits.keys().map(new).collect()).await?;
        }
        Ok((book, verdict))
    }

    async fn read(&self) -> Result<Book, StoreError> {
        let (log, records) = self.store.open(&self.name).await?;
        let mut book =
            Book { log, uses: BTreeMap::new(), ids: BTreeMap::new(), records: records.len() };
        for record in &records {
            let list = record.strip_prefix(FORMAT).and_then(|it| serde_json::from_str(it).ok());
            let unknown = || StoreError::Failed(format!("{} has an unknown format", self.name));
            book.insert(list.ok_or_else(unknown)?);
        }
        Ok(book)
    }
}

impl Book {
    fn insert(&mut self, uses: Vec<Use>) {
        for Use { counter, id, until } in uses {
            if self.uses.entry(counter).or_default().insert((until, id.clone())) {
                *self.ids.entry(id).or_default() += 1;
            }
        }
    }

    fn expire(&mut self, now: Duration) {
        self.uses.retain(|_, uses| {
            while uses.first().is_some_and(|it| it.0 <= now) {
                let (_, id) = uses.pop_first().expect("there is a first use");
                if let Some((id, counters @ 2..)) = self.ids.remove_entry(&id) {
                    self.ids.insert(id, counters - 1);
                }
            }
            !uses.is_empty()
        });
    }

    fn check(&self, limits: &Limits, now: Duration) -> Result<(), String> {
        for (counter @ (_, per), calls) in limits {
            let uses = self.uses.get(counter);
            if uses.map_or(0, BTreeSet::len) >= usize::from(*calls) {
                let wait = uses.and_then(BTreeSet::first).map_or(*per, |it| it.0 - now);
                return Err(format!("at most {calls} in {per:?} are allowed; wait for {wait:.0?}"));
            }
        }
        Ok(())
    }

    async fn add(&mut self, new: Vec<Use>) -> Result<(), StoreError> {
        let record = encode(&new);
        self.insert(new);
        self.records += 1;
        if self.records < 64 + 2 * self.ids.len() {
            return self.log.append(vec![record]).await;
        }
        self.records = 1;
        let all = self.uses.iter().flat_map(|(counter, uses)| {
            uses.iter().cloned().map(|(until, id)| Use { counter: counter.clone(), id, until })
        });
        self.log.replace(encode(&Vec::from_iter(all))).await
    }
}

fn encode(uses: &[Use]) -> String {
    FORMAT.to_owned() + &serde_json::to_string(uses).expect("a use is JSON")
}
