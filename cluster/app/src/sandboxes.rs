//! The sandboxes that a module owns.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use umbel_isolation::sandboxes::__private::{adopt_options, ended};
use umbel_isolation::sandboxes::{Sandboxes, SandboxesOptions};

use crate::app::App;
use crate::modules::part::{Part, Rank};
use crate::modules::{Failure, ModuleContext, Registration};

impl App {
    /// Returns the sandboxes of a module, if it runs any on this node. They stay valid until its unload.
    ///
    /// The application's own sandboxes have the application's name.
    #[must_use]
    pub fn sandboxes(&self, module: &str) -> Option<Sandboxes> {
        self.state::<Modules>().lock().get(module).cloned()
    }
}

/// The running sandboxes, by the names of their modules.
type Modules = Mutex<BTreeMap<String, Sandboxes>>;

/// The sandboxes as one instance of a module defines them.
struct Definition {
    context: ModuleContext,
    modules: Arc<Modules>,
    options: SandboxesOptions,
    /// The templates of the agents' tool.
    for_agents: Vec<String>,
}

/// Lets a module own sandboxes.
pub(crate) fn register(
    module: &mut Registration,
    options: SandboxesOptions,
    for_agents: &[&str],
) -> Result<(), Failure> {
    if !cfg!(feature = "agents") && !for_agents.is_empty() {
        return Err(Failure::new(
            "the tool `run` needs the feature `agents`; switch it on, or call `sandboxes` instead",
        ));
    }
    let context = module.context().clone();
    let modules = App::of(&context)?.state();
    let for_agents = for_agents.iter().map(ToString::to_string).collect();
    module.part(Arc::new(Definition { context, modules, options, for_agents }));
    Ok(())
}

impl Definition {
    fn running(&self) -> Option<Sandboxes> {
        self.modules.lock().get(self.context.name()).cloned()
    }

    /// Gives this instance's agents the tool `run`.
    #[cfg(feature = "agents")]
    fn offer(&self, sandboxes: Sandboxes) {
        let templates = self.for_agents.clone();
        crate::agents::Tools::set(&self.context, "sandboxes", move |agents| {
            let templates = Vec::from_iter(templates.iter().map(String::as_str));
            Ok(agents.tools(umbel_agents::Commands::new(&sandboxes, &templates)?))
        });
    }

    #[cfg(not(feature = "agents"))]
    fn offer(&self, _: Sandboxes) {}
}

impl Part for Definition {
    fn name(&self) -> String {
        format!("sandboxes/{}", self.context.name())
    }

    fn rank(&self) -> Rank {
        Rank::Tools
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let sandboxes = match self.running() {
                // The agents and the program have handles that new sandboxes would not serve.
                Some(running) if ended(&running).now_or_never().is_some() => {
                    return Err(Failure::new(
                        "their supervisor has ended; unload the module, and load it again",
                    ));
                }
                Some(running) => {
                    adopt_options(&running, &self.options).map_err(|why| {
                        Failure::new(format!("{why}; unload the module and load it again, which in a single process keeps files only with a state directory"))
                    })?;
                    running
                }
                None => Sandboxes::start(self.context.system(), self.options.clone()).await?,
            };
            self.modules.lock().insert(self.context.name().into(), sandboxes.clone());
            if !self.for_agents.is_empty() {
                self.offer(sandboxes);
            }
            Ok(())
        })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let Some(sandboxes) = self.modules.lock().remove(self.context.name()) else {
                return Vec::new();
            };
            let earlier = sandboxes.problems().len();
            if timeout_at(until, sandboxes.shutdown()).await.is_err() {
                return vec![format!("{} did not stop in time", self.name())];
            }
            sandboxes.problems().split_off(earlier)
        })
    }

    fn failed(&self) -> BoxFuture<'_, Failure> {
        Box::pin(async {
            if let Some(running) = self.running() {
                ended(&running).await;
                if self.running().is_some() && !self.context.system().is_ending() {
                    return Failure::new("the supervisor of its sandboxes has ended");
                }
            }
            std::future::pending().await
        })
    }
}
