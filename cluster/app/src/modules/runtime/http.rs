//! The HTTP servers of a runtime: one for the modules' routes, and one for the admin API.

mod cut_off;
mod whole_path;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::supervision::__private::contained;
use umbel_http::__private::Group;
use umbel_http::{HttpServer, Problem, Routes};
use umbel_services::Failure;

use self::cut_off::unless_cut_off;
use super::admin_token::AdminToken;
use super::instance::Instance;
use super::lifecycle::InstanceStatus;
use super::parts::{HttpParts, RouterLayer};
use super::requests::PendingRequests;
use crate::modules::context::ModuleContext;
use crate::modules::error::LoadError;

/// The table of the modules' routes, and the servers.
#[derive(Default)]
pub(super) struct Http {
    routes: Routes,
    layers: Vec<RouterLayer>,
    shutdown_delay: Duration,
    /// The end of the shutdown delay, once it has begun.
    delay_end: OnceLock<Instant>,
    servers: Mutex<Servers>,
    /// Unset if there is no admin API.
    pub(super) admin_token: OnceLock<AdminToken>,
}

#[derive(Default)]
struct Servers {
    modules: Option<Arc<HttpServer>>,
    /// True once the server for the modules accepts no more connections.
    is_stopping: bool,
    admin: Option<HttpServer>,
}

/// The mounted routes of a module, if it has any.
pub(super) type Mount = Mutex<Option<(PreparedRoutes, Group)>>;

/// The routers of an instance, each with its prefix. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct PreparedRoutes(Vec<(String, Router)>);

impl Http {
    pub(super) fn new(parts: &HttpParts) -> Self {
        let configured = parts.config.as_ref().and_then(|http| http.shutdown_delay);
        let shutdown_delay = configured.unwrap_or(parts.shutdown_delay);
        Self { layers: parts.layers.clone(), shutdown_delay, ..Self::default() }
    }

    /// Returns the table in which the modules' routes are mounted.
    pub(super) fn routes(&self) -> Routes {
        self.routes.clone()
    }

    /// Keeps the servers that have been started, until the runtime stops them.
    pub(super) fn set_servers(&self, modules: HttpServer, admin: Option<HttpServer>) {
        *self.servers.lock() =
            Servers { modules: Some(Arc::new(modules)), is_stopping: false, admin };
    }

    /// Makes `/readyz` answer 503 and keeps serving until load balancers have had time to notice.
    /// Takes at most half of `within`. Several calls share one delay.
    pub(super) async fn announce_shutdown(&self, within: Duration) {
        let delay = self.shutdown_delay.min(within / 2);
        match self.serving() {
            Some(server) if !delay.is_zero() => server.announce_shutdown(),
            _ => return,
        }
        let own_end = Instant::now() + delay;
        let first_end = *self.delay_end.get_or_init(|| own_end);
        tokio::time::sleep_until(first_end.min(own_end)).await;
    }

    /// Returns the server for the modules' routes while it accepts connections.
    fn serving(&self) -> Option<Arc<HttpServer>> {
        let servers = self.servers.lock();
        servers.modules.clone().filter(|_| !servers.is_stopping)
    }

