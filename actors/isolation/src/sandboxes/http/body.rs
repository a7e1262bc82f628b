//! The bodies of requests, and of error answers.

use std::collections::BTreeMap;

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel_http::Problem;
use utoipa::{IntoParams, ToSchema};

use super::BODY_BYTES_MAX;
use crate::sandboxes::{
    Bandwidth, Done, DoneWithFiles, FileEntry, Keep, Level, SandboxError, Template,
};

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "agent_id": "ada", "template_name": "basic-agent" })))]
pub(super) struct Agent {
    pub(super) agent_id: String,
    pub(super) template_name: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "agent_id": "ada", "template_name": "basic-agent" })))]
pub(super) struct NewSandbox {
    pub(super) agent_id: String,
    pub(super) template_name: String,
    /// Default: the template's level.
    pub(super) isolation_level: Option<Level>,
    /// The environment variables of all commands, in addition to the template's.
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    /// The addresses that it may reach, in addition to the template's: `host:port` or `*.domain:port`.
    #[serde(default)]
    pub(super) allow: Vec<String>,
    /// Lower limits of traffic than the template's. A higher or missing one leaves the template's in force.
    #[serde(default)]
    pub(super) bandwidth: Bandwidth,
    /// The working directory of all commands. Default: `$HOME`.
    pub(super) directory: Option<String>,
    /// The age at which it is terminated. Default: none.
    pub(super) lifetime_ms: Option<u64>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "keep": "files" })))]
pub(super) struct Hibernation {
    /// Default: `memory` for a container on gVisor without a limited disk, otherwise `files`.
    pub(super) keep: Option<Keep>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "command": ["echo", "hello"] })))]
pub(super) struct NewCommand {
    /// The program and its arguments.
    pub(super) command: Vec<String>,
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) stdin: String,
    /// Default: 25,000.
    pub(super) timeout_ms: Option<u64>,
    /// The working directory.
    pub(super) directory: Option<String>,
    /// A directory. The answer lists the files below it that were written during the command.
    pub(super) files: Option<String>,
}

/// The outcome of a command.
#[derive(Serialize, ToSchema)]
pub(super) struct Ran {
    #[serde(flatten)]
    done: Done,
    /// The files that are new or changed, if the request has asked for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<Vec<FileEntry>>,
    /// The reason why they could not be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    files_failure: Option<String>,
}

impl From<Done> for Ran {
    fn from(done: Done) -> Self {
        Self { done, files: None, files_failure: None }
    }
}

impl From<DoneWithFiles> for Ran {
    fn from(DoneWithFiles { done, files }: DoneWithFiles) -> Self {
        let files_failure = files.as_ref().err().map(ToString::to_string);
        Self { done, files: files.ok(), files_failure }
    }
}

#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "name": "tiny", "template": { "resources": { "memory_gb": 0.25 } } })))]
pub(super) struct NamedTemplate {
    pub(super) name: String,
    pub(super) template: Template,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Selection {
    /// Only the sandboxes of this agent.
    pub(super) agent_id: Option<String>,
}

/// The bytes of a body that is within the limit.
pub(super) struct Bounded(pub(super) Bytes);

impl<S: Send + Sync> FromRequest<S> for Bounded {
    type Rejection = Refusal;

    async fn from_request(request: Request, state: &S) -> Result<Self, Refusal> {
        Bytes::from_request(request, state).await.map(Self).map_err(|why| {
            let detail = match why.status() {
                StatusCode::PAYLOAD_TOO_LARGE => format!(
                    "the body has more than {BODY_BYTES_MAX} bytes: upload a file, or send a job's input in parts"
                ),
                _ => why.body_text(),
            };
            Problem::new(why.status()).detail(detail).into()
        })
    }
}

/// A body of JSON, whatever its content type is. An empty body is an empty object.
pub(super) struct Body<T>(pub(super) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, state: &S) -> Result<Self, Refusal> {
        let Bounded(bytes) = Bounded::from_request(request, state).await?;
        let mut json =
            serde_json::Deserializer::from_slice(if bytes.is_empty() { b"{}" } else { &bytes });
        let value = serde_path_to_error::deserialize(&mut json)
            .map_err(|why| SandboxError::Invalid(why.to_string()))?;
        json.end().map_err(|why| SandboxError::Invalid(why.to_string()))?;
        Ok(Self(value))
    }
}

/// An error answer.
pub(super) struct Refusal(Box<Problem>);

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        Self(problem.into())
    }
}

impl From<SandboxError> for Refusal {
    fn from(why: SandboxError) -> Self {
        let problem = match &why {
            SandboxError::Invalid(_) => Problem::new(StatusCode::BAD_REQUEST),
            SandboxError::UnknownTemplate { known, .. } => {
                Problem::new(StatusCode::NOT_FOUND).with("templates", json!(known))
            }
            SandboxError::NotFound(_) => Problem::new(StatusCode::NOT_FOUND),
            SandboxError::WrongState { state, .. } => {
                Problem::new(StatusCode::CONFLICT).with("state", json!(state))
            }
            SandboxError::NameTaken(_) | SandboxError::InUse => Problem::new(StatusCode::CONFLICT),
            SandboxError::Full { .. } => Problem::new(StatusCode::TOO_MANY_REQUESTS),
            SandboxError::Unsupported(_) => Problem::new(StatusCode::NOT_IMPLEMENTED),
            SandboxError::Audit(_) => Problem::new(StatusCode::SERVICE_UNAVAILABLE),
            SandboxError::Failed(_) | SandboxError::Unreachable(_) => {
                Problem::new(StatusCode::INTERNAL_SERVER_ERROR)
            }
        };
        problem.detail(why.to_string()).into()
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let retry = (self.0.status() == StatusCode::TOO_MANY_REQUESTS)
            .then_some([(header::RETRY_AFTER, "1")]);
        (retry, *self.0).into_response()
    }
}
