//! The REST API.

mod body;
mod files;
mod jobs;
mod late;
mod openapi;
mod ports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Extension, Json, Router};
use parking_lot::Mutex;
use umbel_http::{Bearer, Deadline, Mounted, Problem, Routes, Secret};

use self::body::{
    Agent, Body, Hibernation, NamedTemplate, NewCommand, NewSandbox, Ran, Refusal, Selection,
};
use crate::sandboxes::options::check_agent_id;
use crate::sandboxes::{
    AuditQuery, AuditRecord, Command, Create, SandboxError, SandboxRef, SandboxView, Sandboxes,
};

const PREFIX: &str = "/api/runtime";
const BODY_BYTES_MAX: usize = 64 << 10;
/// The number of agents beyond which those without a sandbox are forgotten.
const AGENTS_MAX: usize = 200_000;

type Answer<T> = Result<Json<T>, Refusal>;

#[derive(Clone)]
struct Api {
    sandboxes: Sandboxes,
    /// The template of each agent.
    agents: Arc<Mutex<BTreeMap<String, String>>>,
}

impl Sandboxes {
    /// Mounts the REST API at `/api/runtime`, until the returned handle is dropped.
    ///
    /// Every request needs the bearer token. The server's [deadline](umbel_http::HttpOptions::deadline)
    /// must be above 1 s. It does not limit a command, whose response begins before that.
    ///
    /// # Errors
    /// Returns [`SandboxError::Invalid`] if the token is unusable, or the prefix is taken.
    pub fn mount(&self, routes: &Routes, token: Secret) -> Result<Mounted, SandboxError> {
        let router = Router::new()
            .route("/agents", post(create_agent))
            .route("/sandboxes", get(list_sandboxes).post(create_sandbox))
            .route("/sandboxes/{id}", get(get_sandbox).delete(terminate))
            .route("/sandboxes/{id}/pause", put(pause))
            .route("/sandboxes/{id}/resume", put(resume))
            .route("/sandboxes/{id}/hibernate", put(hibernate))
            .route("/sandboxes/{id}/run", post(run))
            .route("/templates", get(list_templates).post(create_template))
            .route("/audit", get(audit))
            .route("/openapi.json", get(openapi::page))
            .merge(files::routes())
            .merge(jobs::routes())
            .merge(ports::routes())
            .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .layer(Bearer::new(token).map_err(|why| SandboxError::Invalid(why.to_string()))?)
            .with_state(Api { sandboxes: self.by("http"), agents: Arc::default() });
        routes.mount(PREFIX, router).map_err(|why| SandboxError::Invalid(why.to_string()))
    }
}

impl Api {
    fn find(&self, id: &str) -> Result<SandboxRef, Refusal> {
        self.sandboxes.get(id).ok_or_else(|| {
            Problem::new(StatusCode::NOT_FOUND).detail("there is no such sandbox").into()
        })
    }

    /// Adds an agent, or returns its template if it is known.
    fn add_agent(&self, id: &str, template: &str) -> Option<String> {
        let mut agents = self.agents.lock();
        if let Some(known) = agents.get(id) {
            return Some(known.clone());
        }
        if agents.len() >= AGENTS_MAX {
            let active: BTreeSet<_> =
                self.sandboxes.list().into_iter().filter_map(|view| view.agent_id).collect();
            agents.retain(|id, _| active.contains(id));
        }
        agents.insert(id.into(), template.into())
    }
}

/// Registers an agent.
#[utoipa::path(post, path = "/agents", request_body = Agent, responses(
    (status = 201, description = "The new agent", body = Agent),
    (status = 200, description = "The agent exists with this template", body = Agent),
))]
async fn create_agent(
    State(api): State<Api>,
    Body(agent): Body<Agent>,
) -> Result<impl IntoResponse, Refusal> {
    check_agent_id(&agent.agent_id)?;
    api.sandboxes.templates().get(&agent.template_name)?;
    match api.add_agent(&agent.agent_id, &agent.template_name) {
        None => Ok((StatusCode::CREATED, Json(agent))),
        Some(known) if known == agent.template_name => Ok((StatusCode::OK, Json(agent))),
        Some(known) => Err(Problem::new(StatusCode::CONFLICT)
            .detail(format!("the agent exists with the template {known}"))
            .into()),
    }
}

/// Creates a sandbox, or takes one from the template's pool.
#[utoipa::path(post, path = "/sandboxes", request_body = NewSandbox,
    responses((status = 201, description = "The running sandbox", body = SandboxView)))]
async fn create_sandbox(
    State(api): State<Api>,
    Body(new): Body<NewSandbox>,
) -> Result<impl IntoResponse, Refusal> {
    let create = Create {
        level: new.isolation_level,
        allow: new.allow,
        bandwidth: new.bandwidth,
        settings: crate::sandboxes::create::Settings {
            env: new.env,
            directory: new.directory,
            lifetime: new.lifetime_ms.map(std::time::Duration::from_millis),
        },
        ..Create::new(&new.agent_id).template(&new.template_name)
    };
    let view = api.sandboxes.create(create).await?.view().await?;
    api.add_agent(&new.agent_id, &new.template_name);
    Ok((
        StatusCode::CREATED,
        [(header::LOCATION, format!("{PREFIX}/sandboxes/{}", view.id))],
        Json(view),
    ))
}

/// Lists the sandboxes of all agents, or of one.
#[utoipa::path(get, path = "/sandboxes", params(Selection),
    responses((status = 200, description = "The sandboxes", body = [SandboxView])))]
