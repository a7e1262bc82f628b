//! The HTTP server of an application: its routes, its layers, its address and its readiness.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::IntoResponse;
use axum::routing::Route;
use serde::de::DeserializeOwned;
use tower::{Layer, Service};
use umbel_http::__private::Origins;
use umbel_http::{HttpServerBuilder, Metrics};

use crate::app::App;
use crate::builder::AppBuilder;
use crate::error::AppError;
use crate::modules::runtime::HttpParts;
use crate::modules::{Failure, HttpConfig, ModuleContext};
use crate::settings::{Deployment, Place, Settings};

/// The default shutdown delay in Kubernetes and in a cluster. A load balancer needs up to this time to stop sending requests.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(5);

/// The environment variable that Kubernetes sets in each container.
const KUBERNETES: &str = "KUBERNETES_SERVICE_HOST";

impl App {
    /// Returns the addresses of the HTTP server. Empty if there are no routes and no configured address.
    #[must_use]
    pub fn http_addresses(&self) -> Vec<SocketAddr> {
        self.runtime().http_addresses()
    }
}

impl AppBuilder {
    /// Adds routes, whose handlers can take `State<App>`.
    pub fn routes(self, routes: axum::Router<App>) -> Self {
        self.register(move |module| {
            let app = App::of(module.context())?;
            module.routes(routes.clone().with_state(app));
            Ok(())
        })
    }

    /// Adds a tower layer, such as CORS or compression, around the routes of all modules and the server's own errors.
    ///
    /// Each call wraps the earlier ones, so add CORS last. `/healthz`, `/readyz`, `/metrics` and the admin API pass
    /// no layer. [`HttpServerBuilder::layer`] has the details.
    ///
    /// The layer also gets requests while the application starts and stops. So a login that calls actors
    /// belongs in [`routes_with`](Self::routes_with).
    ///
    /// ```
    /// use umbel::App;
    /// use umbel::http::axum::{middleware::map_response, response::Response};
    ///
    /// let no_frames = async |response: Response| ([("x-frame-options", "DENY")], response);
    /// let shop = App::builder("shop").layer(map_response(no_frames));
    /// # drop(shop);
    /// ```
    pub fn layer<L>(self, layer: L) -> Self
    where
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        self.change_server(move |server, _| Ok(server.layer(layer.clone())))
    }

    /// Adds the [`layer`](Self::layer) that `make` builds from the application and the program's own settings.
    /// Their type is the same as in [`routes_with`](Self::routes_with).
    ///
    /// `make` runs before the server starts, once for each address that is tried. Its error fails the start.
    /// A reload does not change the layer.
    ///
    /// ```
    /// use umbel::App;
    /// use umbel::http::axum::{http::HeaderValue, middleware::map_response, response::Response};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Settings {
    ///     origin: String,
    /// }
    ///
    /// let shop = App::builder("shop").layer_with(|_app, settings: Settings| {
    ///     let cors = [("access-control-allow-origin", HeaderValue::try_from(settings.origin)?)];
    ///     Ok(map_response(move |response: Response| std::future::ready((cors.clone(), response))))
    /// });
    /// # drop(shop);
    /// ```
    pub fn layer_with<S, L>(
        self,
        make: impl Fn(App, S) -> Result<L, Failure> + Send + Sync + 'static,
    ) -> Self
    where
        S: DeserializeOwned + 'static,
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        // The section of the settings needs a module of its name.
        self.register(|_| Ok(())).change_server(move |server, context| {
            Ok(server.layer(make(App::of(context)?, crate::routes::settings(context)?)?))
        })
    }

    /// Transforms the router of each module before it is mounted, for example to add a layer that reads axum's `MatchedPath`.
    ///
    /// Each call wraps the earlier ones, as with axum's `Router::layer`. So the last layer sees a request first.
    /// A layer sees the request's whole path. For the module's route `/`, that is the prefix without a last slash.
    ///
    /// These layers do not see the errors of the server itself, such as the 504 of a deadline. For CORS, use [`layer`](Self::layer).
    pub fn routes_through(
        mut self,
        layer: impl Fn(axum::Router) -> axum::Router + Send + Sync + 'static,
    ) -> Self {
        self.runtime.http.layers.push(Arc::new(layer));
        self
    }

    /// Serves these metrics at `/metrics` of the server for the routes. Without this call, that server has no such path.
    ///
    /// With the setting `app.probes`, the probes serve them too.
    pub fn metrics(mut self, metrics: Metrics) -> Self {
        #[cfg(feature = "ownership")]
        {
            self.node.metrics = Some(metrics.clone());
        }
        self.runtime.http.metrics = Some(metrics);
        self
    }

    /// Changes the server for the routes before it starts. `change` gets a context with the application's name.
    fn change_server(
        mut self,
        change: impl Fn(HttpServerBuilder, &ModuleContext) -> Result<HttpServerBuilder, Failure>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        self.runtime.http.changes.push(Arc::new(change));
        self
    }
}

