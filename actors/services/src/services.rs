//! Calling services by name, and starting services that others can find.

mod blocking;
mod builder;
mod caller;
mod handles;
mod hosted;
mod options;
mod standing;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use serde_json::Value;
use thiserror::Error;
use tokio::time::{Instant, timeout};
use tracing::{Instrument, Span};
use umbel_actors::__private::FAR_OFF;
use umbel_actors::supervision::StartError;
use umbel_actors::{AskError, System};
use umbel_derive::DebugAsDisplay;

pub use self::blocking::{BlockingHandle, BlockingServices};
pub use self::builder::ServiceManagerBuilder;
pub(crate) use self::caller::CallPlan;
use self::caller::{Caller, within_deadline};
use self::handles::Handles;
pub use self::hosted::Hosted;
pub use self::options::{CallOptions, ServiceOptions};
use crate::call::{Call, CallContext, RequestId};
use crate::callers::OutgoingCall;
use crate::chain::Link;
use crate::config::ServicesConfig;
use crate::directory::{DirectoryError, Instance};
use crate::error::CallError;
use crate::figures::Figures;
use crate::host::{HostOptions, ServiceChild, ServiceHost, ServiceView};
use crate::message::ServiceMessage;
use crate::method::Method;
use crate::payload::Payload;
use crate::policy::Placement;
use crate::service::{Outcome, Service};
use crate::spans;

/// Default maximum number of services whose instances a manager caches.
pub const HANDLES_MAX: usize = 1024;

/// Default time after which a manager drops the cached instances of a service that is not called.
pub const HANDLES_IDLE: Duration = Duration::from_secs(300);

/// Calls services by name, on any node, and starts services that others can find.
///
/// Cheap to clone. A manager caches the instances of at most [`HANDLES_MAX`] services, each until
/// the service has not been called for [`HANDLES_IDLE`]. An instance is removed at once if it or
/// its node stops.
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
/// #     async fn handle(&self, _: Price, _: &CallContext) -> Result<u64, Failure> { Ok(250) }
/// # }
/// # use umbel::tokio;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use umbel::services::serde_json::json;
/// use umbel::services::{ServiceHost, ServiceManager};
/// use umbel::System;
///
/// let services = ServiceManager::new(&System::new("shop"));
/// services.start(ServiceHost::new("catalog", || Catalog)).await?;
///
/// let catalog = services.service("catalog");
/// assert_eq!(catalog.call(Price { item: "tea".into() }).await?, 250);
/// assert_eq!(catalog.call_json("price", json!({ "item": "tea" })).await?, json!(250));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct ServiceManager {
    inner: Arc<Inner>,
}

struct Inner {
    system: System,
    handles: Arc<Handles>,
    default: ServiceOptions,
    options: BTreeMap<String, ServiceOptions>,
    hosts: BTreeMap<String, HostOptions>,
    config: ServicesConfig,
    /// Handles of the services called so far. Each keeps the state of its middleware.
    called: Mutex<BTreeMap<Arc<str>, ServiceHandle>>,
    max: usize,
    runtime: tokio::runtime::Handle,
}

/// A handle for calling one service. Cheap to clone.
#[derive(Clone)]
pub struct ServiceHandle {
    service: Arc<str>,
    system: System,
    chain: Arc<dyn Link>,
    options: Arc<ServiceOptions>,
    handles: Arc<Handles>,
}

/// The reason why a service was not started.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StartServiceError {
    /// The service failed to start. Nothing of it is still running.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The service could not be registered, and has been stopped again.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
}

impl ServiceManager {
    /// Creates a manager with default options, and a [`LocalDirectory`](crate::LocalDirectory) of
    /// its own.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    #[must_use]
    pub fn new(system: &System) -> Self {
        Self::builder(system).build()
    }

    /// Returns a builder for a manager with other options.
    pub fn builder(system: &System) -> ServiceManagerBuilder {
        ServiceManagerBuilder::new(system)
    }

