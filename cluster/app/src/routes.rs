//! Routes with a state of the program's own.

use std::any::Any;

use serde::de::DeserializeOwned;

use crate::app::App;
use crate::builder::AppBuilder;
use crate::modules::context::exact_config;
use crate::modules::{Failure, ModuleContext, SectionError};

impl AppBuilder {
    /// Adds the routes that `make` builds from the application and the program's own settings. Put both into a
    /// state, which handlers, extractors and middleware then get from axum.
    ///
    /// The settings are the section `[modules.NAME]`, where `NAME` is the application's name. Variables such as
    /// `UMBEL_RUNTIME_MODULES__MY_SHOP__TOKEN` override the file, and [`setting`](Self::setting) overrides both.
    /// Their type lists all keys of that section, also those that a task reads by [`ModuleContext::config`].
    /// A program without settings writes `|app, ()|`.
    ///
    /// The start fails if `make` fails, or if a setting is missing, invalid or unknown. Declare a secret as a
    /// [`Secret`](crate::modules::Secret), which neither an error nor `Debug` shows, and which must not be empty.
    /// Leave an optional one unset. An unknown key or an empty secret may go unnoticed in an enum, with serde's `flatten`,
    /// and in a section that the program has written into its [`config`](Self::config).
    ///
    /// `make` runs again at each reload, with the current settings. If that fails, the earlier routes keep serving.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use serde::Deserialize;
    /// use umbel::App;
    /// use umbel::http::axum::extract::{Request, State};
    /// use umbel::http::axum::http::StatusCode;
    /// use umbel::http::axum::middleware::{Next, from_fn_with_state};
    /// use umbel::http::axum::{Router, response::Response, routing::get};
    /// use umbel::modules::Secret;
    ///
    /// #[derive(Deserialize)]
    /// struct Settings {
    ///     token: Secret,
    /// }
    ///
    /// #[derive(Clone)]
    /// struct Shop {
    ///     app: App,
    ///     settings: Arc<Settings>,
    /// }
    ///
    /// async fn name(State(shop): State<Shop>) -> String {
    ///     shop.app.name().to_owned()
    /// }
    ///
    /// async fn guard(shop: State<Shop>, request: Request, next: Next) -> Result<Response, StatusCode> {
    ///     let token = request.headers().get("x-token");
    ///     if !token.is_some_and(|it| shop.settings.token.is(it.as_bytes())) {
    ///         return Err(StatusCode::UNAUTHORIZED);
    ///     }
    ///     Ok(next.run(request).await)
    /// }
    ///
    /// let shop = App::builder("my-shop").routes_with(|app, settings: Settings| {
    ///     let shop = Shop { app, settings: Arc::new(settings) };
    ///     let routes = Router::new().route("/name", get(name));
    ///     Ok(routes.route_layer(from_fn_with_state(shop.clone(), guard)).with_state(shop))
    /// });
    /// # drop(shop);
    /// ```
    pub fn routes_with<S: DeserializeOwned + 'static>(
        self,
        make: impl Fn(App, S) -> Result<axum::Router, Failure> + Send + Sync + 'static,
    ) -> Self {
        self.register(move |module| {
            let routes = make(App::of(module.context())?, settings(module.context())?)?;
            module.routes(routes);
            Ok(())
        })
    }
}

/// Reads the settings of a module. The type `()` reads none, and leaves the section to other parts.
pub(crate) fn settings<S: DeserializeOwned + 'static>(
    module: &ModuleContext,
) -> Result<S, SectionError> {
    let none: Box<dyn Any> = Box::new(());
    match none.downcast::<S>() {
        Ok(none) => Ok(*none),
        Err(_) => exact_config(module),
    }
}
