//! Hosting services.

mod actor;
mod batch;
mod deduplicator;
mod incarnation;
mod job;
mod options;
mod queue;
mod runner;
mod shared;
mod stall_detector;
mod wait_estimate;
mod worker;

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use umbel_actors::supervision::StartError;
use umbel_actors::{
    Address, ChildOptions, ChildSpec, Shutdown, Strategy, Supervisor, SupervisorRef, System,
};

use self::actor::ServiceActor;
pub(crate) use self::batch::Batch;
pub use self::options::HostOptions;
use self::runner::{HealthCheck, Recipe};
use self::shared::Shared;
use crate::callers::Execution;
use crate::chain::Chain;
use crate::config::ServicesConfig;
use crate::failure::Failure;
use crate::figures::Figures;
use crate::message::ServiceMessage;
use crate::service::{Methods, Service};

/// The number of requests that the actor handles in a row. It only puts them into the queue.
const THROUGHPUT: NonZeroUsize = NonZeroUsize::new(64).expect("not zero");

/// Runs a service under supervision, behind a bounded queue and a number of workers.
///
/// The service's value is newly created at each start. If the service fails, its waiting requests
/// are not executed and end with [`Stopped`](crate::CallError::Stopped). Requests that workers were
/// executing end with [`Lost`](crate::CallError::Lost).
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # use umbel::services::{CallContext, Failure, Handle, Method, Methods, Service};
/// # #[derive(Clone, Serialize, Deserialize)]
/// # struct Price { item: String }
/// # impl Method for Price { const NAME: &'static str = "price"; type Answer = u64; }
/// # struct Catalog;
/// # impl Service for Catalog {
/// #     fn methods(methods: Methods<Self>) -> Methods<Self> { methods.on::<Price>() }
/// # }
/// # impl Handle<Price> for Catalog {
/// #     async fn handle(&self, _: Price, _: &CallContext) -> Result<u64, Failure> { Ok(1) }
/// # }
/// # use umbel::tokio;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use umbel::services::{HostOptions, ServiceHost};
/// use umbel::System;
///
/// let system = System::new("shop");
/// let catalog = ServiceHost::new("catalog", || Catalog)
///     .options(HostOptions { workers: 4, ..HostOptions::default() })
///     .start(&system)
///     .await?;
/// println!("{}", catalog.figures());
/// # Ok(())
/// # }
/// ```
pub struct ServiceHost<S> {
    name: Arc<str>,
    instance: String,
    make: Arc<dyn Fn() -> S + Send + Sync>,
    options: HostOptions,
    /// The part of the middleware in `options` that stays when they are replaced.
    added: Chain,
    health: Option<HealthCheck<S>>,
}

impl<S> Clone for ServiceHost<S> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            instance: self.instance.clone(),
            make: self.make.clone(),
            options: self.options.clone(),
            added: self.added.clone(),
            health: self.health.clone(),
        }
    }
}

/// A service as a child of a supervisor, and a view of its state.
pub struct ServiceChild {
    /// The child specification, for [`Supervisor::child`].
    pub spec: ChildSpec<Address<ServiceMessage>>,
    /// Shows the service's state.
    pub view: ServiceView,
}

/// Shows the state of a service.
#[derive(Clone)]
pub struct ServiceView {
    address: Address<ServiceMessage>,
    shared: Arc<Shared>,
}

/// A service that runs under its own supervisor. Dropping this value does not stop the service.
#[derive(Clone)]
pub struct ServiceRef {
    view: ServiceView,
    supervisor: SupervisorRef,
}

impl<S: Service> ServiceHost<S> {
    /// Creates a host for a service with the name by which it is called. `make` is called at each
    /// start and restart.
    pub fn new(name: impl Into<Arc<str>>, make: impl Fn() -> S + Send + Sync + 'static) -> Self {
        let (instance, options) = ("1".to_owned(), HostOptions::default());
        Self {
            name: name.into(),
            instance,
            make: Arc::new(make),
            options,
            added: Chain::new(),
            health: None,
        }
    }

    /// Sets the options.
    #[must_use]
    pub fn options(mut self, options: HostOptions) -> Self {
        let middleware = self.added.clone().then(&options.middleware);
        self.options = HostOptions { middleware, ..options };
        self
    }

    /// Adds middleware that each request passes through before it is executed, inside the existing
    /// middleware.
    ///
    /// Later options and a configuration keep it, and put their middleware inside it. So their cache or fallback
    /// cannot answer a request that it refuses. A repeated [id](crate::CallOptions::id) gets the remembered outcome
    /// without any middleware.
    #[must_use]
    pub fn middleware(mut self, chain: &Chain) -> Self {
        self.options.middleware = self.options.middleware.then(chain);
        self.added = self.added.then(chain);
        self
    }

    /// Adds a health check to [`Service::health`], for example for a service that `#[umbel::actor(service)]` implements.
    ///
    /// An instance that fails it gets no requests while another one is healthy, and is restarted after
    /// [`HostOptions::health_failures`] failures in a row. No restart limit counts that. A second call replaces the check.
    ///
    /// ```
    /// use umbel::services::ServiceHost;
    ///
    /// struct Rates;
    ///
    /// #[umbel::actor(service)]
    /// impl Rates {
    ///     pub fn euros(&self, dollars: f64) -> f64 {
    ///         dollars * 0.9
    ///     }
    ///
    ///     async fn ping(&self) -> std::io::Result<()> {
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # fn main() {
    /// let host = ServiceHost::new("rates", || Rates).health(|rates| async move { Ok(rates.ping().await?) });
    /// # }
    /// ```
    #[must_use]
    pub fn health<F>(mut self, check: impl Fn(Arc<S>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.health = Some(Arc::new(move |service| Box::pin(check(service))));
        self
    }

    /// Sets the name that distinguishes this instance from others of the same service in the same
    /// system. Default: `1`.
    #[must_use]
    pub fn instance(mut self, instance: impl Into<String>) -> Self {
        self.instance = instance.into();
        self
    }

    /// Returns the service's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn configured(mut self, config: &ServicesConfig) -> Self {
        config.apply_to_host(&self.name, &self.added, &mut self.options);
        self
    }

