//! The start of a runtime's HTTP servers, and the answer of `/readyz`.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::middleware::from_fn_with_state;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;
use umbel_http::{HttpOptions, HttpServer, Readiness, Routes};
use umbel_services::Failure;

use super::admin;
use super::admin_token::AdminToken;
use super::shared::Shared;
use crate::modules::config::HttpConfig;
use crate::modules::context::ModuleContext;
use crate::modules::error::{LoadError, StartRuntimeError};

/// Minimum time between two warnings about one part of `/readyz`.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// The times of those warnings, by part.
type Warnings = Mutex<LogThrottle<String>>;

impl Shared {
    /// Starts the default server for a module with routes, unless one runs.
    pub(super) async fn serve_by_default(self: &Arc<Self>, module: &str) -> Result<(), LoadError> {
        let failed = |why| LoadError::Start { module: module.to_owned(), why, source: None };
        if self.http_parts.ignores_port {
            let why = "it has routes, and PORT is set: enable the feature `http` of umbel, which reads PORT";
            return Err(failed(why.to_owned()));
        }
        let mut outcome = Ok(());
        for address in &self.http_parts.default_addresses {
            if self.http.addresses().is_empty() {
                outcome = self.serve(&HttpConfig::new(address)).await;
            }
        }
        outcome.map_err(|why| failed(why.to_string()))
    }

    /// Starts the server for the routes, and the admin API if `config` has one.
    pub(super) async fn serve(
        self: &Arc<Self>,
        config: &HttpConfig,
    ) -> Result<(), StartRuntimeError> {
        let (parts, options) = (&self.http_parts, config.options());
        // Check the token before any server starts.
        let guard = match &config.admin {
            Some(admin) => {
                let token = AdminToken::new(&admin.token, &self.resources.settings.latest())?;
                let token = self.http.admin_token.get_or_init(|| token).clone();
                Some((admin, from_fn_with_state(token, AdminToken::guard)))
            }
            None => None,
        };
        self.http.routes().set_incomplete(!self.is_started.load(Ordering::Acquire));
        let (for_readiness, for_admin) = (Arc::downgrade(self), Arc::downgrade(self));
        let warnings = Arc::new(Mutex::new(LogThrottle::new(WARN_EVERY)));
        let mut server = HttpServer::builder(self.http.routes())
            .listen(config.listen.as_str())
            .options(options.clone())
            .ready(move || readiness(for_readiness.clone(), warnings.clone()));
        if let Some(metrics) = &parts.metrics {
            server = server.metrics(metrics.clone());
        }
        if let Some(readers) = config.readers {
            server = server.readers(readers.get());
        }
        if let Some(origins) = &config.origins {
            server = server.origins(origins);
        }
        for change in &parts.changes {
            let context = ModuleContext::new(self.resources.clone(), &self.name, Vec::new(), 0);
            server = change(server, &context)
                .map_err(|why| LoadError::Register { module: self.name.clone(), why })?;
        }
        let modules = server.start().await?;
        let admin = match guard {
            Some((admin, guard)) => {
                let routes = Routes::new();
                let mounted = routes.mount(admin::PREFIX, admin::router(for_admin).layer(guard));
                mounted.expect("the admin server has no other routes").keep();
                let server = HttpServer::builder(routes).listen(admin.listen.as_str());
                // A request may change the modules, which takes long, and its client needs the
                // outcome.
                let deadline = options.deadline.max(self.resources.options.longest_change());
                let options = HttpOptions { deadline, ..options };
                Some(server.options(options).start().await?)
            }
            None => None,
        };
        self.http.set_servers(modules, admin);
        Ok(())
    }

    /// Returns an error with the reason if the runtime is starting, stopping or stopped.
    fn is_ready(&self) -> Result<(), String> {
        if self.ended.borrow().is_some() {
            return Err("it has stopped".to_owned());
        }
        if self.stopping.borrow().is_some() {
            return Err("it is stopping".to_owned());
        }
        match self.is_started.load(Ordering::Acquire) {
            true => Ok(()),
            false => Err("it is starting".to_owned()),
        }
    }
}

/// Checks the application's conditions, the runtime, its modules and its database.
async fn readiness(runtime: Weak<Shared>, warnings: Arc<Warnings>) -> Readiness {
    let Some(runtime) = runtime.upgrade() else {
        return Readiness::new().unready("runtime", "it has stopped");
    };
    let mut readiness = Readiness::new();
    for (name, check) in &runtime.http_parts.conditions {
        readiness = with_part(readiness, name, check());
    }
    readiness = with_part(readiness, "runtime", runtime.is_ready());
    let mut instances = runtime.table.instances();
    instances.retain(|instance| !instance.context.is_optional());
    let checks = join_all(instances.iter().map(|instance| instance.health())).await;
    for (instance, health) in instances.iter().zip(checks) {
        let health = health.map_err(|why| public_reason(instance.name(), &why, &warnings));
        readiness = with_part(readiness, instance.name(), health);
    }
    #[cfg(feature = "database")]
    if let Some(database) = &runtime.resources.database {
        let health = database.ping().await;
        let health =
            health.map_err(|why| public_reason("database", &Failure::from(why), &warnings));
        readiness = with_part(readiness, "database", health);
    }
    readiness
}

/// Returns the text of a failure for anonymous clients. An error from `?` may name roles, hosts or
/// files, so only the log gets its text.
fn public_reason(part: &str, why: &Failure, warnings: &Warnings) -> String {
    if !why.is_unexpected() {
        return why.to_string();
    }
    if let Some(unsaid) = warnings.lock().note(part.to_owned(), Instant::now()) {
        tracing::warn!(target: "umbel::module", part, %why, unsaid, "a readiness check has failed");
    }
    "its check has failed: see the log of the process".to_owned()
}

/// Adds a part, unless one of that name has failed. A module may have the name of another part, such as `database`.
fn with_part(all: Readiness, name: &str, is: Result<(), String>) -> Readiness {
    if all.why().any(|(failed, _)| failed == name) { all } else { all.part(name, is) }
}
