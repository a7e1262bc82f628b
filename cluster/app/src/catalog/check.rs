//! The comparison with the catalog before a deploy.
//!
//! `on_register` needs an application. So the check assembles one in memory, around the database of the deployment.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use umbel_database::sqlx::AnyConnection;
use umbel_database::{Database, DatabaseKind, DatabaseUrl};

use super::review::{Program, Review, Stage};
use super::rows::{self, Rows};
use super::{Catalog, refusal};
use crate::builder::{AppBuilder, ForRuntime};
use crate::closing::Closing;
use crate::error::AppError;
use crate::modules::{DatabaseConfig, Failure, Runtime};
use crate::progress::Progress;
use crate::settings::{Deployment, Place, Settings};
use crate::start::{assemble, parts_of, plan};

/// The result of [`AppBuilder::check_changes`] for a program that fits its stored data.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CheckedChanges {
    /// The findings that do not refuse a start, as texts for an operator.
    pub warnings: Vec<String>,
}

impl AppBuilder {
    /// Compares the program with the catalog in its database, as a start would, and returns the warnings. Call it
    /// from a new version before you deploy that, with the settings of the deployment.
    ///
    /// It writes nothing, opens no port and joins no cluster. Of the modules, only `on_register` runs.
    ///
    /// # Errors
    /// Returns [`AppError::Incompatible`] if the program does not fit its stored data. Returns [`AppError::Start`] if
    /// there was no comparison, because a setting is wrong, a module cannot register, or the database cannot be read.
    pub async fn check_changes(self) -> Result<CheckedChanges, AppError> {
        self.checking().await
    }

    /// Returns the check in a box, so that it is compiled here and not in each program that awaits it.
    fn checking(mut self) -> BoxFuture<'static, Result<CheckedChanges, AppError>> {
        Box::pin(async move {
            let settings = self.take_settings()?;
            let database = open(&settings).await?;
            let review = match self.register_all(&settings, &database).await {
                Ok(program) => review_within(&program, &database, &settings).await,
                Err(why) => Err(why),
            };
            // Nothing was written, so a connection that stays open loses nothing.
            let _ = database.close().await;
            let Review { refusals, warnings, .. } = review?;
            if refusals.is_empty() {
                return Ok(CheckedChanges { warnings });
            }
            Err(AppError::Incompatible(refusal(&refusals, &settings)))
        })
    }

    async fn register_all(
        self,
        deployed: &Settings,
        database: &Database,
    ) -> Result<Program, AppError> {
        let settings = Arc::new(in_memory(deployed, database));
        let ForRuntime { modules, options, http } = self.runtime;
        let plan = plan(&settings, self.own, modules)?;
        let closing = Arc::new(Closing::default());
        #[cfg(feature = "ownership")]
        let (process, _) = crate::node::NodePlan::default().start(&settings, &closing).await?;
        #[cfg(not(feature = "ownership"))]
        let (process, _) = crate::process::Process::start(&settings);
        process.system.add_staged(Arc::<Closing>::downgrade(&closing));
        let progress = Progress::publish(&process.system);
        let registered = async {
            let app = assemble(&settings, &process, &closing, &progress).await?;
            Catalog::begin(&app, &plan);
            let parts = parts_of(&app, options, http);
            Runtime::register_only(plan, parts).await.map_err(AppError::start)?;
            let catalog = app.state::<Catalog>();
            Ok(catalog.program(&app, catalog.order()))
        };
        let registered = registered.await;
        process.end(settings.shutdown_within()).await;
        registered
    }
}

async fn open(settings: &Settings) -> Result<Database, AppError> {
    let absent = || AppError::start("this cluster has no database: set DATABASE_URL");
    let config = settings.database().ok_or_else(absent)?;
    // Opening it would create the file.
    if let Some(file) = config.url.path().filter(|it| !it.exists()) {
        return Err(AppError::Start(format!("{} does not exist", file.display())));
    }
    Database::open_with(config.options()).await.map_err(AppError::start)
}

/// Returns the settings of a single process that has the modules of a deployment, and no files or addresses.
fn in_memory(deployed: &Settings, database: &Database) -> Settings {
    let mut config = deployed.config.clone();
    config.database = Some(DatabaseConfig::new(DatabaseUrl::memory()));
    config.observe = None;
    Settings {
        name: deployed.name.clone(),
        place: Place::Isolated(".".into()),
        deployment: Deployment::Alone,
        config,
        app: Default::default(),
        cluster: Default::default(),
        accepted: deployed.accepted.clone(),
        reports_unique_violations: deployed.reports_unique_violations,
        checked: Some((database.clone(), deployed.deployment)),
    }
}

async fn review_within(
    program: &Program,
    database: &Database,
    settings: &Settings,
) -> Result<Review, AppError> {
    let work = async {
        // A transaction would take the write lock of SQLite.
        match database.kind() {
            DatabaseKind::Sqlite => {
                review(program, database, &mut *database.acquire().await?).await
            }
            _ => review(program, database, &mut *rows::begin(database).await?).await,
        }
    };
    let review =
        timeout(settings.start_within(), work).await.unwrap_or_else(|late| Err(late.into()));
    review.map_err(|why| {
        AppError::Start(format!("cannot read the catalog in {}: {why}", database.url()))
    })
}

async fn review(
    program: &Program,
    database: &Database,
    connection: &mut AnyConnection,
) -> Result<Review, Failure> {
    let mut rows = Rows::read(database, connection, program).await?;
    let mut review = rows.review(&program.entries, Stage::Both).await?;
    if rows.entries.is_empty() {
        review.warnings.push(format!(
            "{} has no catalog of the application `{}`, so nothing was compared",
            database.url(),
            program.name
        ));
    }
    Ok(review)
}
