//! The one list of parts, for modules and for the application itself.

#[cfg(feature = "mcp")]
use std::path::PathBuf;
use std::sync::Arc;

#[cfg(feature = "ownership")]
use umbel_actors::{Address, RemoteMessage, simple::Actor};
#[cfg(feature = "agents")]
use umbel_agents::AgentsBuilder;
#[cfg(feature = "ownership")]
use umbel_cluster::Offer;
#[cfg(feature = "mcp")]
use umbel_connectors::mcp::McpServer;
#[cfg(feature = "durable")]
use umbel_durable::{Durable, Options};
#[cfg(feature = "ownership")]
use umbel_ownership::{EntityOptions, Ownable, entities::AsyncEntity};
use umbel_services::{Failure, Service, ServiceHost};

use crate::builder::AppBuilder;
use crate::modules::{Event, ModuleContext, Registration};
#[cfg(feature = "durable")]
use crate::{Delivery, Projection, StoredEvent};

/// The parts that a module of an [`App`](crate::App) can own, besides those of [`Registration`] itself.
///
/// They start with the module, get its new options at a reload, and stop at its unload. [`AppBuilder`] has the same
/// methods, for parts that belong to no module.
pub trait Register {
    /// Adds a part. An error fails the load of the module.
    #[doc(hidden)]
    fn try_part(&mut self, add: impl FnOnce(&mut Registration) -> Result<(), Failure>)
    -> &mut Self;

    /// Runs a kind of durable actors. [`App::get`](crate::App::get) returns one of them.
    #[cfg(feature = "durable")]
    fn durable<A: Durable>(&mut self) -> &mut Self {
        self.durable_with::<A>(Options::new())
    }

    /// Runs a kind of durable actors with options.
    #[cfg(feature = "durable")]
    fn durable_with<A: Durable>(&mut self, options: Options) -> &mut Self {
        self.try_part(|module| crate::durable::register::<A>(module, options))
    }

