//! The database of a scenario: the simulated store, or the world's PostgreSQL if it has one.

use umbel::durable::SqlStore;
use umbel_bridges::durable::StoreLog;
use umbel_durable::{Durables, Failure, Home};
use umbel_sims::__private::{TrialHost, TrialStore};
use umbel_sims::{Host, SimStore};

/// One process's connection to the database.
pub(super) enum Database {
    Simulated(SimStore),
    Postgres(SqlStore),
}

impl Database {
    /// Opens the database, however long that takes.
    pub(super) async fn open(host: &Host) -> Self {
        if host.has_postgres() {
            let open = || async { Ok(SqlStore::open(umbel_sims::World::POSTGRES_URL).await?) };
            return Self::Postgres(super::durable::persist(host, open).await);
        }
        Self::Simulated(host.store())
    }

    /// Lets the database reject each commit with this event.
    pub(super) async fn forbid_event(&self, json: &'static str) -> Result<(), Failure> {
        match self {
            Self::Simulated(store) => store.forbid_event(json),
            Self::Postgres(store) => {
                let sql = format!("ALTER TABLE umbel_event ADD CHECK (event::text <> '{json}')");
                // A migration needs a text that lasts, and a process makes few of them.
                let migration = umbel::database::Migration::new(1, "forbidden event", sql.leak());
                store.database().migrate("scenario", &[migration]).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn durables<Form>(&self, home: &impl Home<Form>) -> Result<Durables, Failure> {
        Ok(match self {
            Self::Simulated(store) => Durables::start(home, store.clone()).await?,
            Self::Postgres(store) => Durables::start(home, store.clone()).await?,
        })
    }

    pub(super) fn log(&self) -> StoreLog {
        match self {
            Self::Simulated(store) => StoreLog::new(store.clone()),
            Self::Postgres(store) => StoreLog::new(store.clone()),
        }
    }
}