    /// Returns the system that the manager calls from.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.inner.system
    }

    /// Returns a handle for the service of this name, which need not exist yet.
    #[must_use]
    pub fn service(&self, name: &str) -> ServiceHandle {
        let inner = &self.inner;
        let mut called = inner.called.lock();
        if let Some(known) = called.get(name) {
            return known.clone();
        }
        let service: Arc<str> = name.into();
        let options = inner.options_of(name);
        let caller = Caller {
            system: inner.system.clone(),
            service: service.clone(),
            options: options.clone(),
            handles: inner.handles.clone(),
        };
        let handle = ServiceHandle {
            service: service.clone(),
            system: inner.system.clone(),
            chain: options.middleware.around(Arc::new(caller)),
            options: Arc::new(options),
            handles: inner.handles.clone(),
        };
        // A configured name always keeps its handle, and so the state of its middleware. The number
        // of other names is unlimited, and they may come from untrusted input.
        let is_configured = inner.options.contains_key(name) || inner.config.has(name);
        if called.len() < inner.max || is_configured {
            called.insert(service, handle.clone());
        }
        handle
    }

    /// Calls a method of a service. See [`ServiceHandle::call`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    pub async fn call<M: Method>(&self, service: &str, request: M) -> Result<M::Answer, CallError> {
        self.service(service).call(request).await
    }

    /// Calls a method of a service with JSON. See [`ServiceHandle::call_json`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    pub async fn call_json(
        &self,
        service: &str,
        method: &str,
        request: Value,
    ) -> Result<Value, CallError> {
        self.service(service).call_json(method, request).await
    }

    /// Returns a manager for calls from blocking code.
    #[must_use]
    pub fn blocking(&self) -> BlockingServices {
        BlockingServices::new(self.clone(), self.inner.runtime.clone())
    }

    /// Starts a service here and registers it. Returns `None` if the configuration places the
    /// service on other nodes only. The configuration's settings take precedence over those of
    /// `host`.
    ///
    /// # Errors
    /// Returns a [`StartServiceError`]; the service is then not running.
    pub async fn start<S: Service>(
        &self,
        host: ServiceHost<S>,
    ) -> Result<Option<Hosted>, StartServiceError> {
        let Some(host) = self.configured(host) else { return Ok(None) };
        let inner = &self.inner;
        let service = host.start(&inner.system).await?;
        let hosted = Hosted::new(service, inner.handles.directory().clone());
        hosted.register().await?;
        Ok(Some(hosted))
    }

    /// Creates a child specification of a service for a supervisor of your own. See
    /// [`ServiceHost::child`]. Returns `None` if the configuration places the service on other
    /// nodes only.
    ///
    /// After the start, register the service with [`ServiceManager::register`].
    #[must_use]
    pub fn child<S: Service>(&self, host: ServiceHost<S>) -> Option<ServiceChild> {
        Some(self.configured(host)?.child(&self.inner.system))
    }

    /// Registers an instance that runs here. See
    /// [`Directory::register`](crate::Directory::register).
    ///
    /// # Errors
    /// Returns a [`DirectoryError`] if the instance has stopped, or if the directory refuses it.
    pub async fn register(&self, view: &ServiceView) -> Result<(), DirectoryError> {
        self.inner.handles.directory().register(view.clone()).await
    }

    /// Deregisters an instance that runs here, so that it gets no more requests.
    pub async fn deregister(&self, view: &ServiceView) {
        self.inner.handles.directory().deregister(view.clone()).await;
    }

    /// Asks other nodes to prefer other instances to this one. Returns whether there are any.
    #[doc(hidden)]
    pub async fn mark_as_leaving(&self, view: &ServiceView) -> bool {
        self.inner.handles.directory().mark_as_leaving(view.clone()).await
    }

    /// Makes an instance refuse the calls of other nodes for good, except while this manager waits
    /// for another node, which may have to call back.
    #[doc(hidden)]
    pub fn close_to_other_nodes(&self, view: &ServiceView) {
        let handles = Arc::downgrade(&self.inner.handles);
        view.admit_other_nodes_if(move || {
            handles.upgrade().is_some_and(|it| it.awaits_other_node())
        });
    }

    /// Waits until an instance is available to callers. Returns `false` if that takes longer than
    /// `within`.
    pub async fn until_handed_out(&self, view: &ServiceView, within: Duration) -> bool {
        let mut follow = self.inner.handles.directory().follow(view.name());
        let waiting = async {
            while follow.instances().iter().all(|instance| instance.address != *view.address()) {
                follow.changed().await;
            }
        };
        timeout(within, waiting).await.is_ok()
    }

    /// Applies the configuration to a host. The configuration's settings take precedence. Returns
    /// `None` if the service is placed on other nodes only.
    fn configured<S: Service>(&self, mut host: ServiceHost<S>) -> Option<ServiceHost<S>> {
        let inner = &self.inner;
        if inner.options_of(host.name()).placement == Placement::Remote {
            tracing::info!(
                target: "umbel::service", service = %host.name(),
                "the service is not started here, because its `placement` is `remote`; a node without that setting has to run it"
            );
            return None;
        }
        if let Some(options) = inner.hosts.get(host.name()) {
            host = host.options(options.clone());
        }
        Some(host.configured(&inner.config))
    }

    /// Returns the cached services with their current instances.
    #[must_use]
    pub fn handles(&self) -> BTreeMap<String, Vec<Instance>> {
        self.inner.handles.view()
    }
}

impl Inner {
    fn options_of(&self, service: &str) -> ServiceOptions {
        let mut options = self.options.get(service).unwrap_or(&self.default).clone();
        self.config.apply(service, &mut options);
        options
    }
}