    /// Adds a resource for the turns of all kinds that are registered here. The `App`, the `ModuleContext` and the
    /// `ServiceManager` always are resources.
    #[cfg(feature = "durable")]
    fn resource<T: Clone + Send + Sync + 'static>(&mut self, value: T) -> &mut Self {
        self.try_part(|module| crate::durable::resource(module, value))
    }

    /// Keeps tables up to date with the events of a kind. The name identifies its stored position.
    #[cfg(feature = "durable")]
    fn projection<A: Durable>(&mut self, name: &str, apply: impl Projection) -> &mut Self {
        self.try_part(|module| crate::projections::register::<A>(module, name, apply))
    }

    /// Handles each stored event of a type on one replica, with retries.
    #[cfg(feature = "durable")]
    fn on_stored_event<E: StoredEvent, F>(
        &mut self,
        handle: impl Fn(E, Delivery) -> F + Send + Sync + 'static,
    ) -> &mut Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.on_stored_event_with(Options::new(), handle)
    }

    /// Handles stored events with the attempts, pauses and concurrency of `options`.
    #[cfg(feature = "durable")]
    fn on_stored_event_with<E: StoredEvent, F>(
        &mut self,
        options: Options,
        handle: impl Fn(E, Delivery) -> F + Send + Sync + 'static,
    ) -> &mut Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.try_part(|module| crate::stored::register(module, options, handle))
    }

    /// Runs entities under a name. [`App::entities`](crate::App::entities) returns them.
    #[cfg(feature = "ownership")]
    fn entities<E: AsyncEntity<Resources: Default>>(&mut self, name: &str) -> &mut Self {
        self.entities_with::<E>(name, EntityOptions::new())
    }

    /// Runs entities with options.
    #[cfg(feature = "ownership")]
    fn entities_with<E: AsyncEntity>(
        &mut self,
        name: &str,
        options: EntityOptions<E>,
    ) -> &mut Self {
        self.try_part(|module| crate::owned::entities(module, name, options))
    }

    /// Runs an actor on one node of the cluster. A reload starts it anew. [`App::singleton`](crate::App::singleton) returns it.
    #[cfg(feature = "ownership")]
    fn singleton<O: Ownable<Form>, Form>(
        &mut self,
        name: &str,
        make: impl Fn() -> O + Send + Sync + 'static,
    ) -> &mut Self {
        self.try_part(|module| crate::owned::singleton(module, name, make))
    }

    /// Runs a supervised actor on each replica, and registers it under a name, with health checks through its mailbox.
    ///
    /// It restarts after each panic. Its panics restart the module only if the module sets an [`intensity`](Registration::intensity).
    ///
    /// A reload starts it anew, and is refused if that would replace a healthy actor with an unhealthy one. The module's
    /// tasks begin after that check, so prepare the actor in its hook `started`.
    /// [`Node::follow`](umbel_cluster::Node::follow) returns an address that outlasts reloads.
    #[cfg(feature = "ownership")]
    fn registered_actor<A: Actor<Message: RemoteMessage>>(
        &mut self,
        name: &str,
        make: impl Fn() -> A + Send + Sync + 'static,
    ) -> &mut Self {
        self.registered_actor_with(name, make, |_| Offer::new())
    }

    /// Runs a registered actor with the tags and the health check that `offer` returns for its address.
    #[cfg(feature = "ownership")]
    fn registered_actor_with<A: Actor<Message: RemoteMessage>>(
        &mut self,
        name: &str,
        make: impl Fn() -> A + Send + Sync + 'static,
        offer: impl FnOnce(&Address<A::Message>) -> Offer,
    ) -> &mut Self {
        self.try_part(|module| crate::registered::register(module, name, make, offer))
    }

    /// Runs sandboxes, which outlast reloads. [`App::sandboxes`](crate::App::sandboxes) returns them.
    ///
    /// A reload can add templates. Any other change of the options needs an unload.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    fn sandboxes(&mut self, options: umbel_isolation::sandboxes::SandboxesOptions) -> &mut Self {
        self.sandboxes_for_agents(options, &[])
    }

    /// Runs sandboxes as [`sandboxes`](Self::sandboxes) does, and gives the tool `run` to the agents that are registered here.
    /// Call only one of the two methods.
    ///
    /// A command runs in the first of the `templates` that is isolated enough. With an empty list, the agents get no tool.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    fn sandboxes_for_agents(
        &mut self,
        options: umbel_isolation::sandboxes::SandboxesOptions,
        templates: &[&str],
    ) -> &mut Self {
        self.try_part(|module| crate::sandboxes::register(module, options, templates))
    }

    /// Connects MCP servers, whose tools the agents that are registered here can select. [`App::mcp`](crate::App::mcp)
    /// returns them.
    ///
    /// `pins` is the file of their accepted tools. The start waits for up to 10 s for the servers. A reload keeps the
    /// connections, unless a server or that file has changed.
    #[cfg(feature = "mcp")]
    fn mcp(
        &mut self,
        pins: impl Into<PathBuf>,
        servers: impl IntoIterator<Item = McpServer>,
    ) -> &mut Self {
        self.try_part(|module| {
            crate::mcp::register(module, pins.into(), servers.into_iter().collect())
        })
    }

    /// Runs agents. `configure` sets their model, their policy and their kinds.
    #[cfg(feature = "agents")]
    fn agents(
        &mut self,
        configure: impl Fn(AgentsBuilder) -> AgentsBuilder + Send + Sync + 'static,
    ) -> &mut Self {
        self.try_part(|module| crate::agents::register(module, configure))
    }

    /// Serves routes of this module's agents below a prefix such as `/api`. They answer 503 while it runs no agents.
    ///
    /// `make` returns, for example, [`Agents::routes`](umbel_agents::Agents::routes). It runs after
    /// each start or reload of the agents.
    #[cfg(feature = "agents")]
    fn agent_routes(
        &mut self,
        prefix: &str,
        make: impl Fn(&umbel_agents::Agents) -> axum::Router + Send + Sync + 'static,
    ) -> &mut Self {
        self.try_part(|module| crate::agents::routes::register(module, prefix, Arc::new(make)))
    }

    /// Runs untrusted code as a service of this name, with the methods `RunCode` and `ValidateCode`.
    #[cfg(all(feature = "code", target_os = "linux"))]
    fn code(&mut self, name: &str, options: umbel_code::CodeOptions) -> &mut Self {
        self.try_part(|module| crate::code::register(module, name, options))
    }
}

impl Register for Registration {
    fn try_part(
        &mut self,
        add: impl FnOnce(&mut Registration) -> Result<(), Failure>,
    ) -> &mut Self {
        if let Err(why) = add(self) {
            self.refuse(why.to_string());
        }
        self
    }
}

