//! The HTTP servers of a runtime: one for the modules' routes, and one for the admin API.

mod cut_off;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::Signal;
use umbel_http::{HttpServer, MountError, Mounted, Problem, Routes};

pub(super) use self::cut_off::is_handling;
use super::admin_token::AdminToken;
use super::instance::Instance;
use super::lifecycle::InstanceStatus;
use super::parts::{HttpParts, RouterLayer};
use super::requests::PendingRequests;
use crate::error::LoadError;

/// The environment variable that Kubernetes sets in each container.
const KUBERNETES: &str = "KUBERNETES_SERVICE_HOST";

/// The default shutdown delay in Kubernetes, which needs up to this time to stop sending requests
/// to a pod.
const POD_SHUTDOWN_DELAY: Duration = Duration::from_secs(5);

/// The table of the modules' routes, and the servers.
#[derive(Default)]
pub(super) struct Http {
    routes: Routes,
    layer: Option<RouterLayer>,
    shutdown_delay: Duration,
    servers: Mutex<Servers>,
    /// Unset if there is no admin API.
    pub(super) admin_token: OnceLock<AdminToken>,
}

#[derive(Default)]
struct Servers {
    modules: Option<HttpServer>,
    admin: Option<HttpServer>,
}

/// The mounted routes of a module, if it has any.
pub(super) type Mount = Mutex<Option<(PreparedRoutes, Mounted)>>;

/// A router with the prefix under which it is mounted. Cheap to clone.
#[derive(Clone)]
pub(super) struct PreparedRoutes {
    prefix: String,
    router: Router,
}

impl Http {
    pub(super) fn new(parts: &HttpParts) -> Self {
        let default = match std::env::var_os(KUBERNETES) {
            Some(_) => POD_SHUTDOWN_DELAY,
            None => Duration::ZERO,
        };
        let shutdown_delay = parts.shutdown_delay.unwrap_or(default);
        Self { layer: parts.layer.clone(), shutdown_delay, ..Self::default() }
    }

    /// Returns the table in which the modules' routes are mounted.
    pub(super) fn routes(&self) -> Routes {
        self.routes.clone()
    }

    /// Keeps the servers that have been started, until the runtime stops them.
    pub(super) fn set_servers(&self, modules: HttpServer, admin: Option<HttpServer>) {
        *self.servers.lock() = Servers { modules: Some(modules), admin };
    }

    /// Makes `/readyz` answer 503 and keeps serving until load balancers have had time to notice.
    /// Returns the rest of `within`. Does nothing unless the signal is SIGTERM, because a person at
    /// a terminal should not have to wait.
    pub(super) async fn announce_shutdown(&self, signal: Signal, within: Duration) -> Duration {
        let delay = match signal {
            Signal::Terminate => self.shutdown_delay.min(within / 2),
            _ => Duration::ZERO,
        };
        match &self.servers.lock().modules {
            Some(server) if !delay.is_zero() => server.announce_shutdown(),
            _ => return within,
        }
        tokio::time::sleep(delay).await;
        within - delay
    }

