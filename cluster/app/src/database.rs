//! The database of an application, and the store of durable actors in it.

use umbel_actors::__private::stages::Stage;
use umbel_database::{Database, DatabaseUrl};
use umbel_modules::DatabaseConfig;
#[cfg(feature = "durable")]
use {
    crate::settings::Deployment, umbel_actors::System, umbel_durable::Durables,
    umbel_durable_sql::SqlStore,
};

use crate::closing::Closing;
use crate::error::AppError;
use crate::log::waiting_for;
use crate::settings::Settings;

/// The application's database.
pub(crate) struct Data {
    pub(crate) database: Database,
    #[cfg(feature = "durable")]
    pub(crate) store: SqlStore,
    /// True if the deployment has no database. This one is then in memory and closed, so that each use fails.
    pub(crate) is_absent: bool,
}

impl Data {
    pub(crate) async fn open(settings: &Settings, closing: &Closing) -> Result<Self, AppError> {
        let config = settings.database();
        let is_absent = config.is_none();
        let mut config = config.unwrap_or_else(|| DatabaseConfig::new(DatabaseUrl::memory()));
        config.close_within.get_or_insert(settings.shutdown_within());
        let opening = async {
            let database = Database::open_with(config.options()).await.map_err(AppError::start)?;
            let open = database.clone();
            closing.at(Stage::Close, "the database", async move {
                open.close().await.map_err(|why| why.to_string())
            });
            #[cfg(feature = "durable")]
            let store = {
                let store = SqlStore::new(database.clone()).await.map_err(AppError::start)?;
                let locked = store.clone();
                closing.finally(move || locked.unlock());
                store
            };
            if is_absent {
                database.close().await.map_err(AppError::start)?;
            }
            Ok(Self {
                database,
                #[cfg(feature = "durable")]
                store,
                is_absent,
            })
        };
        waiting_for(|| format!("the database {}", config.url), opening).await
    }

    /// Starts the durable actors if they need no ownership. The lock of SQLite's file then refuses a second process.
    #[cfg(feature = "durable")]
    pub(crate) async fn local_durables(
        &self,
        settings: &Settings,
        system: &System,
    ) -> Result<Option<Durables>, AppError> {
        let is_alone = !cfg!(feature = "ownership") || settings.deployment == Deployment::Alone;
        let system = if self.is_absent {
            // On the application's system, `umbel status` would report the closed database as an outage.
            let stopped = System::new("no-database");
            stopped.shutdown(settings.shutdown_within()).await;
            stopped
        } else if is_alone && !settings.has_postgres() {
            system.clone()
        } else {
            return Ok(None);
        };
        Durables::start(&system, self.store.clone()).await.map(Some).map_err(AppError::start)
    }
}