    /// Returns the addresses of the server for the modules' routes.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        addresses(self.serving().as_deref())
    }

    /// Returns the addresses of the admin API.
    pub(super) fn admin_addresses(&self) -> Vec<SocketAddr> {
        addresses(self.servers.lock().admin.as_ref())
    }

    /// Returns the routes of an instance, with the runtime's layers. Returns `None` if it has no
    /// routes.
    pub(super) fn prepare(&self, instance: &Instance) -> Result<Option<PreparedRoutes>, LoadError> {
        let refused = |why| LoadError::Register { module: instance.name().to_owned(), why };
        let relative = instance.module.routes(&instance.context).map_err(refused)?;
        // axum panics if two routes overlap.
        let absolute = contained::run(|| instance.routers.iter().cloned().reduce(Router::merge))
            .map_err(|why| refused(Failure::new(format!("its routers conflict: {why}"))))?;
        let routers =
            [(instance.module.prefix(), relative), ("/".into(), absolute.unwrap_or_default())];
        let routers = routers
            .into_iter()
            .filter(|(_, router)| Group::is_needed(router))
            .map(|(prefix, router)| (prefix.clone(), self.with_layers(instance, &prefix, router)));
        // axum panics at a `route_layer` on a router that has only a fallback.
        let routers: Vec<_> = contained::run(|| routers.collect())
            .map_err(|why| refused(Failure::new(format!("`routes_through` failed: {why}"))))?;
        Ok((!routers.is_empty()).then_some(PreparedRoutes(routers)))
    }

    fn with_layers(&self, instance: &Instance, prefix: &str, router: Router) -> Router {
        let owner = Arc::new(RouteOwner {
            status: instance.status().clone(),
            is_held: instance.is_held(),
            context: instance.context.clone(),
        });
        let router = router.layer(from_fn(move |request, next| owner.clone().serve(request, next)));
        whole_path::through(&self.layers, prefix, router)
    }

    /// Mounts the routes of an instance in place of those that were mounted before. Returns the
    /// requests that the old routes still have to answer.
    ///
    /// # Errors
    /// Returns an error if a prefix or a route cannot be used. The old routes then stay mounted.
    pub(super) fn mount(
        &self,
        module: &str,
        mount: &Mount,
        prepared: Option<PreparedRoutes>,
    ) -> Result<PendingRequests, LoadError> {
        let new = prepared.unwrap_or_default();
        let mut mount = mount.lock();
        let (current, group) = mount
            .get_or_insert_with(|| (PreparedRoutes::default(), Group::new(&self.routes, module)));
        let retired = group.replace(&new.0);
        let retired = retired.map_err(|why| LoadError::Mount { module: module.to_owned(), why })?;
        *current = new;
        Ok(PendingRequests { retired })
    }

    /// Makes the routes of a module that is not loaded answer 503 until they are mounted.
    pub(super) fn reserve(&self, module: &str, prepared: &PreparedRoutes) -> Result<(), LoadError> {
        let reserved = Group::new(&self.routes, module).reserve(&prepared.0);
        reserved.map_err(|why| LoadError::Mount { module: module.to_owned(), why })
    }

    /// Returns the routes that are mounted.
    pub(super) fn mounted(&self, mount: &Mount) -> Option<PreparedRoutes> {
        mount.lock().as_ref().map(|(prepared, _)| prepared.clone())
    }

    /// Unmounts the routes of a module that is being stopped. Because the module may be loaded
    /// again, its paths answer 503 with `Retry-After` until then.
    pub(super) fn unmount(&self, mount: &Mount) -> PendingRequests {
        let mounted = mount.lock().take();
        PendingRequests { retired: mounted.map(|(_, group)| group.suspend()).unwrap_or_default() }
    }

    /// Stops the server for the modules' routes: it accepts no new requests and finishes the
    /// current ones. Returns `false` if some had to be cut off at `until`. This method may be
    /// cancelled, and called again.
    pub(super) async fn stop_modules(&self, until: Instant) -> bool {
        let server = {
            let mut servers = self.servers.lock();
            servers.is_stopping = true;
            servers.modules.clone()
        };
        let Some(server) = server else { return true };
        let cut = server.drain(until.saturating_duration_since(Instant::now())).await;
        if cut > 0 {
            tracing::warn!(target: "umbel::module", cut, "cut off unfinished requests");
        }
        cut == 0
    }

    /// Closes both servers at once. A server's layer may hold the runtime.
    pub(super) fn drop_servers(&self) {
        let _servers = std::mem::take(&mut *self.servers.lock());
    }

    /// Stops the admin API, and closes the connections that the other server still has.
    pub(super) async fn stop_admin(&self, within: Duration) {
        let server = std::mem::take(&mut *self.servers.lock()).admin;
        if let Some(server) = server {
            server.shutdown(within).await;
        }
    }
}

fn addresses(server: Option<&HttpServer>) -> Vec<SocketAddr> {
    server.map(|server| server.addresses().to_vec()).unwrap_or_default()
}

/// The instance to which some routes belong. axum clones a layer several times for each request, so all
/// checks are in one layer, which has only a pointer to this.
struct RouteOwner {
    status: Arc<InstanceStatus>,
    is_held: Arc<AtomicBool>,
    context: ModuleContext,
}

impl RouteOwner {
    /// Handles a request, but answers 503 while the application starts, or the module is being restarted.
    async fn serve(self: Arc<Self>, request: Request, next: Next) -> Response {
        let detail = if self.is_held.load(Ordering::Acquire) {
            "the application is starting"
        } else if self.status.is_up() {
            return unless_cut_off(&self.context, request, next).await;
        } else {
            "the module has failed and is being restarted"
        };
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE).detail(detail);
        problem.retry_after(Duration::from_secs(1)).into_response()
    }
}
