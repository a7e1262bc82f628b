//! The start of an application.

use std::io::{Write, stderr};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use umbel_actors::__private::Erased;
use umbel_actors::__private::task;

use crate::app::{App, Inner};
use crate::builder::{AppBuilder, ForRuntime};
use crate::closing::Closing;
use crate::end;
use crate::error::AppError;
use crate::log;
use crate::modules::module::Factory;
use crate::modules::plan::Plan;
use crate::modules::runtime::{HttpParts, Parts};
use crate::modules::{Runtime, RuntimeOptions};
use crate::own_module::OwnModule;
use crate::process::{Process, Running};
use crate::progress::Progress;
use crate::settings::{Deployment, Place, Settings};

impl AppBuilder {
    /// Starts the application, and returns when it is ready. From now on, a signal ends it: see [`App::run`].
    ///
    /// If the caller stops waiting, the parts that have started are stopped in the background.
    ///
    /// # Errors
    /// Returns [`AppError::Start`], or [`AppError::Interrupted`] after a signal. Nothing is left running.
    pub async fn start(self) -> Result<App, AppError> {
        self.starting().await
    }

    /// Starts the application, and waits until it has ended. Return the result from `main`.
    ///
    /// # Errors
    /// Returns the errors of [`start`](Self::start) and of [`App::run`]. A signal during the start is no error.
    pub async fn run(self) -> Result<(), AppError> {
        match self.start().await {
            Err(AppError::Interrupted) => Ok(()),
            started => started?.run().await,
        }
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(self) -> BoxFuture<'static, Result<App, AppError>> {
        Box::pin(async move {
            let (mut caller, started) = oneshot::channel();
            let closing = Arc::new(Closing::default());
            task::spawn(Box::pin(async move {
                match start(self, &closing, caller.closed()).await {
                    Ok((app, running)) => {
                        task::spawn(Box::pin(end::watch(app.clone(), running, closing)));
                        if let Err(Ok(app)) = caller.send(Ok(app)) {
                            app.shutdown(app.0.settings.shutdown_within()).await;
                        }
                    }
                    Err(why) => {
                        closing.release();
                        let _ = caller.send(Err(why));
                    }
                }
            }));
            started.await.unwrap_or_else(|_| Err(AppError::start("the start has panicked")))
        })
    }
}

/// Starts the node first, so that signals and probes work while the other parts wait.
async fn start(
    mut builder: AppBuilder,
    closing: &Arc<Closing>,
    abandoned: impl Future<Output = ()>,
) -> Result<(App, Running), AppError> {
    let settings = Arc::new(builder.take_settings()?);
    if let Place::Isolated(folder) = &settings.place {
        std::fs::create_dir_all(folder)
            .map_err(|why| AppError::Start(format!("cannot create {}: {why}", folder.display())))?;
    }
    log::install(&settings, closing)?;
    #[cfg(feature = "ownership")]
    let (process, running) = Box::pin(builder.node.start(&settings, closing)).await?;
    #[cfg(not(feature = "ownership"))]
    let (process, running) = Process::start(&settings);
    process.system.add_staged(Arc::<Closing>::downgrade(closing));
    let progress = Progress::publish(&process.system);
    let parts = Box::pin(async {
        // The plan comes first, because an earlier release cannot open the data that `assemble` has migrated.
        let ForRuntime { modules, options, http } = builder.runtime;
        let plan = plan(&settings, builder.own, modules)?;
        let app = assemble(&settings, &process, closing, &progress).await?;
        #[cfg(feature = "durable")]
        crate::catalog::Catalog::begin(&app, &plan);
        start_modules(&app, plan, parts_of(&app, options, http), &progress).await?;
        #[cfg(feature = "durable")]
        {
            crate::projections::allow_waits(&app);
            crate::durable::unregistered::started(&app);
            crate::catalog::Catalog::finish(&app).await;
            crate::stored::sweeper::resume(&app);
        }
        Ok(app)
    });
    let started = tokio::select! {
        biased;
        () = closing.begun.cancelled() => Err(AppError::Interrupted),
        () = process.system.stopped() => Err(AppError::Interrupted),
        () = abandoned => Err(AppError::Interrupted),
        started = parts => started,
    };
    match started {
        Ok(app) => {
            drop(progress);
            announce(&app);
            Ok((app, running))
        }
        Err(_) if process.system.is_ending() => {
            end::outcome(&process, &running.await).await?;
            Err(AppError::Interrupted)
        }
        Err(why) => {
            process.end(settings.shutdown_within()).await;
            Err(why)
        }
    }
}

