//! The agents of a module.

pub(crate) mod routes;
mod running;
#[cfg(feature = "ownership")]
mod subfolder;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::task;
use umbel_agents::__private::Plan;
use umbel_agents::{AgentError, AgentRef, Agents, AgentsBuilder};
#[cfg(feature = "cluster-agents")]
use umbel_bridges::agents::__private::Membership;

use self::running::Running;
use crate::app::App;
use crate::modules::part::{Part, Rank};
use crate::modules::{Failure, ModuleContext, Registration};

impl App {
    /// Returns the agent of a kind for a key, on whichever node it lives. This node must run the kind's module.
    ///
    /// The reference stays valid across reloads, but not after an unload. While this node ends, it reaches the
    /// agent on another node.
    ///
    /// # Errors
    /// Returns the errors of [`Agents::get`]. An unknown kind gives [`AgentError::Stopped`] while any module does not run here.
    pub fn agent(&self, kind: &str, key: &str) -> Result<AgentRef, AgentError> {
        let mut all = Vec::new();
        for running in self.state::<Modules>().lock().values() {
            match running.control.agents().get(kind, key) {
                Err(AgentError::NoSuchKind { known, .. }) => all.extend(known),
                other => return other,
            }
        }
        for agents in self.state::<Routing>().lock().values() {
            match agents.get(kind, key) {
                Err(AgentError::NoSuchKind { .. }) => {}
                other => return other,
            }
        }
        // The kind may belong to a module that does not run here.
        let is_complete = self
            .runtime()
            .modules()
            .iter()
            .all(|it| it.state == crate::modules::ModuleState::Running);
        if self.system().is_ending() || !is_complete {
            return Err(AgentError::Stopped);
        }
        Err(AgentError::NoSuchKind { kind: kind.into(), known: all })
    }

    /// Returns the agents of a module, for their approvals, health and audit trail on this node.
    ///
    /// The application's own agents have the application's name.
    ///
    /// # Errors
    /// Returns [`AgentError::Stopped`] if no module with this name runs agents on this node.
    pub fn agents(&self, module: &str) -> Result<Agents, AgentError> {
        let running = self.state::<Modules>().lock().get(module).cloned();
        Ok(running.ok_or(AgentError::Stopped)?.control.agents().clone())
    }
}

/// The running agents, by the names of their modules.
type Modules = Mutex<BTreeMap<String, Arc<Running>>>;

/// The stopped agents of a node that ends, by the names of their modules. They only pass requests to other nodes.
type Routing = Mutex<BTreeMap<String, Agents>>;

/// The agents as one instance of a module defines them.
struct Definition {
    context: ModuleContext,
    modules: Arc<Modules>,
    configure: Box<dyn Fn(AgentsBuilder) -> AgentsBuilder + Send + Sync>,
    /// The agents for which this instance has started. Its restart must not undo a `reload_policy`.
    started: Mutex<Weak<Running>>,
    /// The definitions of a reload, until this instance serves.
    plan: Mutex<Option<Plan>>,
}

type AddTools = Box<dyn Fn(AgentsBuilder) -> Result<AgentsBuilder, Failure> + Send + Sync>;

