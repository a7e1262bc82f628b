//! A queue in front of the database's pool, whose own wait ends after a fixed time.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::Semaphore;
use tokio::time::timeout;
use umbel_database::sqlx::AnyConnection;
use umbel_database::{Database, DatabaseKind};

use crate::memory::schema::{Fallible, write};

/// The writers of a database. Each waits for as long as those before it succeed.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) database: Database,
    permits: Semaphore,
    successes: AtomicU64,
}

impl Queue {
    pub(crate) fn new(database: &Database) -> Self {
        let is_sqlite = database.kind() == DatabaseKind::Sqlite;
        // SQLite has one writer. The next one waits for its lock.
        let permits =
            Semaphore::new(if is_sqlite { 2 } else { database.options().connections_max as usize });
        Self { database: database.clone(), permits, successes: AtomicU64::new(0) }
    }

    pub(crate) async fn write<T>(
        &self,
        work: impl AsyncFnOnce(&mut AnyConnection) -> Fallible<T>,
    ) -> Fallible<T> {
        let options = self.database.options();
        // A writer on SQLite also waits for the lock.
        let within = options.acquire_within.max(options.busy_within);
        let mut acquire = pin!(self.permits.acquire());
        let _permit = loop {
            let before = self.successes.load(Relaxed);
            match timeout(within, &mut acquire).await {
                Ok(permit) => break permit?,
                Err(_) if self.successes.load(Relaxed) > before => {}
                Err(_) => {
                    return Err(format!(
                        "no write has succeeded within {within:?}; nothing was written"
                    )
                    .into());
                }
            }
        };
        let value = write(&self.database, work).await?;
        self.successes.fetch_add(1, Relaxed);
        Ok(value)
    }
}