/// Starts the parts below the modules.
#[cfg_attr(
    not(any(feature = "database", feature = "ownership")),
    expect(unused_variables, reason = "no part waits")
)]
pub(crate) async fn assemble(
    settings: &Arc<Settings>,
    process: &Process,
    closing: &Closing,
    progress: &Progress,
) -> Result<App, AppError> {
    #[cfg(all(feature = "database", feature = "ownership"))]
    crate::node::warn_of_missing_epochs(process, settings);
    #[cfg(feature = "database")]
    let data = crate::database::Data::open(settings, closing, progress).await?;
    #[cfg(all(feature = "database", feature = "ownership"))]
    if let Some(members) = &process.members {
        let entering = members.enter(&process.node, &data.database, closing);
        progress.waiting_for(|| "the table umbel_member".to_owned(), entering).await?;
    }
    #[cfg(feature = "durable")]
    let local = data.local_durables(settings, &process.system).await?;
    #[cfg(feature = "ownership")]
    let ownership = {
        #[cfg(feature = "durable")]
        let shared_log = |it: umbel_ownership::OwnershipBuilder| {
            it.shared_log(match settings.checked {
                Some(_) => umbel_bridges::durable::StoreLog::new(umbel_durable::MemoryStore::new()),
                None => umbel_bridges::durable::StoreLog::new(data.store.clone()),
            })
        };
        #[cfg(not(feature = "durable"))]
        let shared_log = std::convert::identity;
        crate::node::start_ownership(process, settings, progress, shared_log).await?
    };
    #[cfg(feature = "durable")]
    progress.begin(|| "the durable actors".to_owned());
    #[cfg(feature = "durable")]
    let durables = match local {
        Some(durables) => durables,
        #[cfg(feature = "ownership")]
        None => umbel_durable::Durables::start(&ownership, data.store.clone())
            .await
            .map_err(AppError::start)?,
        #[cfg(not(feature = "ownership"))]
        None => {
            return Err(AppError::start(
                "durable actors on PostgreSQL need the feature `ownership` of umbel, which keeps a second process from running them too",
            ));
        }
    };
    #[cfg(feature = "durable")]
    let data = match &settings.checked {
        Some((database, _)) => crate::database::Data { database: database.clone(), ..data },
        None => data,
    };
    let inner = Box::new(Inner {
        settings: settings.clone(),
        process: process.clone(),
        #[cfg(feature = "database")]
        data,
        #[cfg(feature = "ownership")]
        ownership,
        #[cfg(feature = "durable")]
        durables,
        runtime: Arc::default(),
        states: Default::default(),
        is_shutdown_called: false.into(),
        outcome: Default::default(),
    });
    let app = App(Arc::new(inner));
    let states = StatesGuard(app.0.clone());
    closing.finally(move || drop(states));
    Ok(app)
}

/// A guard that drops the states, also if no end runs. A state may hold the application, which would then never be freed.
struct StatesGuard(Arc<Erased<Inner>>);

impl Drop for StatesGuard {
    fn drop(&mut self) {
        let _states = std::mem::take(&mut *self.0.states.lock());
    }
}

/// Returns the modules in the order of their start.
pub(crate) fn plan(
    settings: &Settings,
    mut own: OwnModule,
    mut modules: Vec<Factory>,
) -> Result<Plan, AppError> {
    let mut config = settings.config.clone();
    #[cfg(feature = "database")]
    let has_database = settings.database().is_some();
    #[cfg(not(feature = "database"))]
    let has_database = false;
    if !own.is_empty() {
        if let Some(run) = &mut config.run {
            run.insert(own.name.clone());
        }
        own.needs.database = has_database;
        modules.insert(0, Factory::new(move || own.clone()));
    }
    let plan = Plan::new(&modules, config, !settings.is_alone()).map_err(AppError::start)?;
    if let Some(module) = plan.needs_database().filter(|_| !has_database) {
        return Err(AppError::Start(format!(
            "module '{module}' needs a database, and this cluster has none: set DATABASE_URL"
        )));
    }
    Ok(plan)
}

async fn start_modules(
    app: &App,
    plan: Plan,
    parts: Parts,
    progress: &Progress,
) -> Result<(), AppError> {
    let order: Vec<_> = plan.order().map(str::to_owned).collect();
    let published = app.0.runtime.clone();
    let pending = move || {
        let views = published.get().map(Runtime::modules).unwrap_or_default();
        let runs = |name: &str| {
            views
                .iter()
                .any(|it| it.name == name && it.state == crate::modules::ModuleState::Running)
        };
        order
            .iter()
            .find(|name| !runs(name))
            .map_or("the modules".to_owned(), |name| format!("module '{name}'"))
    };
    progress
        .waiting_for(pending, Runtime::start(plan, parts))
        .await
        .map(drop)
        .map_err(AppError::start)
}

/// Returns the parts that the application lends to its runtime.
pub(crate) fn parts_of(app: &App, options: Option<RuntimeOptions>, http: HttpParts) -> Parts {
    let (settings, usual) = (&app.0.settings, RuntimeOptions::default());
    let mut parts = Parts::new(app.name(), app.system());
    parts.app = Some(Arc::downgrade(&app.0));
    parts.options = options.unwrap_or(RuntimeOptions {
        startup: settings.start_within(),
        drain: usual.drain.max(settings.shutdown_within()),
        shutdown: usual.shutdown.max(settings.shutdown_within()),
        ..usual
    });
    #[cfg(feature = "database")]
    if !app.0.data.is_absent {
        parts.database = Some(app.database().clone());
    }
    #[cfg(feature = "ownership")]
    if !app.is_alone() {
        parts.connect(app.node());
    }
    parts.http = crate::http::complete(http, app);
    parts
}

/// Prints that the application is ready, whatever the level of the log.
fn announce(app: &App) {
    let settings = &app.0.settings;
    let role = match settings.deployment {
        Deployment::Development => "a development node",
        Deployment::Alone => "the only production process",
        Deployment::Cluster => "a node of a production cluster",
    };
    tracing::info!(target: "umbel", node = app.system().name(), deployment = ?settings.deployment, "started as {role}");
    if settings.place != Place::Process {
        return;
    }
    let line = format!("{} is ready", app.name());
    let line = match app.http_addresses().first() {
        Some(address) => format!("{line} at http://{address}"),
        None => line,
    };
    // One write, so that the lines of processes that start together stay apart.
    let _ = stderr().write_all(format!("{line}\n").as_bytes());
}
