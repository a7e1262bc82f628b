//! The MCP servers that a module owns.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use umbel_connectors::mcp::__private::{Running, start_within};
use umbel_connectors::mcp::{Mcp, McpServer, Pins};

use crate::agents::Tools;
use crate::app::App;
use crate::modules::part::{Part, Rank};
use crate::modules::{Failure, ModuleContext, Registration};

/// Time for which a start waits for the servers. A silent one must not keep the application down.
const CONNECT_WITHIN: Duration = Duration::from_secs(10);

impl App {
    /// Returns the MCP servers of a module, if it has any on this node, for example to approve a changed tool.
    ///
    /// The application's own servers have the application's name.
    #[must_use]
    pub fn mcp(&self, module: &str) -> Option<Mcp> {
        self.state::<Modules>().lock().get(module).map(|it| it.mcp().clone())
    }
}

/// The servers that are in force, by the names of their modules.
type Modules = Mutex<BTreeMap<String, Arc<Running>>>;

/// The servers as one instance of a module defines them.
struct Definition {
    context: ModuleContext,
    modules: Arc<Modules>,
    pins: PathBuf,
    servers: Vec<McpServer>,
    /// The connections of this instance. Those that a reload has replaced end with their last instance.
    running: Mutex<Option<Arc<Running>>>,
}

/// Lets a module own MCP servers.
pub(crate) fn register(
    module: &mut Registration,
    pins: PathBuf,
    servers: Vec<McpServer>,
) -> Result<(), Failure> {
    let context = module.context().clone();
    let app = App::of(&context)?;
    let (modules, pins) = (app.state(), app.0.settings.path(pins));
    module.part(Arc::new(Definition {
        context,
        modules,
        pins,
        servers,
        running: Mutex::default(),
    }));
    Ok(())
}

impl Part for Definition {
    fn name(&self) -> String {
        format!("mcp/{}", self.context.name())
    }

    fn rank(&self) -> Rank {
        Rank::Tools
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            if self.running.lock().is_some() {
                return Ok(());
            }
            let (module, pins) = (self.context.name(), Pins::open(&self.pins)?);
            let kept = self.modules.lock().get(module).cloned();
            let running = match kept.filter(|it| it.is_like(&pins, &self.servers)) {
                Some(kept) => kept,
                None => {
                    let (system, name) = (self.context.system(), self.name());
                    Arc::new(
                        start_within(system, &name, pins, &self.servers, CONNECT_WITHIN).await?,
                    )
                }
            };
            let mcp = running.mcp().clone();
            Tools::set(&self.context, "mcp", move |agents| Ok(agents.tools(mcp.clone())));
            self.modules.lock().entry(module.into()).or_insert_with(|| running.clone());
            *self.running.lock() = Some(running);
            Ok(())
        })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        if let Some(running) = self.running.lock().clone() {
            running.renew_like(&self.servers);
            self.modules.lock().insert(self.context.name().into(), running);
        }
        Box::pin(async {})
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            self.running.lock().take();
            let Some(running) = self.modules.lock().remove(self.context.name()) else {
                return Vec::new();
            };
            let late = timeout_at(until, running.tree().stop()).await.err();
            Vec::from_iter(late.map(|_| format!("{} did not stop in time", self.name())))
        })
    }
}
