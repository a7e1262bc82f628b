//! The database of an application, and the store of durable actors in it.

#[cfg(any(feature = "durable", feature = "cluster-agents"))]
mod default_file;

use std::time::Duration;

use tokio::time::{sleep, timeout};
use umbel_actors::__private::stages::Stage;
use umbel_database::sqlx::{Executor, Row};
use umbel_database::{Database, DatabaseUrl};

use crate::app::App;
use crate::builder::AppBuilder;
use crate::closing::Closing;
use crate::error::AppError;
use crate::modules::DatabaseConfig;
use crate::progress::Progress;
use crate::settings::{Deployment, Settings};

/// Interval at which a start asks a read-only server again.
const READ_ONLY_INTERVAL: Duration = Duration::from_millis(500);

impl App {
    /// Returns the database. In a cluster with voters and without a configured database, each query fails.
    #[must_use]
    pub fn database(&self) -> &Database {
        &self.0.data.database
    }

    /// Fails if the deployment has no database, and warns if a deploy may lose it. Each part that stores data calls this.
    #[cfg(any(feature = "durable", feature = "cluster-agents"))]
    pub(crate) fn require_database(&self) -> Result<(), crate::modules::Failure> {
        if self.0.data.is_absent {
            return Err(crate::modules::Failure::new(
                "it needs a database, and this cluster has none: set DATABASE_URL",
            ));
        }
        default_file::warn(self);
        Ok(())
    }
}

impl AppBuilder {
    /// Adds migrations, which run before any part starts. The database records them under the application's name.
    pub fn migrations(mut self, migrations: &[umbel_database::Migration]) -> Self {
        self.own.migrations.extend_from_slice(migrations);
        self
    }

    /// Reports to the caller that a new state violates a unique index on `umbel_state`, so that a route answers 409 and not 500.
    ///
    /// The caller gets [`NotUnique`](umbel_durable::DurableError::NotUnique).
    /// [`SqlStore::report_unique_violations`](umbel_durable::sql::SqlStore::report_unique_violations) has the details.
    ///
    /// ```
    /// use umbel::App;
    /// use umbel::database::Migration;
    ///
    /// let index = "CREATE UNIQUE INDEX user_email ON umbel_state ((state->>'email')) WHERE kind = 'User'";
    /// let app = App::builder("shop").migrations(&[Migration::new(1, "emails", index)]).report_unique_violations();
    /// ```
    #[cfg(feature = "durable")]
    pub fn report_unique_violations(mut self) -> Self {
        self.reports_unique_violations = true;
        self
    }
}

impl Settings {
    /// Returns the database. Voters on several machines cannot share the default file, so they may have none.
    pub(crate) fn database(&self) -> Option<DatabaseConfig> {
        let file =
            || DatabaseConfig::new(DatabaseUrl::file(self.path(format!("{}.db", self.name))));
        self.config.database.clone().or_else(|| self.cluster.voters.is_empty().then(file))
    }
}

/// The application's database.
pub(crate) struct Data {
    pub(crate) database: Database,
    #[cfg(feature = "durable")]
    pub(crate) store: umbel_durable::sql::SqlStore,
    /// True if the deployment has no database. This one is then in memory and closed, so that each use fails.
    pub(crate) is_absent: bool,
}

impl Data {
    pub(crate) async fn open(
        settings: &Settings,
        closing: &Closing,
        progress: &Progress,
    ) -> Result<Self, AppError> {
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
            // Without a store or a table of members, the program may only want to read.
            let must_write =
                cfg!(feature = "durable") || settings.deployment == Deployment::Cluster;
            if must_write && settings.has_postgres() {
                wait_while_read_only(&database, settings.start_within()).await?;
            }
            #[cfg(feature = "durable")]
            let store = {
                let store = umbel_durable::sql::SqlStore::new(database.clone())
                    .await
                    .map_err(AppError::start)?;
                let locked = store.clone();
                closing.finally(move || locked.unlock());
                if settings.reports_unique_violations {
                    store.report_unique_violations()
                } else {
                    store
                }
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
        let what = format!("the database {}", config.url);
        progress.waiting_for(move || what.clone(), opening).await
    }
}

/// Waits for the end of a failover, during which the URL can lead to a standby.
async fn wait_while_read_only(database: &Database, within: Duration) -> Result<(), AppError> {
    // The next steps of the start report a server that does not answer.
    if is_read_only(database).await != Some(true) {
        return Ok(());
    }
    let url = database.url();
    tracing::warn!(target: "umbel", "the database {url} is read-only; the start waits up to {within:?} for a failover");
    let writable = async {
        while is_read_only(database).await != Some(false) {
            sleep(READ_ONLY_INTERVAL).await;
        }
    };
    timeout(within, writable).await.map_err(|_| {
        AppError::Start(format!(
            "the database {url} is still read-only after {within:?}: use the URL of the primary, not of a standby, and check `default_transaction_read_only`"
        ))
    })
}

/// Returns whether PostgreSQL refuses writes, or `None` if it does not answer.
async fn is_read_only(database: &Database) -> Option<bool> {
    let mut connection = database.acquire().await.ok()?;
    // In the pool, a connection to a standby would outlast the failover, and fail a migration.
    connection.close_on_drop();
    // Plain text is not prepared. Behind PgBouncer, a prepared statement can stay on the server and collide with the next one.
    let rows = connection.fetch_all("SHOW transaction_read_only");
    let rows = timeout(database.options().operation_within, rows).await.ok()?.ok()?;
    let setting: String = rows.first()?.try_get(0).ok()?;
    Some(setting == "on")
}
