//! The admin API, which lists, loads, unloads and reloads modules over HTTP.

use std::collections::BTreeSet;
use std::sync::Weak;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use umbel_http::Problem;

use super::Runtime;
use super::shared::Shared;
use crate::modules::error::{LoadError, ReplaceError, UnloadError};
use crate::modules::options::Dependents;
use crate::modules::view::ModuleView;

/// The path of the API.
pub(super) const PREFIX: &str = "/modules";

/// Returns the routes `GET /modules` and `GET /modules/{name}`, and below that `POST` for `load`,
/// `reload` and `unload`.
pub(super) fn router(runtime: Weak<Shared>) -> Router {
    Router::new()
        .route("/", get(list))
        .route("/{module}", get(show))
        .route("/{module}/load", post(load))
        .route("/{module}/unload", post(unload))
        .route("/{module}/reload", post(reload))
        .with_state(Admin(runtime))
}

#[derive(Clone)]
struct Admin(Weak<Shared>);

impl Admin {
    fn runtime(&self) -> Result<Runtime, Problem> {
        let stopped =
            || Problem::new(StatusCode::SERVICE_UNAVAILABLE).detail("the runtime has stopped");
        Ok(Runtime::new(self.0.upgrade().ok_or_else(stopped)?))
    }

    fn view(&self, module: &str) -> Result<Json<ModuleView>, Problem> {
        let view = self.runtime()?.modules().into_iter().find(|view| view.name == module);
        let unknown = || {
            let detail = format!("there is no module '{module}'");
            Problem::new(StatusCode::NOT_FOUND).detail(detail)
        };
        view.map(Json).ok_or_else(unknown)
    }

    fn started(&self, module: &str) -> Result<Json<Started>, Problem> {
        let Json(module) = self.view(module)?;
        Ok(Json(Started { module, needs_restart: self.runtime()?.shared.needs_restart() }))
    }
}

/// The answer to `load` and `reload`.
#[derive(Serialize)]
struct Started {
    #[serde(flatten)]
    module: ModuleView,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    needs_restart: BTreeSet<String>,
}

async fn list(State(admin): State<Admin>) -> Result<Json<Value>, Problem> {
    let runtime = admin.runtime()?;
    Ok(Json(json!({ "runtime": runtime.name(), "modules": runtime.modules() })))
}

async fn show(
    State(admin): State<Admin>,
    Path(module): Path<String>,
) -> Result<Json<ModuleView>, Problem> {
    admin.view(&module)
}

async fn load(
    State(admin): State<Admin>,
    Path(module): Path<String>,
) -> Result<Json<Started>, Problem> {
    admin.runtime()?.load_known(&module).await.map_err(|why| not_loaded(&why))?;
    admin.started(&module)
}

async fn reload(
    State(admin): State<Admin>,
    Path(module): Path<String>,
) -> Result<Json<Started>, Problem> {
    let reloaded = admin.runtime()?.reload(&module).await;
    reloaded.map_err(|why| match &why {
        ReplaceError::Load(why) => not_loaded(why),
        ReplaceError::NotLoaded { .. } | ReplaceError::Restarting { .. } => {
            problem(StatusCode::CONFLICT, &why)
        }
        _ => problem(StatusCode::UNPROCESSABLE_ENTITY, &why),
    })?;
    admin.started(&module)
}

/// The query of `unload`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Unload {
    /// True to also unload the modules that require this one.
    #[serde(default)]
    cascade: bool,
}

async fn unload(
    State(admin): State<Admin>,
    Path(module): Path<String>,
    Query(Unload { cascade }): Query<Unload>,
) -> Result<Json<Value>, Problem> {
    let dependents = if cascade { Dependents::Cascade } else { Dependents::Refuse };
    match admin.runtime()?.unload(&module, dependents).await {
        Ok(unloaded) => Ok(Json(json!({ "unloaded": unloaded }))),
        Err(why @ UnloadError::Stopped) => Err(problem(StatusCode::SERVICE_UNAVAILABLE, &why)),
        Err(why @ UnloadError::NotLoaded { .. }) => {
            // Answer 404 if no module has this name.
            let _ = admin.view(&module)?;
            Err(problem(StatusCode::CONFLICT, &why))
        }
        Err(why) => {
            let problem = problem(StatusCode::CONFLICT, &why);
            Err(match why {
                UnloadError::Required { dependents, .. } => problem
                    .with("dependents", json!(dependents))
                    .with("cascade", "?cascade=true".into()),
                _ => problem,
            })
        }
    }
}

fn not_loaded(why: &LoadError) -> Problem {
    let status = match why {
        LoadError::Unknown { .. } => StatusCode::NOT_FOUND,
        LoadError::Loaded { .. } | LoadError::Missing { .. } | LoadError::Overtaken { .. } => {
            StatusCode::CONFLICT
        }
        LoadError::Stopped => StatusCode::SERVICE_UNAVAILABLE,
        // The start took too long.
        LoadError::Start { source: None, .. } => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    problem(status, why)
}

fn problem(status: StatusCode, why: &dyn std::error::Error) -> Problem {
    Problem::new(status).detail(why.to_string())
}
