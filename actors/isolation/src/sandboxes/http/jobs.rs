//! The routes for jobs and terminals.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post, put};
use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::stream;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;
use utoipa::{IntoParams, OpenApi, ToSchema};

use super::body::{Body, Bounded, Refusal};
use super::files::{Binary, require_bytes};
use super::{Answer, Api, PREFIX, late};
use crate::sandboxes::{
    Chunk, Exit, JobOutput, JobRef, JobView, SandboxError, Start, TerminalSize,
};

#[derive(OpenApi)]
#[openapi(paths(start, list_jobs, get_job, kill, output, input, resize, kill_processes))]
pub(super) struct Description;

pub(super) fn routes() -> Router<Api> {
    Router::new()
        .route("/sandboxes/{id}/jobs", get(list_jobs).post(start))
        .route("/sandboxes/{id}/jobs/{job}", get(get_job).delete(kill))
        .route("/sandboxes/{id}/jobs/{job}/output", get(output))
        .route("/sandboxes/{id}/jobs/{job}/input", post(input))
        .route("/sandboxes/{id}/jobs/{job}/size", put(resize))
        .route("/sandboxes/{id}/processes", delete(kill_processes))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "command": ["sleep", "60"] })))]
struct NewJob {
    /// The program and its arguments.
    command: Vec<String>,
    #[serde(default)]
    env: BTreeMap<String, String>,
    /// The working directory.
    directory: Option<String>,
    /// Default and maximum: one day.
    timeout_ms: Option<u64>,
    /// A terminal of this size, instead of pipes.
    terminal: Option<TerminalSize>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct Ids {
    /// The sandbox's id.
    id: String,
    /// The job's id.
    job: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct Reading {
    /// The position of the first byte, such as the `next` of an earlier line. Default: 0.
    from: Option<u64>,
    /// Whether the response goes on until the job's end. Default: true.
    follow: Option<bool>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct Writing {
    /// Whether the input is closed after these bytes. Default: false.
    close: Option<bool>,
}

/// A line of a job's output.
#[derive(Serialize, ToSchema)]
struct Line {
    #[serde(flatten)]
    event: Event,
    /// The position after this line.
    next: u64,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = OutputEvent)]
enum Event {
    /// The number of bytes that were dropped before the reader came.
    MissedBytes(u64),
    /// Bytes in base64.
    Stdout(String),
    /// Bytes in base64.
    Stderr(String),
    Exit(Exit),
}

impl Api {
    fn job(&self, ids: &Ids) -> Result<JobRef, Refusal> {
        Ok(self.find(&ids.id)?.job(&ids.job))
    }
}

/// Starts a command in the background.
#[utoipa::path(post, path = "/sandboxes/{id}/jobs", params(("id" = String, Path)),
    request_body = NewJob, responses((status = 201, description = "The job", body = JobView)))]
async fn start(
    api: State<Api>,
    Path(id): Path<String>,
    Body(new): Body<NewJob>,
) -> Result<impl IntoResponse, Refusal> {
    let mut start = Start { terminal: new.terminal, ..Start::new(new.command) };
    start.command.env = new.env;
    if let Some(directory) = new.directory {
        start = start.directory(directory);
    }
    if let Some(limit) = new.timeout_ms {
        start = start.timeout(Duration::from_millis(limit));
    }
    let job = api.find(&id)?.start(start).await?;
    let location = format!("{PREFIX}/sandboxes/{id}/jobs/{}", job.id());
    Ok((StatusCode::CREATED, [(header::LOCATION, location)], Json(job.view().await?)))
}

/// Lists the last 32 jobs.
#[utoipa::path(get, path = "/sandboxes/{id}/jobs", params(("id" = String, Path)),
    responses((status = 200, description = "The jobs, the oldest first", body = [JobView])))]
async fn list_jobs(api: State<Api>, id: Path<String>) -> Answer<Vec<JobView>> {
    Ok(Json(api.find(&id)?.jobs().await?))
}

/// Returns the status of a job.
#[utoipa::path(get, path = "/sandboxes/{id}/jobs/{job}", params(Ids),
    responses((status = 200, description = "The job", body = JobView)))]
