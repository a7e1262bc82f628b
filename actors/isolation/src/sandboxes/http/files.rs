//! The routes for files.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;
use umbel_http::{Deadline, Problem};
use utoipa::{IntoParams, OpenApi, ToSchema};

use super::body::Refusal;
use super::{Answer, Api, late};
use crate::sandboxes::link::CHUNK_BYTES;
use crate::sandboxes::{FileEntry, SandboxError};

/// Maximum pause in the body of an upload.
const STALL: Duration = Duration::from_secs(30);

#[derive(OpenApi)]
#[openapi(paths(upload, download, list))]
pub(super) struct Description;

pub(super) fn routes() -> Router<Api> {
    Router::new()
        .route("/sandboxes/{id}/files", get(download).put(upload))
        .route("/sandboxes/{id}/directory", get(list))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
struct Place {
    /// A path relative to the working directory, or an absolute one within the sandbox's files.
    path: String,
}

/// Any bytes.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(super) struct Binary(#[expect(dead_code, reason = "only its schema is used")] Vec<u8>);

#[derive(Serialize, ToSchema)]
struct Uploaded {
    /// The size of the file.
    size_bytes: u64,
}

/// Refuses a multipart form, whose boundaries would become a part of the bytes.
pub(super) fn require_bytes(headers: &HeaderMap) -> Result<(), Refusal> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if kind.is_some_and(|kind| kind.to_ascii_lowercase().starts_with("multipart/")) {
        let problem = Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE);
        return Err(problem.detail("send the bytes alone, as application/octet-stream").into());
    }
    Ok(())
}

/// Writes a file. It gets its name only when it is whole.
#[utoipa::path(put, path = "/sandboxes/{id}/files", params(("id" = String, Path), Place),
    request_body(content = Binary, content_type = "application/octet-stream"),
    responses((status = 200, description = "The file is written", body = Uploaded)))]
async fn upload(
    api: State<Api>,
    id: Path<String>,
    Query(place): Query<Place>,
    Extension(deadline): Extension<Deadline>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    require_bytes(&headers)?;
    let mut upload = api.find(&id)?.begin_upload(&place.path).await?;
    let mut parts = body.into_data_stream();
    let sending = async move {
        let broken = |why: &str| SandboxError::Invalid(format!("the request's body {why}"));
        let stalled = |_| broken("has stalled for 30 s");
        while let Some(part) = timeout(STALL, parts.next()).await.map_err(stalled)? {
            upload.write(&part.map_err(|_| broken("has broken off"))?).await?;
        }
        Ok(Uploaded { size_bytes: upload.finish().await? })
    };
    late::answer(deadline, sending).await
}

/// Reads a file. If the transfer breaks off, the body is shorter than its `Content-Length`.
#[utoipa::path(get, path = "/sandboxes/{id}/files", params(("id" = String, Path), Place),
    responses((status = 200, description = "The file", body = Binary,
        content_type = "application/octet-stream")))]
async fn download(
    api: State<Api>,
    id: Path<String>,
    Query(place): Query<Place>,
) -> Result<Response, Refusal> {
    let file = api.find(&id)?.download(&place.path).await?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".into()),
        (header::CONTENT_LENGTH, file.size_bytes().to_string()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
    ];
    let chunks = stream::try_unfold(file, async |mut file| {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        io::Result::Ok((file.read_buf(&mut chunk).await? > 0).then_some((chunk, file)))
    });
    Ok((headers, Body::from_stream(chunks)).into_response())
}

/// Lists a directory.
#[utoipa::path(get, path = "/sandboxes/{id}/directory", params(("id" = String, Path), Place),
    responses((status = 200, description = "The entries, ordered by name", body = [FileEntry])))]
async fn list(
    api: State<Api>,
    id: Path<String>,
    Query(place): Query<Place>,
) -> Answer<Vec<FileEntry>> {
    Ok(Json(api.find(&id)?.list(&place.path).await?))
}