#[cfg(feature = "durable")]
impl AppBuilder {
    /// Runs a kind of durable actors. [`App::get`](crate::App::get) returns one of them.
    pub fn durable<A: Durable>(self) -> Self {
        self.durable_with::<A>(Options::new())
    }

    /// Runs a kind of durable actors with options.
    pub fn durable_with<A: Durable>(self, options: Options) -> Self {
        self.with(options, |module, options| module.durable_with::<A>(options))
    }

    /// Adds a resource for the turns of all kinds that are registered here. The `App`, the `ModuleContext` and the
    /// `ServiceManager` always are resources.
    pub fn resource<T: Clone + Send + Sync + 'static>(self, value: T) -> Self {
        self.with(value, |module, value| module.resource(value))
    }

    /// Keeps tables up to date with the events of a kind. The name identifies its stored position.
    pub fn projection<A: Durable>(self, name: &str, apply: impl Projection) -> Self {
        let name = name.to_owned();
        self.with(apply, move |module, apply| module.projection::<A>(&name, apply))
    }

    /// Handles each stored event of a type on one replica, with retries.
    pub fn on_stored_event<E: StoredEvent, F>(
        self,
        handle: impl Fn(E, Delivery) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.on_stored_event_with(Options::new(), handle)
    }

    /// Handles stored events with the attempts, pauses and concurrency of `options`.
    pub fn on_stored_event_with<E: StoredEvent, F>(
        self,
        options: Options,
        handle: impl Fn(E, Delivery) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.with(Arc::new(handle), move |module, handle| {
            module.on_stored_event_with(options.clone(), move |event: E, delivery| {
                handle(event, delivery)
            })
        })
    }
}

#[cfg(feature = "ownership")]
impl AppBuilder {
    /// Runs entities under a name. [`App::entities`](crate::App::entities) returns them.
    pub fn entities<E: AsyncEntity<Resources: Default>>(self, name: &str) -> Self {
        self.entities_with::<E>(name, EntityOptions::new())
    }

    /// Runs entities with options.
    pub fn entities_with<E: AsyncEntity>(self, name: &str, options: EntityOptions<E>) -> Self {
        let name = name.to_owned();
        self.with(options, move |module, options| module.entities_with(&name, options))
    }

    /// Runs an actor on one node of the cluster. A reload starts it anew. [`App::singleton`](crate::App::singleton) returns it.
    pub fn singleton<O: Ownable<Form>, Form>(
        self,
        name: &str,
        make: impl Fn() -> O + Send + Sync + 'static,
    ) -> Self {
        let name = name.to_owned();
        self.with(Arc::new(make), move |module, make| module.singleton(&name, move || make()))
    }

    /// Runs a supervised actor on each replica, and registers it under a name, with health checks through its mailbox.
    ///
    /// It restarts after each panic. Its panics restart the module only if the module sets an [`intensity`](Registration::intensity).
    ///
    /// A reload starts it anew, and is refused if that would replace a healthy actor with an unhealthy one. The module's
    /// tasks begin after that check, so prepare the actor in its hook `started`.
    /// [`Node::follow`](umbel_cluster::Node::follow) returns an address that outlasts reloads.
    pub fn registered_actor<A: Actor<Message: RemoteMessage>>(
        self,
        name: &str,
        make: impl Fn() -> A + Send + Sync + 'static,
    ) -> Self {
        self.registered_actor_with(name, make, |_| Offer::new())
    }

    /// Runs a registered actor with the tags and the health check that `offer` returns for its address.
    pub fn registered_actor_with<A: Actor<Message: RemoteMessage>>(
        self,
        name: &str,
        make: impl Fn() -> A + Send + Sync + 'static,
        offer: impl Fn(&Address<A::Message>) -> Offer + Send + Sync + 'static,
    ) -> Self {
        let name = name.to_owned();
        self.with(Arc::new(make), move |module, make| {
            module.registered_actor_with(&name, move || make(), &offer)
        })
    }
}

impl AppBuilder {
    /// Runs agents. `configure` sets their model, their policy and their kinds.
    #[cfg(feature = "agents")]
    pub fn agents(
        self,
        configure: impl Fn(AgentsBuilder) -> AgentsBuilder + Send + Sync + 'static,
    ) -> Self {
        self.with(Arc::new(configure), |module, configure| {
            module.agents(move |agents| configure(agents))
        })
    }