    /// Returns the addresses of the server for the modules' routes.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        addresses(self.servers.lock().modules.as_ref())
    }

    /// Returns the addresses of the admin API.
    pub(super) fn admin_addresses(&self) -> Vec<SocketAddr> {
        addresses(self.servers.lock().admin.as_ref())
    }

    /// Returns the routes of an instance, with the runtime's layers. Returns `None` if it has no
    /// routes.
    pub(super) fn prepare(&self, instance: &Instance) -> Result<Option<PreparedRoutes>, LoadError> {
        let module = instance.name().to_owned();
        let router = instance.module.routes(&instance.context);
        let router = router.map_err(|why| LoadError::Register { module, why })?;
        if !router.has_routes() {
            return Ok(None);
        }
        let status = instance.status().clone();
        let is_up = from_fn(move |request, next: Next| while_up(status.clone(), request, next));
        let phases = instance.context.phases().clone();
        let is_cut_off = from_fn(move |request, next: Next| {
            cut_off::unless_cut_off(phases.clone(), request, next)
        });
        let router = router.layer(is_cut_off).layer(is_up);
        let router = match &self.layer {
            Some(layer) => layer(router),
            None => router,
        };
        Ok(Some(PreparedRoutes { prefix: instance.module.prefix(), router }))
    }

    /// Mounts the routes of an instance in place of those that were mounted before. Returns the
    /// requests that the old routes still have to answer.
    ///
    /// # Errors
    /// Returns an error if the prefix cannot be used. The old routes then stay mounted.
    pub(super) fn mount(
        &self,
        module: &str,
        mount: &Mount,
        prepared: Option<PreparedRoutes>,
    ) -> Result<PendingRequests, LoadError> {
        let Some(new) = prepared else {
            return Ok(PendingRequests {
                retired: mount.lock().take().map(|(_, mounted)| mounted.unmount()),
            });
        };
        let mut current = mount.lock();
        if let Some((old, mounted)) = current.as_mut()
            && old.prefix == new.prefix
        {
            let retired = Some(mounted.replace(new.router.clone()));
            *old = new;
            return Ok(PendingRequests { retired });
        }
        let wrong = |why: MountError| LoadError::Mount { module: module.to_owned(), why };
        let mount_routes =
            |routes: &PreparedRoutes| self.routes.mount(&routes.prefix, routes.router.clone());
        match mount_routes(&new) {
            Ok(mounted) => {
                let old = current.replace((new, mounted));
                Ok(PendingRequests { retired: old.map(|(_, mounted)| mounted.unmount()) })
            }
            Err(MountError::Taken { by, .. })
                if current.as_ref().is_some_and(|(old, _)| old.prefix == by) =>
            {
                // The new prefix collides with the module's own old one, so unmount that first. For
                // a moment, neither is mounted.
                let (old, mounted) = current.take().expect("the match guard has checked it");
                let retired = Some(mounted.unmount());
                match mount_routes(&new) {
                    Ok(mounted) => *current = Some((new, mounted)),
                    Err(why) => {
                        // The new prefix collides with that of another module as well.
                        let mounted = mount_routes(&old)
                            .expect("only one change of the modules runs at a time");
                        *current = Some((old, mounted));
                        return Err(wrong(why));
                    }
                }
                Ok(PendingRequests { retired })
            }
            Err(why) => Err(wrong(why)),
        }
    }

    /// Returns the routes that are mounted.
    pub(super) fn mounted(&self, mount: &Mount) -> Option<PreparedRoutes> {
        mount.lock().as_ref().map(|(prepared, _)| prepared.clone())
    }

    /// Unmounts the routes of a module that is being stopped. Because the module may be loaded
    /// again, its prefix answers 503 with `Retry-After` until then.
    pub(super) fn unmount(&self, mount: &Mount) -> PendingRequests {
        PendingRequests { retired: mount.lock().take().map(|(_, mounted)| mounted.suspend()) }
    }

    /// Stops the server for the modules' routes: it accepts no new requests and finishes the
    /// current ones. Returns `false` if some had to be cut off at `until`.
    pub(super) async fn stop_modules(&self, until: Instant) -> bool {
        let server = self.servers.lock().modules.take();
        let Some(server) = server else { return true };
        let cut = server.shutdown(until.saturating_duration_since(Instant::now())).await;
        if cut > 0 {
            tracing::warn!(target: "umbel::module", cut, "cut off unfinished requests");
        }
        cut == 0
    }

    pub(super) async fn stop_admin(&self, within: Duration) {
        let server = self.servers.lock().admin.take();
        if let Some(server) = server {
            server.shutdown(within).await;
        }
    }
}

fn addresses(server: Option<&HttpServer>) -> Vec<SocketAddr> {
    server.map(|server| server.addresses().to_vec()).unwrap_or_default()
}

/// Answers 503 while the module is being restarted.
async fn while_up(status: Arc<InstanceStatus>, request: Request, next: Next) -> Response {
    if status.is_up() {
        return next.run(request).await;
    }
    let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE)
        .detail("the module has failed and is being restarted");
    ([(header::RETRY_AFTER, "1")], problem).into_response()
}