/// Adds the addresses, the readiness and the traces of the application to the parts that the program has given.
pub(crate) fn complete(mut http: HttpParts, app: &App) -> HttpParts {
    let settings = &app.0.settings;
    http.config = settings.http();
    if http.config.is_none() {
        http.default_addresses = settings.default_http();
        http.ignores_port = settings.place == Place::Process && std::env::var_os("PORT").is_some();
    }
    if settings.place == Place::Process
        && (settings.deployment == Deployment::Cluster || std::env::var_os(KUBERNETES).is_some())
    {
        http.shutdown_delay = SHUTDOWN_DELAY;
    }
    #[cfg(feature = "ownership")]
    {
        let node = app.node().clone();
        let check =
            move || umbel_cluster::hosting::__private::check_node(&node).map_err(str::to_owned);
        http.conditions.push(("node", Arc::new(check)));
    }
    #[cfg(feature = "telemetry")]
    if crate::log::has_collector(settings) || matches!(settings.place, Place::Isolated(_)) {
        // As the innermost layer, it leaves requests alone that the program traces itself.
        let traces = |it: axum::Router| it.layer(umbel_telemetry::HttpTraces::unless_traced());
        http.layers.insert(0, Arc::new(traces));
    }
    http
}

impl Settings {
    /// Refuses a development node that other machines could reach.
    pub(crate) fn check_http(&self) -> Result<(), &'static str> {
        match self.http() {
            Some(http) if self.deployment == Deployment::Development && !is_loopback(&http) => Err(
                "a development node listens on loopback only: change `http.listen` or `app.mode`",
            ),
            _ => Ok(()),
        }
    }

    /// Refuses origins that the server would refuse only after the database has been opened.
    pub(crate) fn check_origins(&self) -> Result<(), AppError> {
        let origins = self.config.http.as_ref().and_then(|it| it.origins.as_deref());
        Origins::new(origins.unwrap_or_default()).map(drop).map_err(AppError::start)
    }

    /// Returns the configured HTTP server. For a development node, all interfaces mean loopback.
    fn http(&self) -> Option<HttpConfig> {
        let mut http = self.config.http.clone()?;
        if let Place::Simulated { .. } = self.place {
            http.listen = self.default_http().remove(0);
        } else if self.deployment == Deployment::Development
            && let Some(port) = http.listen.strip_prefix("0.0.0.0:")
        {
            http.listen = format!("127.0.0.1:{port}");
        }
        Some(http)
    }

    /// Returns the addresses to try for routes if none is configured.
    fn default_http(&self) -> Vec<String> {
        let loopback = |port: u16| format!("127.0.0.1:{port}");
        match (&self.place, self.deployment) {
            (Place::Simulated { .. }, _) => vec!["0.0.0.0:8080".to_owned()],
            (Place::Isolated(_), _) => vec![loopback(0)],
            (Place::Process, Deployment::Development) => {
                (8080..8100).chain([0]).map(loopback).collect()
            }
            (Place::Process, _) => vec![loopback(8080)],
        }
    }
}

pub(crate) fn is_loopback(http: &HttpConfig) -> bool {
    let mut addresses = http.admin.iter().map(|it| &it.listen).chain([&http.listen]);
    addresses.all(|it| {
        it.starts_with("localhost:")
            || it.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback())
    })
}