    /// Serves routes of the application's own agents below a prefix, as [`Register::agent_routes`] does.
    #[cfg(feature = "agents")]
    pub fn agent_routes(
        self,
        prefix: &str,
        make: impl Fn(&umbel_agents::Agents) -> axum::Router + Send + Sync + 'static,
    ) -> Self {
        let prefix = prefix.to_owned();
        self.with(Arc::new(make), move |module, make| {
            module.agent_routes(&prefix, move |agents| make(agents))
        })
    }

    /// Runs untrusted code as a service of this name, with the methods `RunCode` and `ValidateCode`.
    #[cfg(all(feature = "code", target_os = "linux"))]
    pub fn code(self, name: &str, options: umbel_code::CodeOptions) -> Self {
        let name = name.to_owned();
        self.with(options, move |module, options| module.code(&name, options))
    }

    /// Runs sandboxes, which outlast reloads. [`App::sandboxes`](crate::App::sandboxes) returns them.
    ///
    /// A reload can add templates. Any other change of the options needs an unload.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub fn sandboxes(self, options: umbel_isolation::sandboxes::SandboxesOptions) -> Self {
        self.sandboxes_for_agents(options, &[])
    }

    /// Runs sandboxes as [`sandboxes`](Self::sandboxes) does, and gives the tool `run` to the agents that are registered here.
    /// Call only one of the two methods.
    ///
    /// A command runs in the first of the `templates` that is isolated enough. With an empty list, the agents get no tool.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub fn sandboxes_for_agents(
        self,
        options: umbel_isolation::sandboxes::SandboxesOptions,
        templates: &[&str],
    ) -> Self {
        let templates = Vec::from_iter(templates.iter().map(ToString::to_string));
        self.with(options, move |module, options| {
            let templates = Vec::from_iter(templates.iter().map(String::as_str));
            module.sandboxes_for_agents(options, &templates)
        })
    }

    /// Connects MCP servers, whose tools the agents that are registered here can select. [`App::mcp`](crate::App::mcp)
    /// returns them.
    ///
    /// `pins` is the file of their accepted tools. The start waits for up to 10 s for the servers. A reload keeps the
    /// connections, unless a server or that file has changed.
    #[cfg(feature = "mcp")]
    pub fn mcp(
        self,
        pins: impl Into<PathBuf>,
        servers: impl IntoIterator<Item = McpServer>,
    ) -> Self {
        let pins = pins.into();
        self.with(Vec::from_iter(servers), move |module, servers| module.mcp(&pins, servers))
    }

    /// Adds a service, as [`Registration::service`] does.
    pub fn service<S: Service>(self, host: ServiceHost<S>) -> Self {
        self.with(host, |module, host| module.service(host))
    }

    /// Adds a background task that is restarted after each error or panic, as [`Registration::task`] does.
    /// The routes keep answering while it fails, and the node stays ready.
    ///
    /// [`App::of`](crate::App::of) returns the application of the task, and [`ModuleContext::config`] its settings.
    ///
    /// ```
    /// use std::time::Duration;
    /// use umbel::{App, tokio};
    ///
    /// # async fn fetch_rates() -> std::io::Result<()> { Ok(()) }
    /// let shop = App::builder("shop").task("rates", |context| async move {
    ///     while !context.is_retiring() {
    ///         fetch_rates().await?;
    ///         let _ = tokio::time::timeout(Duration::from_secs(3600), context.retiring()).await;
    ///     }
    ///     Ok(())
    /// });
    /// # drop(shop);
    /// ```
    pub fn task<F>(
        self,
        name: &str,
        run: impl Fn(ModuleContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let name = name.to_owned();
        self.with(Arc::new(run), move |module, run| module.task(&name, move |context| run(context)))
    }

    /// Handles the events of a topic on each replica, as [`Registration::on_event`] does.
    pub fn on_event<E: Event, F>(
        self,
        handle: impl Fn(E, ModuleContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.with(Arc::new(handle), |module, handle| {
            module.on_event(move |event: E, context| handle(event, context))
        })
    }

    /// Calls `add` with a clone of `value` for each instance of the application's own module.
    fn with<T: Clone + Send + Sync + 'static>(
        self,
        value: T,
        add: impl Fn(&mut Registration, T) -> &mut Registration + Send + Sync + 'static,
    ) -> Self {
        self.register(move |module| {
            add(module, value.clone());
            Ok(())
        })
    }
}