async fn list_sandboxes(
    State(api): State<Api>,
    Query(Selection { agent_id }): Query<Selection>,
) -> Json<Vec<SandboxView>> {
    let mut views = api.sandboxes.list();
    views.retain(|view| agent_id.is_none() || view.agent_id == agent_id);
    Json(views)
}

/// Returns the status of a sandbox.
#[utoipa::path(get, path = "/sandboxes/{id}", params(("id" = String, Path)),
    responses((status = 200, description = "The sandbox", body = SandboxView)))]
async fn get_sandbox(State(api): State<Api>, Path(id): Path<String>) -> Answer<SandboxView> {
    Ok(Json(api.find(&id)?.view().await?))
}

/// Pauses a sandbox.
#[utoipa::path(put, path = "/sandboxes/{id}/pause", params(("id" = String, Path)),
    responses((status = 200, description = "The paused sandbox", body = SandboxView)))]
async fn pause(api: State<Api>, id: Path<String>) -> Answer<SandboxView> {
    api.find(&id)?.pause().await?;
    get_sandbox(api, id).await
}

/// Resumes a paused or hibernated sandbox.
#[utoipa::path(put, path = "/sandboxes/{id}/resume", params(("id" = String, Path)),
    responses((status = 200, description = "The running sandbox", body = SandboxView)))]
async fn resume(api: State<Api>, id: Path<String>) -> Answer<SandboxView> {
    api.find(&id)?.resume().await?;
    get_sandbox(api, id).await
}

/// Hibernates a sandbox.
#[utoipa::path(put, path = "/sandboxes/{id}/hibernate", params(("id" = String, Path)),
    request_body = Hibernation,
    responses((status = 200, description = "The hibernated sandbox", body = SandboxView)))]
async fn hibernate(
    api: State<Api>,
    id: Path<String>,
    Body(how): Body<Hibernation>,
) -> Answer<SandboxView> {
    let sandbox = api.find(&id)?;
    let most = api.sandboxes.template_of(&id).unwrap_or_default().keeps();
    sandbox.hibernate(how.keep.unwrap_or(most)).await?;
    get_sandbox(api, id).await
}

/// Runs a command to its end.
///
/// Shortly before the server's deadline the response begins, and its JSON follows later.
/// If the sandbox then fails, it breaks off.
#[utoipa::path(post, path = "/sandboxes/{id}/run", params(("id" = String, Path)),
    request_body = NewCommand,
    responses((status = 200, description = "The outcome", body = Ran)))]
async fn run(
    api: State<Api>,
    id: Path<String>,
    Extension(deadline): Extension<Deadline>,
    Body(new): Body<NewCommand>,
) -> Result<Response, Refusal> {
    let timeout = Duration::from_millis(new.timeout_ms.unwrap_or(25_000));
    let mut command =
        Command { arguments: new.command, env: new.env, stdin: new.stdin.into(), timeout };
    if let Some(directory) = new.directory {
        command = command.directory(directory);
    }
    let sandbox = api.find(&id)?;
    let running = async move {
        Ok(match new.files {
            Some(directory) => sandbox.run_for_files(command, &directory).await?.into(),
            None => Ran::from(sandbox.run(command).await?),
        })
    };
    late::answer(deadline, running).await
}

/// Terminates a sandbox. The request can be repeated for ten minutes.
#[utoipa::path(delete, path = "/sandboxes/{id}", params(("id" = String, Path)),
    responses((status = 204, description = "Nothing is left of the sandbox")))]
async fn terminate(api: State<Api>, id: Path<String>) -> Result<StatusCode, Refusal> {
    match api.find(&id) {
        Err(_) if api.sandboxes.was_terminated(&id) => {}
        found => found?.terminate().await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the templates, without the values of their environment variables.
#[utoipa::path(get, path = "/templates",
    responses((status = 200, description = "The templates", body = [NamedTemplate])))]
async fn list_templates(api: State<Api>) -> Json<Vec<NamedTemplate>> {
    let templates = api.sandboxes.templates().all().into_iter().map(|(name, mut template)| {
        template.env.values_mut().for_each(|value| *value = "***".into());
        NamedTemplate { name, template }
    });
    Json(templates.collect())
}

/// Registers a template.
#[utoipa::path(post, path = "/templates", request_body = NamedTemplate,
    responses((status = 201, description = "The template is registered")))]
async fn create_template(
    api: State<Api>,
    Body(new): Body<NamedTemplate>,
) -> Result<StatusCode, Refusal> {
    // A token for sandboxes must not open the host's files.
    let rule = "readable and image cannot be set over REST: register the template in the program";
    crate::sandboxes::error::require(
        new.template.readable.is_empty() && new.template.image.is_none(),
        rule,
    )?;
    let rule = "runc and crun cannot be chosen over REST: register the template in the program";
    crate::sandboxes::error::require(
        crate::sandboxes::template::is_default_runtime(&new.template.runtime),
        rule,
    )?;
    api.sandboxes.templates().register(&new.name, new.template)?;
    Ok(StatusCode::CREATED)
}

/// Reads the audit log.
#[utoipa::path(get, path = "/audit", params(AuditQuery),
    responses((status = 200, description = "The records, the oldest first", body = [AuditRecord])))]
async fn audit(api: State<Api>, Query(query): Query<AuditQuery>) -> Answer<Vec<AuditRecord>> {
    Ok(Json(api.sandboxes.audit(query).await?))
}
