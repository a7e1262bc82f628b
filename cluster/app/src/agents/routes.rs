//! Routes that are mounted before their agents start, and outlast a restart of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, any, any_service};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_agents::{AgentError, Agents};

use super::Modules;
use crate::app::App;
use crate::modules::part::Part;
use crate::modules::{Failure, Registration};

type Make = Arc<dyn Fn(&Agents) -> Router + Send + Sync>;

/// The routers of running agents, by their prefixes. They are kept, because a repeated chat request takes over an earlier one.
#[derive(Default)]
pub(super) struct Routers(Mutex<BTreeMap<String, (Make, Router)>>);

impl Routers {
    /// Returns the router of a prefix. A reload brings another function, and so another router.
    fn get(&self, prefix: &str, make: &Make, agents: &Agents) -> Router {
        let mut routers = self.0.lock();
        if let Some((made_by, router)) = routers.get(prefix)
            && Arc::ptr_eq(made_by, make)
        {
            return router.clone();
        }
        let router = make(agents);
        routers.insert(prefix.to_owned(), (make.clone(), router.clone()));
        router
    }
}

/// The routes below one prefix, as one instance of a module defines them.
struct Definition {
    modules: Arc<Modules>,
    module: String,
    prefix: String,
    make: Make,
}

impl Definition {
    fn router(&self) -> Option<Router> {
        let running = self.modules.lock().get(&self.module).cloned()?;
        Some(running.routers.get(&self.prefix, &self.make, running.control.agents()))
    }
}

impl Part for Definition {
    fn name(&self) -> String {
        format!("agent-routes/{}{}", self.module, self.prefix)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Makes the router now, so that the warning of a shared token does not wait for requests.
    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { drop(self.router()) })
    }

    fn stop(&self, _: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async { Vec::new() })
    }
}

/// Passes all requests below a prefix to a router of the module's agents.
pub(crate) fn register(module: &mut Registration, prefix: &str, make: Make) -> Result<(), Failure> {
    if !prefix.starts_with('/') || prefix.ends_with('/') || prefix.contains('{') {
        return Err(Failure::new(format!(
            "the routes of agents need a fixed prefix such as \"/api\", not {prefix:?}"
        )));
    }
    let modules = App::of(module.context())?.state::<Modules>();
    let name = module.context().name().to_owned();
    let routes = Arc::new(Definition { modules, module: name, prefix: prefix.to_owned(), make });
    module.part(routes.clone());
    let forward: MethodRouter = any(move |request: Request| {
        let router = routes.router();
        async move {
            let Some(router) = router else { return AgentError::Stopped.into_response() };
            <MethodRouter as Handler<(), ()>>::call(any_service(router), request, ()).await
        }
    });
    module.routes(Router::new().nest_service(prefix, forward));
    Ok(())
}