async fn get_job(api: State<Api>, ids: Path<Ids>) -> Answer<JobView> {
    Ok(Json(api.job(&ids)?.view().await?))
}

/// Kills a job with the processes that it started. Its output stays readable.
#[utoipa::path(delete, path = "/sandboxes/{id}/jobs/{job}", params(Ids),
    responses((status = 204, description = "The job has ended")))]
async fn kill(api: State<Api>, ids: Path<Ids>) -> Result<StatusCode, Refusal> {
    api.job(&ids)?.kill().await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reads a job's output while it runs.
#[utoipa::path(get, path = "/sandboxes/{id}/jobs/{job}/output", params(Ids, Reading),
    responses((status = 200, body = Line, content_type = "application/x-ndjson",
        description = "One object in each line. Empty lines keep the connection open.")))]
async fn output(
    api: State<Api>,
    ids: Path<Ids>,
    Query(reading): Query<Reading>,
) -> Result<Response, Refusal> {
    let job = api.job(&ids)?;
    let view = job.view().await?;
    let is_running = view.exit.is_none() && view.failure.is_none();
    let until = (is_running && reading.follow == Some(false)).then_some(view.output_bytes);
    let parts = stream::try_unfold(reading.from.or(Some(0)), move |from| {
        let job = job.clone();
        async move {
            let Some(from) = from.filter(|from| until.is_none_or(|until| *from < until)) else {
                return Ok::<_, SandboxError>(None);
            };
            let Ok(output) = timeout(late::HEARTBEAT, job.read(from)).await else {
                return Ok(Some(("\n".into(), Some(from))));
            };
            let output = output?;
            Ok(Some((lines(&output), output.exit.is_none().then_some(output.next))))
        }
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], late::body(parts)).into_response())
}

fn lines(output: &JobOutput) -> String {
    let length = |chunk: &Chunk| chunk.bytes().len() as u64;
    let mut next = output.next - output.chunks.iter().map(length).sum::<u64>();
    let missed = (output.missed_bytes > 0).then_some((Event::MissedBytes(output.missed_bytes), 0));
    let chunks = output.chunks.iter().map(|chunk| match chunk {
        Chunk::Stdout(bytes) => (Event::Stdout(BASE64_STANDARD.encode(bytes)), length(chunk)),
        Chunk::Stderr(bytes) => (Event::Stderr(BASE64_STANDARD.encode(bytes)), length(chunk)),
    });
    let events =
        missed.into_iter().chain(chunks).chain(output.exit.map(|exit| (Event::Exit(exit), 0)));
    let line = |(event, length)| {
        next += length;
        json!(Line { event, next }).to_string() + "\n"
    };
    events.map(line).collect()
}

/// Writes at most 64 KiB to a job's standard input or terminal.
#[utoipa::path(post, path = "/sandboxes/{id}/jobs/{job}/input", params(Ids, Writing),
    request_body(content = Binary, content_type = "application/octet-stream"),
    responses((status = 204, description = "The bytes are passed on")))]
async fn input(
    api: State<Api>,
    ids: Path<Ids>,
    Query(writing): Query<Writing>,
    headers: HeaderMap,
    Bounded(bytes): Bounded,
) -> Result<StatusCode, Refusal> {
    require_bytes(&headers)?;
    let job = api.job(&ids)?;
    job.write(bytes).await?;
    if writing.close == Some(true) {
        job.close_input().await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Changes the size of a job's terminal.
#[utoipa::path(put, path = "/sandboxes/{id}/jobs/{job}/size", params(Ids),
    request_body = TerminalSize,
    responses((status = 204, description = "The terminal has the size")))]
async fn resize(
    api: State<Api>,
    ids: Path<Ids>,
    Body(size): Body<TerminalSize>,
) -> Result<StatusCode, Refusal> {
    api.job(&ids)?.resize(size).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Kills all processes of a sandbox, and keeps its files.
#[utoipa::path(delete, path = "/sandboxes/{id}/processes", params(("id" = String, Path)),
    responses((status = 204, description = "The processes have ended")))]
async fn kill_processes(api: State<Api>, id: Path<String>) -> Result<StatusCode, Refusal> {
    api.find(&id)?.kill_processes().await?;
    Ok(StatusCode::NO_CONTENT)
}
