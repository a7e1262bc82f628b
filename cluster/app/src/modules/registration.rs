//! The parts that a module registers: services, actors, event handlers and offers.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::supervision::Intensity;
use umbel_actors::{
    Actor, Address, Backoff, ChildOptions, ChildSpec, Message, Strategy, Supervisor,
};
use umbel_services::{Failure, Service, ServiceHost, ServiceView};

use crate::modules::context::ModuleContext;
use crate::modules::events::{Event, EventOptions, Occurrence, read};
use crate::modules::offers::Offers;
use crate::modules::options::endless;
use crate::modules::part::Part;

/// Collects the parts of a module while its [`on_register`](crate::modules::Module::on_register) runs. It
/// dereferences to the module's [`ModuleContext`].
pub struct Registration {
    context: ModuleContext,
    pub(crate) children: Vec<ChildSpec<()>>,
    pub(crate) views: Vec<ServiceView>,
    pub(crate) offers: Offers,
    pub(crate) handlers: Vec<(&'static str, EventOptions, Handler)>,
    pub(crate) parts: Vec<Arc<dyn Part>>,
    pub(crate) tasks: Vec<TaskSpec>,
    pub(crate) routers: Vec<axum::Router>,
    pub(crate) strategy: Strategy,
    pub(crate) intensity: Intensity,
    /// The positions of the children whose restarts count only if the module has set its own limit.
    tolerated: Vec<usize>,
    has_own_intensity: bool,
    /// The first invalid registration, if any.
    pub(crate) error: Option<Failure>,
}

/// The handler of a topic's events.
pub(crate) type Handler =
    Arc<dyn Fn(Occurrence) -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>;

/// The declaration of a background task.
#[derive(Clone)]
pub(crate) struct TaskSpec {
    pub(crate) name: String,
    pub(crate) work: Work,
}

/// The body of a background task.
pub(crate) type Work =
    Arc<dyn Fn(ModuleContext) -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>;

impl Registration {
    pub(crate) fn new(context: ModuleContext) -> Self {
        let intensity = context.options().intensity;
        Self {
            context,
            children: Vec::new(),
            views: Vec::new(),
            offers: Offers::default(),
            handlers: Vec::new(),
            parts: Vec::new(),
            tasks: Vec::new(),
            routers: Vec::new(),
            strategy: Strategy::OneForOne,
            intensity,
            tolerated: Vec::new(),
            has_own_intensity: false,
            error: None,
        }
    }

    /// Returns the module's context. Clone it to keep it after `on_register`.
    #[must_use]
    pub fn context(&self) -> &ModuleContext {
        &self.context
    }

    /// Adds a service, which callers can find when the module has started. It is left out if the
    /// configuration places it on other nodes only.
    pub fn service<S: Service>(&mut self, host: ServiceHost<S>) -> &mut Self {
        let (module, generation) = (self.context.name(), self.context.generation());
        let host = host.instance(format!("{module}#{generation}"));
        if let Some(child) = self.context.services().child(host) {
            if self.views.iter().any(|view| view.name() == child.view.name()) {
                self.refuse(format!("it registers service '{}' twice", child.view.name()));
                return self;
            }
            self.children.push(child.spec.with_handle(()));
            self.views.push(child.view);
        }
        self
    }

    /// Adds an actor under a name that is unique in the module. `make` is called for each of the
    /// actor's incarnations. The address stays valid across restarts, until the module is reloaded
    /// or unloaded.
    pub fn actor<A: Actor<Msg: Message>>(
        &mut self,
        name: &str,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> Address<A::Msg> {
        self.actor_with(name, ChildOptions::default(), |child| child, make)
    }

    /// Adds an actor like [`Registration::actor`], with options. `declare` can set its restart
    /// type, its shutdown and its probes.
    pub fn actor_with<A: Actor<Msg: Message>>(
        &mut self,
        name: &str,
        options: ChildOptions,
        declare: impl FnOnce(ChildSpec<Address<A::Msg>>) -> ChildSpec<Address<A::Msg>>,
        make: impl Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    ) -> Address<A::Msg> {
        let name = self.context.actor_name(name);
        let child = declare(self.context.system().child_with(name, options, make));
        let address = child.handle().clone();
        self.children.push(child.with_handle(()));
        address
    }

    /// Adds a child of another kind, such as a supervisor. Name the actors in it with
    /// [`ModuleContext::actor_name`], so that they do not collide with those of the next instance,
    /// which starts while this one still runs.
    pub fn child<H>(&mut self, child: ChildSpec<H>) -> &mut Self {
        self.children.push(child.with_handle(()));
        self
    }

    /// Adds a background task, which begins when this instance serves. After each error or panic it is
    /// restarted, without a limit. Its failures restart nothing else, and the module stays healthy. A task that
    /// returns `Ok` is not restarted.
    ///
    /// The delays between its attempts are those of [`RuntimeOptions::module_backoff`](crate::modules::RuntimeOptions::module_backoff).
    /// `umbel status` shows the number of its failures and the last error, until an attempt has returned `Ok`
    /// or has run for a minute.
    ///
    /// The task should return at [`ModuleContext::retiring`]. A reload, an unload and a shutdown wait for a
    /// running attempt as they do for a request, and then cut it off.
    pub fn task<F>(
        &mut self,
        name: &str,
        run: impl Fn(ModuleContext) -> F + Send + Sync + 'static,
    ) -> &mut Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.add_task(name, Arc::new(move |context| Box::pin(run(context))))
    }