impl ServiceHandle {
    /// Returns the service's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.service
    }

    pub(crate) fn system(&self) -> &System {
        &self.system
    }

    /// Returns the options with which the service is called.
    #[must_use]
    pub fn options(&self) -> &ServiceOptions {
        &self.options
    }

    /// Calls a method and waits for its answer.
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    pub async fn call<M: Method>(&self, request: M) -> Result<M::Answer, CallError> {
        self.call_with(CallOptions::default(), request).await
    }

    /// Calls a method with options. See [`ServiceHandle::call`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    pub async fn call_with<M: Method>(
        &self,
        options: CallOptions,
        request: M,
    ) -> Result<M::Answer, CallError> {
        let answer =
            self.send(M::NAME.into(), M::IDEMPOTENT, options, Payload::checked(request)).await?;
        answer.take().map_err(|why| CallError::BadAnswer { why: why.to_string() })
    }

    /// Calls a method by its name, with a JSON request, and waits for its answer. The call counts
    /// as not idempotent. To change that, use [`ServiceHandle::call_json_with`] and
    /// [`CallOptions::idempotent`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    pub async fn call_json(&self, method: &str, request: Value) -> Result<Value, CallError> {
        self.call_json_with(CallOptions::default(), method, request).await
    }

    /// Calls a method by its name, with options. See [`ServiceHandle::call_json`].
    ///
    /// # Errors
    /// Returns a [`CallError`], which reports whether the request was executed.
    pub async fn call_json_with(
        &self,
        options: CallOptions,
        method: &str,
        request: Value,
    ) -> Result<Value, CallError> {
        let method = Cow::Owned(method.to_owned());
        let answer = self.send(method, false, options, Payload::json(request)).await?;
        answer.to_json().map_err(|why| CallError::BadAnswer { why: why.to_string() })
    }

    /// Asks all instances for the outcome of an earlier call with [`CallOptions::id`], and never
    /// executes it. Waits for a request that still runs, for at most the service's deadline.
    ///
    /// Returns `None` if no instance remembers that it executed the request. It may have run nevertheless.
    pub async fn outcome_of(&self, id: RequestId) -> Option<Result<Value, CallError>> {
        let instances = self.handles.of(&self.service).instances();
        let ask = |reply| ServiceMessage::outcome_of(id, reply);
        let asks = instances.iter().map(|it| it.address.ask_within(self.options.deadline, ask));
        join_all(asks).await.into_iter().flatten().find_map(|outcome| match outcome {
            Ok(answer) => answer.to_json().ok().map(Ok),
            Err(why) => (why.executed() == crate::Executed::Yes).then_some(Err(why)),
        })
    }

    /// Asks all instances of the service, on all nodes, for their statistics. Waits for each for at
    /// most [`ASK_DEADLINE`](umbel_actors::ASK_DEADLINE).
    pub async fn figures(&self) -> Vec<(Instance, Result<Figures, AskError>)> {
        let instances = self.handles.of(&self.service).instances();
        let figures = instances.into_iter().map(|instance| async move {
            let figures = instance.address.ask(ServiceMessage::Figures).await;
            (instance, figures)
        });
        join_all(figures).await
    }

    async fn send(
        &self,
        method: Cow<'static, str>,
        is_idempotent: bool,
        call: CallOptions,
        request: Payload,
    ) -> Outcome {
        let options = &self.options;
        // While this value exists, the service that makes this call counts as waiting for it.
        let outgoing_call = OutgoingCall::begin();
        let begun = Instant::now();
        let within = call.deadline.unwrap_or(options.deadline);
        let plan = CallPlan {
            retries: call.retries.unwrap_or(options.retries),
            retry_after: call.retry_after.unwrap_or(options.retry_after),
            hedge_after: call.hedge_after.or(options.hedge_after),
            key: call.key,
            is_repeatable: call.id.is_some(),
            callers: outgoing_call.callers(),
        };
        let context = CallContext {
            service: self.service.clone(),
            method,
            id: call.id.unwrap_or_else(|| RequestId::new(&self.system)),
            attempt: 1,
            deadline: begun.checked_add(within).unwrap_or_else(|| begun + FAR_OFF),
            begun,
            is_idempotent: call.is_idempotent.unwrap_or(is_idempotent),
            headers: call.headers,
        };
        let is_reentrant = plan.callers.contains(&self.service);
        let call = Call { is_reentrant, plan: Some(plan), ..Call::new(context, request) };
        let span = spans::call(&call.context);
        if !span.is_disabled() {
            return Box::pin(self.traced(span, call, within)).await;
        }
        self.through(call, within).await
    }

    /// Passes the call through the middleware. Without middleware, the innermost link enforces the
    /// deadline itself.
    fn through(&self, call: Call, within: Duration) -> BoxFuture<'_, Outcome> {
        match self.options.middleware.is_empty() {
            true => self.chain.call(call),
            false => Box::pin(within_deadline(&*self.chain, call, within)),
        }
    }

    async fn traced(&self, span: Span, call: Call, within: Duration) -> Outcome {
        // Enter the span already here: the innermost link reads the current span before it is
        // polled.
        let outcome = span.in_scope(|| self.through(call, within));
        let outcome = outcome.instrument(span.clone()).await;
        spans::call_ended(&span, &outcome);
        outcome
    }
}

impl fmt::Debug for ServiceManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceManager").field("system", &self.inner.system).finish_non_exhaustive()
    }
}

impl fmt::Debug for ServiceHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServiceHandle").field(&self.service).finish()
    }
}
