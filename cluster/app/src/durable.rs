//! The durable actors of an application, and the kinds that a module owns.

pub(crate) mod unregistered;

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::System;
use umbel_actors::methods::Interface;
use umbel_durable::__private::OwnedKind;
use umbel_durable::{Actors, Durable, Durables, Implements, Options};

use crate::app::App;
use crate::catalog::{self, Comparison, Entry};
use crate::database::Data;
use crate::error::AppError;
use crate::modules::part::Part;
use crate::modules::{Failure, ModuleContext, Registration};
use crate::settings::{Deployment, Settings};

impl App {
    /// Returns the handle of the durable actor with this key, wherever it runs. The handle outlasts reloads.
    ///
    /// A call waits until some node runs the kind. A node without peers logs a warning if it does not run the kind itself.
    #[must_use]
    pub fn get<A: Implements>(&self, key: impl AsRef<str>) -> <A::Interface as Interface>::Handle {
        unregistered::note(self, A::KIND);
        self.actors::<A>().get(key)
    }

    /// Returns all durable actors of a kind, for example to read their events or their dead letters.
    #[must_use]
    pub fn actors<A: Durable>(&self) -> Actors<A> {
        self.durables().actors()
    }

    /// Returns the store of the durable actors, which is in the [database](Self::database).
    #[must_use]
    pub fn store(&self) -> &umbel_durable::sql::SqlStore {
        &self.0.data.store
    }

    /// Returns the durable actors of all kinds.
    #[must_use]
    pub fn durables(&self) -> &Durables {
        &self.0.durables
    }
}

impl Data {
    /// Starts the durable actors if they need no ownership. The lock of SQLite's file then refuses a second process.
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

/// A kind in one instance of a module.
struct DurablePart {
    app: App,
    context: ModuleContext,
    comparison: Comparison,
    name: &'static str,
    options: Options,
    resources: Arc<Resources>,
    make: fn(&Durables, &'static str, Options) -> OwnedKind,
    /// Set by the first start, because resources can be registered after the kind.
    kind: OnceLock<OwnedKind>,
}

/// The resources for all kinds of one instance of a module.
#[derive(Default)]
struct Resources(Mutex<Options>);

/// Makes a module the owner of a kind.
pub(crate) fn register<A: Durable>(
    module: &mut Registration,
    options: Options,
) -> Result<(), Failure> {
    register_as::<A>(module, A::KIND, Entry::kind::<A>(), options)
}

/// Does the same under another name than that of the type.
pub(crate) fn register_as<A: Durable>(
    module: &mut Registration,
    name: &'static str,
    entry: Entry,
    options: Options,
) -> Result<(), Failure> {
    let context = module.context().clone();
    let app = App::of(&context)?;
    app.require_database()?;
    catalog::declare(&app, &context, entry);
    module.part(Arc::new(DurablePart {
        comparison: Comparison::of(&app, &context),
        app,
        resources: context.local(),
        context,
        name,
        options,
        make: Durables::owned::<A>,
        kind: OnceLock::new(),
    }));
    Ok(())
}

/// Adds a resource to each kind of a module whose options have none of that type.
pub(crate) fn resource<T: Send + Sync + 'static>(
    module: &mut Registration,
    value: T,
) -> Result<(), Failure> {
    App::of(module.context())?;
    let resources = module.context().local::<Resources>();
    let mut options = resources.0.lock();
    *options = std::mem::take(&mut *options).resource(value);
    Ok(())
}

impl DurablePart {
    fn kind(&self) -> &OwnedKind {
        self.kind.get_or_init(|| {
            let standard = Options::new()
                .resource(self.app.clone())
                .resource(self.context.clone())
                .resource(self.context.services().clone());
            let options = self.options.clone().or_resources_of(&self.resources.0.lock());
            (self.make)(self.app.durables(), self.name, options.or_resources_of(&standard))
        })
    }
}

impl Part for DurablePart {
    fn name(&self) -> String {
        format!("durable/{}", self.name)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            self.comparison.before_start().await?;
            self.kind().start().await.map_err(|why| Failure::new(why.to_string()))
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.comparison.before_work())
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.kind().serve())
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.kind().retired())
    }

    fn pause(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(kind) = self.kind.get() {
                kind.pause().await;
            }
        })
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            match self.kind.get() {
                Some(kind) => kind.stop(until).await,
                None => Vec::new(),
            }
        })
    }

    fn failed(&self) -> BoxFuture<'_, Failure> {
        Box::pin(async {
            self.kind().failed().await;
            Failure::new(format!(
                "the worker of the durable actors `{}` has failed too often",
                self.name
            ))
        })
    }
}