    /// Takes the children, and exempts the tolerated ones from the default restart limit.
    pub(crate) fn take_children(&mut self) -> Vec<ChildSpec<()>> {
        let mut children = Vec::new();
        for (index, child) in std::mem::take(&mut self.children).into_iter().enumerate() {
            if self.tolerated.contains(&index) && !self.has_own_intensity {
                let name = format!("{}/restarts", child.name());
                children.push(restarted_alone(name, child, Backoff::none(), &self.context));
            } else {
                children.push(child);
            }
        }
        children
    }

    fn add_task(&mut self, name: &str, work: Work) -> &mut Self {
        if self.tasks.iter().any(|other| other.name == name) {
            self.refuse(format!("it registers task '{name}' twice"));
        }
        self.tasks.push(TaskSpec { name: name.to_owned(), work });
        self
    }

    /// Adds routes with their whole paths. The module's [`prefix`](crate::modules::Module::prefix) does not apply to them.
    pub fn routes(&mut self, routes: axum::Router) -> &mut Self {
        self.routers.push(routes);
        self
    }

    /// Adds a part that outlasts reloads. It is public for Umbel's own tests.
    #[doc(hidden)]
    pub fn part(&mut self, part: Arc<dyn Part>) -> &mut Self {
        if self.parts.iter().any(|other| other.name() == part.name()) {
            self.refuse(format!("it registers '{}' twice", part.name()));
        }
        self.parts.push(part);
        self.parts.sort_by_key(|it| it.rank());
        self
    }

    /// Offers a value to modules in the same process that require this one.
    pub fn offer<T: Send + Sync + 'static>(
        &mut self,
        key: impl Into<String>,
        value: T,
    ) -> &mut Self {
        let key = key.into();
        if !self.offers.add(key.clone(), value) {
            self.refuse(format!("it offers '{key}' twice"));
        }
        self
    }

    /// Handles the events of a topic, one after the other, from the time the module has started
    /// until it is to stop. If the handler fails or panics, the failure is logged and the next
    /// event is handled.
    ///
    /// During a reload, each event is handled by either the old or the new instance. The first
    /// handler of a topic takes over from the first one of the old instance, the second from the
    /// second. When the module is unloaded, events that are already queued are handled first.
    ///
    /// While the handler's queue is full, publishers wait.
    /// [`on_event_with`](Registration::on_event_with) can change that.
    pub fn on_event<E, F>(
        &mut self,
        handle: impl Fn(E, ModuleContext) -> F + Send + Sync + 'static,
    ) -> &mut Self
    where
        E: Event,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.on_event_with(EventOptions::new(), handle)
    }

    /// Handles events like [`on_event`](Registration::on_event), with a queue that `options`
    /// describe.
    ///
    /// During a reload, the new instance takes over the queue as it is. Changed options take effect
    /// only after the module has been unloaded and loaded again.
    pub fn on_event_with<E, F>(
        &mut self,
        options: EventOptions,
        handle: impl Fn(E, ModuleContext) -> F + Send + Sync + 'static,
    ) -> &mut Self
    where
        E: Event,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let (context, handle) = (self.context.clone(), Arc::new(handle));
        let handler = Arc::new(move |event| -> BoxFuture<'static, Result<(), Failure>> {
            let (context, handle) = (context.clone(), handle.clone());
            Box::pin(async move {
                match read::<E>(event) {
                    Ok(event) => {
                        umbel_actors::__simulated!(
                            About::of::<F>(context.name(), E::TOPIC),
                            async {
                                // A report shows the turn as `topic = event`.
                                umbel_actors::__report!(answer event);
                                handle(event, context).await
                            }
                        )
                        .await
                    }
                    // `read` has already logged it.
                    Err(_) => Ok(()),
                }
            })
        });
        self.handlers.push((E::TOPIC, options, handler));
        self
    }

    /// Sets which children are restarted together with one that fails. Default: none.
    pub fn strategy(&mut self, strategy: Strategy) -> &mut Self {
        self.strategy = strategy;
        self
    }

    /// Sets how many restarts of its children the module tolerates in a period before it fails
    /// itself. The runtime then restarts the module and the modules that require it.
    /// Default: [`RuntimeOptions::intensity`](crate::modules::RuntimeOptions::intensity).
    pub fn intensity(&mut self, restarts: u32, within: Duration) -> &mut Self {
        self.intensity = Intensity { restarts, period: within };
        self.has_own_intensity = true;
        self
    }

    /// Records an invalid registration. The first one is reported when `on_register` has returned.
    pub(crate) fn refuse(&mut self, why: String) {
        self.error.get_or_insert_with(|| Failure::new(why));
    }
}

impl Deref for Registration {
    type Target = ModuleContext;

    fn deref(&self) -> &ModuleContext {
        &self.context
    }
}

/// Returns a supervisor that restarts one child without a limit. The module's own could restart the siblings too.
pub(crate) fn restarted_alone(
    name: String,
    child: ChildSpec<()>,
    backoff: Backoff,
    context: &ModuleContext,
) -> ChildSpec<()> {
    let supervisor = Supervisor::new(name.clone(), Strategy::OneForOne)
        .seed(context.system().random())
        .child(child.backoff(endless(backoff)).uncounted_if(|| true));
    ChildSpec::supervisor(name, move || supervisor.clone())
}

/// Adds a child that restarts without a limit, unless its module sets an [`intensity`](Registration::intensity).
#[cfg(feature = "ownership")]
pub(crate) fn tolerated_child<H>(module: &mut Registration, child: ChildSpec<H>) {
    module.tolerated.push(module.children.len());
    module.child(child);
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registration")
            .field("context", &self.context)
            .field("children", &self.children.iter().map(ChildSpec::name).collect::<Vec<_>>())
            .field("offers", &self.offers)
            .finish_non_exhaustive()
    }
}
