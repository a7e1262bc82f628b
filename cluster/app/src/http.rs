//! The HTTP server of an application: its routes, its layers, its address and its readiness.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::Request;
use axum::response::IntoResponse;
use axum::routing::Route;
use serde::de::DeserializeOwned;
use tower::{Layer, Service};

use crate::app::App;
use crate::builder::AppBuilder;
use crate::modules::__private::{SHUTDOWN_DELAY, change_server};
use crate::modules::{Failure, HttpConfig, RuntimeBuilder};
use crate::settings::{Deployment, Place, Settings};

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
    /// no layer. [`HttpServerBuilder::layer`](umbel_http::HttpServerBuilder::layer) has the details.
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
        self.with_runtime(|it| change_server(it, move |server, _| Ok(server.layer(layer.clone()))))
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
        self.register(|_| Ok(())).with_runtime(|runtime| {
            change_server(runtime, move |server, context| {
                Ok(server.layer(make(App::of(context)?, crate::routes::settings(context)?)?))
            })
        })
    }
}

/// Gives the runtime the server of the application.
pub(crate) fn with_server(runtime: RuntimeBuilder, app: &App) -> RuntimeBuilder {
    let settings = &app.0.settings;
    let mut runtime = match settings.http() {
        Some(config) => runtime.http(config),
        None => runtime.http_if_routes(settings.default_http()),
    };
    if settings.place != Place::Process {
        // The default depends on the environment.
        runtime = runtime.http_shutdown_delay(Duration::ZERO);
    } else if settings.deployment == Deployment::Cluster {
        runtime = runtime.http_shutdown_delay(SHUTDOWN_DELAY);
    }
    #[cfg(feature = "ownership")]
    {
        let node = app.node().clone();
        let check =
            move || umbel_cluster::hosting::__private::check_node(&node).map_err(str::to_owned);
        runtime = runtime.ready_when("node", check);
    }
    #[cfg(feature = "telemetry")]
    if crate::log::has_collector(settings) || matches!(settings.place, Place::Isolated(_)) {
        runtime =
            runtime.routes_through(|it| it.layer(umbel_telemetry::HttpTraces::unless_traced()));
    }
    runtime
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
