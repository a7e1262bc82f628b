//! The connections of the store's calls. A program that exhausts its pool must not delay them.

use std::sync::atomic::{AtomicBool, Ordering};

use umbel_database::{Database, DatabaseKind};

/// The store's own connections to PostgreSQL. A server has few, so these open only while the shared pool is full.
const POSTGRES_CONNECTIONS: u32 = 2;

/// The store's own connections to a SQLite file. They serve all its calls.
const SQLITE_CONNECTIONS: u32 = 4;

/// The pool that a store shares with the program, and one of its own.
pub(crate) struct Pools {
    pub(crate) shared: Database,
    /// `None` for a database in memory, and if the program has no access to the other pool.
    own: Option<Database>,
    is_attached: AtomicBool,
}

impl Pools {
    pub(crate) fn new(shared: Database) -> Self {
        let own = shared.with_own_pool(match shared.kind() {
            DatabaseKind::Postgres => POSTGRES_CONNECTIONS,
            _ => SQLITE_CONNECTIONS.min(shared.options().connections_max),
        });
        Self { own, ..Self::only(shared) }
    }

    pub(crate) fn only(shared: Database) -> Self {
        Self { shared, own: None, is_attached: AtomicBool::new(false) }
    }

    /// Allows the store's own connections. A store that serves no actors needs none.
    pub(crate) fn attach(&self) {
        self.is_attached.store(true, Ordering::Relaxed);
    }

    pub(crate) fn own(&self) -> Option<&Database> {
        let is_allowed = self.is_attached.load(Ordering::Relaxed) && !self.shared.is_closed();
        self.own.as_ref().filter(|_| is_allowed)
    }

    pub(crate) fn of_sqlite(&self) -> &Database {
        self.own().unwrap_or(&self.shared)
    }
}
