//! The handle of a running application.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::Erased;
use umbel_actors::{ShutdownReport, System};
use umbel_services::ServiceManager;

use crate::error::AppError;
use crate::modules::{Events, Failure, ModuleContext, Runtime};
use crate::process::Process;
use crate::settings::{Deployment, Settings};

/// A running application. Cheap to clone, and the state of its routes.
///
/// Dropping it leaves the application running. It ends at SIGTERM or Ctrl-C, by `umbel leave`, by
/// [`shutdown`](Self::shutdown), or when its modules have failed too often.
///
/// ```no_run
/// use std::time::Duration;
/// use umbel::{App, tokio};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App::builder("shop").start().await?;
/// assert!(app.shutdown(Duration::from_secs(30)).await.is_clean());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct App(pub(crate) Arc<Erased<Inner>>);

pub(crate) struct Inner {
    pub(crate) settings: Arc<Settings>,
    pub(crate) process: Process,
    #[cfg(feature = "database")]
    pub(crate) data: crate::database::Data,
    #[cfg(feature = "ownership")]
    pub(crate) ownership: umbel_ownership::Ownership,
    #[cfg(feature = "durable")]
    pub(crate) durables: umbel_durable::Durables,
    pub(crate) runtime: Arc<OnceLock<Runtime>>,
    pub(crate) states: Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>,
    pub(crate) is_shutdown_called: AtomicBool,
    /// The outcome of the end. Each waiting call of `run` has a receiver.
    pub(crate) outcome: watch::Sender<Option<Result<(), AppError>>>,
}

impl App {
    /// Returns the application of a module.
    ///
    /// # Errors
    /// Returns an error if the application has ended and was dropped.
    pub fn of(module: &ModuleContext) -> Result<Self, Failure> {
        module.resources().app().ok_or_else(|| {
            Failure::new(format!("module '{}' has no running application", module.name()))
        })
    }

    /// Returns the application's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.settings.name
    }

    /// Returns the system of all its actors.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.0.process.system
    }

    /// Returns the runtime, which loads, reloads and unloads the modules.
    #[must_use]
    pub fn runtime(&self) -> &Runtime {
        self.0.runtime.get().expect("the runtime exists before the program gets the application")
    }

    /// Returns the manager that calls services, on this and on other nodes.
    #[must_use]
    pub fn services(&self) -> &ServiceManager {
        self.runtime().services()
    }

    /// Returns access to events, to publish them and to subscribe to them.
    #[must_use]
    pub fn events(&self) -> Events {
        self.runtime().events()
    }

    /// Returns the folder for the files of this node. It is the same after a restart, and may not exist yet.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.0.process.folder
    }

    /// Ends the application in order. The report lists the work that had not finished after `within`.
    ///
    /// The end waits for the turns of durable actors, so a turn must spawn this call instead of awaiting it.
    pub async fn shutdown(&self, within: Duration) -> ShutdownReport {
        self.ending(within).await
    }

    /// Returns the end in a box, so that it is compiled here and not in each program that awaits it.
    fn ending(&self, within: Duration) -> BoxFuture<'_, ShutdownReport> {
        self.0.is_shutdown_called.store(true, Ordering::Release);
        Box::pin(self.0.process.end(within))
    }

    /// Waits until the application has ended. Return the result from `main`.
    ///
    /// If no task waits here when a signal, an operator or a failure has ended the application, the process exits by
    /// itself. An [isolated](crate::AppBuilder::isolated) application never does that.
    ///
    /// # Errors
    /// Returns [`AppError::Unclean`] or [`AppError::Failed`].
    pub async fn run(&self) -> Result<(), AppError> {
        let mut outcome = self.0.outcome.subscribe();
        let ended = outcome.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        ended.expect("the application holds the sender")
    }
}

#[allow(dead_code, reason = "the features decide which parts call these")]
impl App {
    /// Returns the application's one value of this type. It is dropped at the end.
    pub(crate) fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut states = self.0.states.lock();
        let state = states.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        state.clone().downcast().expect("a state has the type of its key")
    }

    /// Returns whether no other node can join.
    pub(crate) fn is_alone(&self) -> bool {
        self.0.settings.is_alone()
    }

    /// Returns whether the nodes may be on several machines.
    pub(crate) fn is_clustered(&self) -> bool {
        self.0.settings.deployment == Deployment::Cluster
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App")
            .field("name", &self.name())
            .field("deployment", &self.0.settings.deployment)
            .finish_non_exhaustive()
    }
}