/// The tools that the other parts of one instance of a module give to its agents.
#[derive(Default)]
pub(crate) struct Tools(Mutex<BTreeMap<&'static str, AddTools>>);

#[cfg(any(feature = "mcp", all(feature = "sandboxes", target_os = "linux")))]
impl Tools {
    /// Sets the function that adds the tools of a part.
    pub(crate) fn set(
        context: &ModuleContext,
        part: &'static str,
        add: impl Fn(AgentsBuilder) -> Result<AgentsBuilder, Failure> + Send + Sync + 'static,
    ) {
        context.local::<Self>().0.lock().insert(part, Box::new(add));
    }
}

/// Lets a module own agents.
pub(crate) fn register(
    module: &mut Registration,
    configure: impl Fn(AgentsBuilder) -> AgentsBuilder + Send + Sync + 'static,
) -> Result<(), Failure> {
    let context = module.context().clone();
    let modules = App::of(&context)?.state();
    module.part(Arc::new(Definition {
        context,
        modules,
        configure: Box::new(configure),
        started: Mutex::default(),
        plan: Mutex::default(),
    }));
    Ok(())
}

impl Definition {
    fn running(&self) -> Option<Arc<Running>> {
        self.modules.lock().get(self.context.name()).cloned()
    }

    fn builder(&self) -> Result<AgentsBuilder, Failure> {
        let builder = Agents::builder(self.context.system(), self.context.services());
        let tools = self.context.local::<Tools>();
        let builder =
            (self.configure)(tools.0.lock().values().try_fold(builder, |it, add| add(it))?);
        if builder.has_services() {
            return Err(Failure::new(
                "register the services of tools with the module, and not with its agents",
            ));
        }
        let kinds = builder.kinds();
        for (module, running) in self.modules.lock().iter().filter(|it| it.0 != self.context.name())
        {
            if let Some(kind) = running.control.kinds().iter().find(|it| kinds.contains(it)) {
                return Err(Failure::new(format!(
                    "module '{module}' already has the agent kind {kind:?}; rename one of them"
                )));
            }
        }
        Ok(builder)
    }
}

impl Part for Definition {
    fn name(&self) -> String {
        format!("agents/{}", self.context.name())
    }

    fn rank(&self) -> Rank {
        Rank::Agents
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            if self.running().is_some_and(|it| it.control.has_ended()) {
                // The new agents take over the seats, and continue the turns.
                let failed = self.modules.lock().remove(self.context.name());
                drop(failed);
            }
            let running = match self.running() {
                Some(running) if self.started.lock().ptr_eq(&Arc::downgrade(&running)) => running,
                Some(running) => {
                    let plan = self.builder()?.plan_for(&running.control)?;
                    *self.plan.lock() = Some(plan);
                    running
                }
                None => {
                    let (app, module) = (App::of(&self.context)?, self.context.name());
                    let running = Arc::new(Running::start(&app, module, self.builder()?).await?);
                    self.modules.lock().insert(module.into(), running.clone());
                    *self.plan.lock() = None;
                    running
                }
            };
            *self.started.lock() = Arc::downgrade(&running);
            Ok(())
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let Some(running) = self.running() else { return Ok(()) };
            let checked = running.control.check(self.plan.lock().as_ref());
            Ok(checked.await?)
        })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let Some(running) = self.running() else { return };
            let plan = self.plan.lock().take();
            if let Some(plan) = plan {
                running.control.apply(plan).await;
            }
            running.control.serve();
        })
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(running) = self.running() {
                running.control.retire().await;
            }
        })
    }

    fn pause(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(running) = self.running() {
                running.control.pause().await;
            }
        })
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            // Durable actors and entities answer until the leave, and may call agents.
            #[cfg(feature = "cluster-agents")]
            if self.context.system().is_ending()
                && let (Some(running), Ok(app)) = (self.running(), App::of(&self.context))
                && running.keep_routing()
            {
                let agents = running.control.agents().clone();
                app.state::<Routing>().lock().insert(self.context.name().into(), agents);
            }
            let Some(running) = self.modules.lock().remove(self.context.name()) else {
                #[cfg(feature = "cluster-agents")]
                if let Ok(app) = App::of(&self.context) {
                    return Membership::clear(app.ownership(), self.context.name(), until).await;
                }
                return Vec::new();
            };
            #[cfg(all(feature = "sandboxes", target_os = "linux"))]
            if App::of(&self.context).is_ok_and(|app| app.sandboxes(self.context.name()).is_some())
            {
                running.control.expect_end_of_sandboxes();
            }
            // A task of its own, so that a cancelled wait leaves no seats without agents.
            task::spawn(Box::pin(async move { running.stop(until).await }))
                .await
                .unwrap_or_else(|why| vec![why.to_string()])
        })
    }

    fn failed(&self) -> BoxFuture<'_, Failure> {
        Box::pin(async {
            if let Some(running) = self.running() {
                running.control.ended().await;
                let is_wanted = self.running().is_some_and(|it| Arc::ptr_eq(&it, &running));
                if is_wanted && !self.context.system().is_stopping() {
                    return Failure::new("the supervisor of its agents has ended");
                }
            }
            std::future::pending().await
        })
    }
}
