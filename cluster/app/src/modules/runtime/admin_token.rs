//! The token of the admin API, which follows the configuration.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use parking_lot::Mutex;
use umbel_config::secret::Secret;
use umbel_http::{Bearer, BearerError};
use umbel_services::tower::{Layer, ServiceExt};

use crate::modules::config::RuntimeConfig;

/// The token that the admin API accepts. Clones share it.
#[derive(Clone)]
pub(super) struct AdminToken(Arc<Mutex<Current>>);

struct Current {
    bearer: Bearer,
    token: Secret,
    /// False if the program has set the token in place of the one in the file or the environment.
    is_written: bool,
}

impl AdminToken {
    pub(super) const KEY: &str = "http.admin.token";

    pub(super) fn new(token: &Secret, config: &RuntimeConfig) -> Result<Self, BearerError> {
        Ok(Self(Arc::new(Mutex::new(Current::new(token, config)?))))
    }

    /// Takes the token of a configuration that was read again, unless the program has set its own.
    pub(super) fn reload(&self, config: &RuntimeConfig) -> Result<(), BearerError> {
        let mut current = self.0.lock();
        if let Some(token) = configured(config).filter(|_| current.is_written) {
            *current = Current::new(token, config)?;
        }
        Ok(())
    }

    /// Takes the token of a configuration from the program. A token that `new` has from its file does
    /// not replace one that the program has set.
    pub(super) fn reconfigure(
        &self,
        old: &RuntimeConfig,
        new: &RuntimeConfig,
    ) -> Result<(), BearerError> {
        // An unchanged token may be one that the builder has overridden.
        let is_changed =
            |token: &&Secret| configured(old).map(Secret::expose) != Some(token.expose());
        match configured(new).filter(is_changed) {
            Some(token) if !is_written(token, new) => *self.0.lock() = Current::new(token, new)?,
            _ => self.reload(new)?,
        }
        Ok(())
    }

    /// Returns whether the file or the environment of `config` has the accepted token.
    pub(super) fn is_written_in(&self, config: &RuntimeConfig) -> bool {
        is_written(&self.0.lock().token, config)
    }

    /// Passes a request on if it has the token. This is a middleware of axum.
    pub(super) async fn guard(State(token): State<Self>, request: Request, next: Next) -> Response {
        let guarded = token.0.lock().bearer.layer(next);
        let Ok(response) = guarded.oneshot(request).await;
        response
    }
}

impl Current {
    fn new(token: &Secret, config: &RuntimeConfig) -> Result<Self, BearerError> {
        let bearer = Bearer::new(token.clone())?;
        Ok(Self { bearer, token: token.clone(), is_written: is_written(token, config) })
    }
}

fn configured(config: &RuntimeConfig) -> Option<&Secret> {
    Some(&config.http.as_ref()?.admin.as_ref()?.token)
}

fn is_written(token: &Secret, config: &RuntimeConfig) -> bool {
    let tree = config.tree.as_ref().and_then(|tree| tree.get("http")?.get("admin")?.get("token"));
    let written = tree.and_then(|tree| tree.read::<Secret>().ok());
    written.is_some_and(|written| token.is(written.expose().as_bytes()))
}
