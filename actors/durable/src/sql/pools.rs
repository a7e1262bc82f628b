//! The connections of the store's calls. A program that exhausts its pool must not delay them.

use std::sync::atomic::{AtomicBool, Ordering};

use umbel_database::{Database, DatabaseKind};

use crate::sql::sqlite::Pool;

/// The store's own connections to PostgreSQL. A server has few, so these open only while the shared pool is full.
pub(crate) const POSTGRES_CONNECTIONS: u32 = 2;

/// The store's own connections that read a SQLite file. One more writes it, and so keeps its cache of pages.
const SQLITE_READERS: u32 = 3;

/// The pool that a store shares with the program, and its own ones.
pub(crate) struct Pools {
    pub(crate) shared: Database,
    /// The shared pool, as the calls of SQLite use it.
    lending: Pool,
    /// `None` for a database in memory, and if the program has no access to the other pool.
    own: Option<Own>,
    is_attached: AtomicBool,
}

enum Own {
    Postgres(Database),
    Sqlite { readers: Pool, writer: Pool },
}

impl Pools {
    pub(crate) fn new(shared: Database) -> Self {
        let keeping = |connections| shared.with_own_pool(connections).map(Pool::keeping);
        let own = match shared.kind() {
            DatabaseKind::Postgres => shared.with_own_pool(POSTGRES_CONNECTIONS).map(Own::Postgres),
            _ => keeping(SQLITE_READERS.min(shared.options().connections_max))
                .zip(keeping(1))
                .map(|(readers, writer)| Own::Sqlite { readers, writer }),
        };
        Self { own, ..Self::only(shared) }
    }

    pub(crate) fn only(shared: Database) -> Self {
        Self {
            lending: Pool::lending(shared.clone()),
            shared,
            own: None,
            is_attached: AtomicBool::new(false),
        }
    }

    /// Allows the store's own connections. A store that serves no actors needs none.
    pub(crate) fn attach(&self) {
        self.is_attached.store(true, Ordering::Relaxed);
    }

    fn allowed(&self) -> Option<&Own> {
        let is_allowed = self.is_attached.load(Ordering::Relaxed) && !self.shared.is_closed();
        self.own.as_ref().filter(|_| is_allowed)
    }

    pub(crate) fn has_own(&self) -> bool {
        self.allowed().is_some()
    }

    /// Returns the store's own pool of PostgreSQL.
    pub(crate) fn own(&self) -> Option<&Database> {
        if let Some(Own::Postgres(own)) = self.allowed() { Some(own) } else { None }
    }

    /// Returns the pool that reads SQLite.
    pub(crate) fn readers(&self) -> &Pool {
        if let Some(Own::Sqlite { readers, .. }) = self.allowed() { readers } else { &self.lending }
    }

    /// Returns the pool that writes SQLite.
    pub(crate) fn writer(&self) -> &Pool {
        if let Some(Own::Sqlite { writer, .. }) = self.allowed() { writer } else { &self.lending }
    }
}
