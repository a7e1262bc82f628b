//! The durable counts for `at_most`.
//!
//! Each kind has a journal among the sessions. A shared store fences a writer that has not read the latest
//! record, so all nodes count as one. Each record is [`FORMAT`] and a list of [`Use`]s.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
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
}

struct Book {
    log: Box<dyn SessionLog>,
    uses: Vec<Use>,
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
        Self { system: system.clone(), store, name: format!("~tally/{kind}"), book: None.into() }
    }

    /// Counts an action once for its id, against all limits or none. An error is the reason to deny it.
    pub(crate) async fn count(&self, id: &str, limits: &Limits) -> Result<(), String> {
        let (mut book, mut attempts) = (self.book.lock().await, 0);
        loop {
            // After an error or a drop, the journal is read again.
            match self.attempt(book.take(), id, limits).await {
                Ok((current, verdict)) => {
                    *book = Some(current);
                    return verdict;
                }
                Err(StoreError::Fenced) if attempts < ATTEMPTS_MAX => attempts += 1,
                Err(why) => return Err(format!("`at_most` cannot be counted: {why}")),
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
        book.uses.retain(|it| it.until > now);
        if book.uses.iter().any(|it| it.id == id) {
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
        let ((log, records), mut uses) = (self.store.open(&self.name).await?, Vec::new());
        for record in &records {
            let list = record.strip_prefix(FORMAT).and_then(|it| serde_json::from_str(it).ok());
            let unknown = || StoreError::Failed(format!("{} has an unknown format", self.name));
            uses.append(&mut list.ok_or_else(unknown)?);
        }
        Ok(Book { log, uses, records: records.len() })
    }
}

impl Book {
    fn check(&self, limits: &Limits, now: Duration) -> Result<(), String> {
        for (counter @ (_, per), calls) in limits {
            let waits =
                self.uses.iter().filter(|it| it.counter == *counter).map(|it| it.until - now);
            if waits.clone().count() >= usize::from(*calls) {
                let wait = waits.min().unwrap_or(*per);
                return Err(format!("at most {calls} in {per:?} are allowed; wait for {wait:.0?}"));
            }
        }
        Ok(())
    }

    async fn add(&mut self, new: Vec<Use>) -> Result<(), StoreError> {
        let record = encode(&new);
        self.uses.extend(new);
        self.records += 1;
        if self.records < 64 + 2 * self.uses.len() {
            return self.log.append(vec![record]).await;
        }
        self.records = 1;
        self.log.replace(encode(&self.uses)).await
    }
}

fn encode(uses: &[Use]) -> String {
    FORMAT.to_owned() + &serde_json::to_string(uses).expect("a use is JSON")
}
