//! The database of a scenario: the simulated store, or the world's PostgreSQL if it has one.

#[cfg(feature = "live")]
use umbel::durable::SqlStore;
use umbel_cluster_durable::StoreLog;
use umbel_durable::{Durables, Failure, Home};

use crate::host::Host;
use crate::store::SimStore;

/// One process's connection to the database.
pub(super) enum Database {
    Simulated(SimStore),
    #[cfg(feature = "live")]
    Postgres(SqlStore),
}

impl Database {
    /// Opens the database, however long that takes.
    pub(super) async fn open(host: &Host) -> Self {
        #[cfg(feature = "live")]
        if host.shared().store().databases.postgres.is_some() {
            let open = || async { Ok(SqlStore::open(crate::World::POSTGRES_URL).await?) };
            return Self::Postgres(super::durable::persist(host, open).await);
        }
        Self::Simulated(host.store())
    }

    /// Lets the database reject each commit with this event.
    pub(super) async fn forbid_event(&self, json: &'static str) -> Result<(), Failure> {
        match self {
            Self::Simulated(store) => store.forbid_event(json),
            #[cfg(feature = "live")]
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
            #[cfg(feature = "live")]
            Self::Postgres(store) => Durables::start(home, store.clone()).await?,
        })
    }

    pub(super) fn log(&self) -> StoreLog {
        match self {
            Self::Simulated(store) => StoreLog::new(store.clone()),
            #[cfg(feature = "live")]
            Self::Postgres(store) => StoreLog::new(store.clone()),
        }
    }
}