    /// Creates a child specification named `service/{name}/{instance}`, for a supervisor of your
    /// own. That supervisor restarts the service's actor if it is killed.
    pub fn child(self, system: &System) -> ServiceChild {
        let options = self.options.sane();
        let shutdown = Shutdown::Timeout(options.drain);
        let shared = Arc::new(Shared::new(self.name.clone(), options, &**system.clock()));
        let methods = Arc::new(Methods::<S>::of_service());
        let recipe = Arc::new(Recipe { make: self.make, methods, health: self.health });
        let (actor_shared, child) = (shared.clone(), ChildOptions::default());
        let child = ChildOptions { throughput: Some(THROUGHPUT), ..child };
        let spec = system.child_with(
            format!("service/{}/{}", self.name, self.instance),
            child,
            move || (ServiceActor { recipe: recipe.clone(), shared: actor_shared.clone() }, ()),
        );
        // The shutdown of a system extends only a time that is not set.
        let spec = if shutdown == Shutdown::DEFAULT { spec } else { spec.shutdown(shutdown) };
        let view = ServiceView { address: spec.handle().clone(), shared };
        ServiceChild { spec, view }
    }

    /// Starts the service under its own supervisor, which has the service's name. The supervisor
    /// restarts the service's actor if it is killed, at most [`HostOptions::max_restarts`] times.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the service fails to start, if an instance of this name already
    /// exists, or if two methods have the same name.
    pub async fn start(self, system: &System) -> Result<ServiceRef, StartError> {
        let (name, options) = (self.name.clone(), &self.options);
        let (restarts, period) = (options.max_restarts, options.restart_period);
        let ServiceChild { spec, view } = self.child(system);
        let supervisor =
            Supervisor::new(name, Strategy::OneForOne).intensity(restarts, period).child(spec);
        let supervisor = system.supervise(supervisor).await?;
        Ok(ServiceRef { view, supervisor })
    }
}

impl ServiceView {
    /// Returns the service's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the service's address, which stays valid over restarts.
    #[must_use]
    pub fn address(&self) -> &Address<ServiceMessage> {
        &self.address
    }

    /// Returns the service's statistics.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.shared.figures()
    }

    /// Returns whether the service is healthy: it is running, and its last health check succeeded.
    #[must_use]
    pub fn is_well(&self) -> bool {
        self.shared.is_healthy()
    }

    /// Returns whether the host has middleware or a layer of the program's own, which may deny access. The
    /// [cache](crate::Cache) of a caller does not answer for such a service.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        self.shared.options.middleware.has_guard()
    }

    /// Returns a receiver that is notified of each later change of [`ServiceView::is_well`].
    pub(crate) fn health_changes(&self) -> watch::Receiver<()> {
        self.shared.health_changes()
    }

    /// Sets the condition for accepting a call of another node, unless there is one already.
    pub(crate) fn admit_other_nodes_if(
        &self,
        condition: impl Fn() -> bool + Send + Sync + 'static,
    ) {
        self.shared.admits_other_nodes.get_or_init(|| Box::new(condition));
    }

    /// Returns whether the caller is a method of this service. It must not wait until the service has
    /// stopped.
    #[doc(hidden)]
    #[must_use]
    pub fn is_caller(&self) -> bool {
        Execution::is_of(&self.shared.name)
    }

    /// Waits until no request is waiting or running. Returns `false` if that takes longer than
    /// `within`.
    pub async fn until_idle(&self, within: Duration) -> bool {
        timeout(within, self.shared.until_idle()).await.is_ok()
    }
}

impl ServiceRef {
    /// Returns a view of the service's state.
    #[must_use]
    pub fn view(&self) -> &ServiceView {
        &self.view
    }

    /// Returns the service's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.view.name()
    }

    /// Returns the service's address, which stays valid over restarts.
    #[must_use]
    pub fn address(&self) -> &Address<ServiceMessage> {
        self.view.address()
    }

    /// Returns the service's statistics.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.view.figures()
    }

    /// Returns the service's supervisor, for its tree and events.
    #[must_use]
    pub fn supervisor(&self) -> &SupervisorRef {
        &self.supervisor
    }

    /// Stops the service. It accepts no new requests, and executes the accepted ones for at most
    /// [`HostOptions::drain`].
    ///
    /// If the service is registered in a directory, deregister it first, as
    /// [`Hosted::stop`](crate::Hosted::stop) does. See there also for a service that stops itself.
    pub async fn stop(&self) {
        self.supervisor.stop().await;
    }
}

impl<S> fmt::Debug for ServiceHost<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceHost")
            .field("name", &self.name)
            .field("instance", &self.instance)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for ServiceChild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServiceChild").field(&self.view).finish()
    }
}

impl fmt::Debug for ServiceView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServiceView").field(&self.shared.name).finish()
    }
}

impl fmt::Debug for ServiceRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServiceRef").field(&self.view.shared.name).finish()
    }
}
