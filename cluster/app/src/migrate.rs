//! The migrations of an application, without its start.

use futures_util::future::BoxFuture;
use tracing::instrument::WithSubscriber;
use umbel_database::__private::migrate_module;
use umbel_database::Database;

use crate::builder::AppBuilder;
use crate::error::AppError;
use crate::log;
use crate::modules::module::Factory;
use crate::modules::plan::Plan;
use crate::settings::Settings;

impl AppBuilder {
    /// Runs the migrations in the configured database, and starts nothing.
    ///
    /// It creates the tables of durable actors, agents' sessions and trails, and a cluster's members. Then it runs the migrations of the
    /// application and of each [`module`](Self::module), also of those that the setting `run` leaves to other nodes.
    /// It leaves out a module that is declared to run `elsewhere`. It logs each step to the program's subscriber, or else to stderr.
    ///
    /// Call it before `umbel durable copy`, which then fills your own tables too.
    ///
    /// ```no_run
    /// use umbel::app::AppError;
    /// use umbel::database::Migration;
    /// use umbel::{App, tokio};
    ///
    /// const TABLES: &[Migration] = &[Migration::new(1, "sales", "CREATE TABLE sale (cents BIGINT)")];
    ///
    /// #[tokio::main]
    /// async fn main() -> Result<(), AppError> {
    ///     let shop = App::builder("shop").migrations(TABLES);
    ///     match std::env::args().nth(1).as_deref() {
    ///         Some("migrate") => shop.migrate().await,
    ///         _ => shop.run().await,
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns [`AppError::Start`] if a setting is wrong, or the database or a migration fails. Earlier migrations stay.
    pub async fn migrate(self) -> Result<(), AppError> {
        self.migrating().await
    }

    /// Returns the work in a box, so that it is compiled here and not in each program that awaits it.
    fn migrating(self) -> BoxFuture<'static, Result<(), AppError>> {
        Box::pin(async move {
            let (settings, plan) = self.into_plan()?;
            let Some(config) = settings.database() else {
                return Err(AppError::start("this cluster has no database: set DATABASE_URL"));
            };
            let job = async {
                let database =
                    Database::open_with(config.options()).await.map_err(AppError::start)?;
                let migrated = run(&database, plan).await;
                let closed = database.close().await.map_err(AppError::start);
                migrated.and(closed)
            };
            job.with_subscriber(log::for_job(&settings)).await
        })
    }

    /// Returns the settings, and all modules that are not declared to run elsewhere.
    fn into_plan(mut self) -> Result<(Settings, Plan), AppError> {
        let settings = self.take_settings()?;
        let (own, mut modules) = (self.own, self.runtime.modules);
        let mut config = settings.config.clone();
        config.run = None;
        if !own.is_empty() {
            modules.insert(0, Factory::new(move || own.clone()));
        }
        Ok((settings, Plan::new(&modules, config, false).map_err(AppError::start)?))
    }
}

async fn run(database: &Database, plan: Plan) -> Result<(), AppError> {
    // A migration may add an index to a table of the store.
    #[cfg(feature = "durable")]
    umbel_durable::sql::SqlStore::new(database.clone()).await.map_err(AppError::start)?;
    #[cfg(feature = "cluster-agents")]
    umbel_agents::memory::DatabaseSessions::open(database).await.map_err(AppError::start)?;
    #[cfg(feature = "cluster-agents")]
    umbel_agents::memory::__private::migrate_trails(database).await.map_err(AppError::start)?;
    #[cfg(feature = "ownership")]
    if database.kind() == umbel_database::DatabaseKind::Postgres {
        crate::members::Members::migrate(database).await?;
    }
    for (name, module) in &plan.modules {
        let migrations = module.migrations();
        if !migrations.is_empty() {
            let migrated = migrate_module(database, name, migrations, &plan.with_migrations).await;
            migrated.map_err(AppError::start)?;
        }
    }
    Ok(())
}
