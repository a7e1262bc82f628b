//! The HTTP routes of agents.

mod chat;

use std::cell::RefCell;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response, Sse, sse};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::stream;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;
use umbel_actors::__private::LogThrottle;
use umbel_http::{Bearer, Problem, Readiness};

use crate::node::agents::all_approvals;
use crate::runtime::handle::of_request;
use crate::{AgentError, Agents, Event, Prompt, Verdict};

type Name = Path<(String, String)>;

impl Agents {
    /// Returns the routes for conversations: `POST`, `GET` and `DELETE` on `/agents/{kind}/{key}`.
    ///
    /// `POST /v1/chat/completions` and `GET /v1/models` offer each kind as a model to chat programs.
    pub fn routes(&self, bearer: Bearer) -> Router {
        self.0.bearers.lock().conversations = Some(bearer.clone());
        self.compare_tokens();
        Router::new()
            .route("/agents/{kind}/{key}", post(talk).get(read).delete(forget))
            .with_state(self.clone())
            .merge(chat::routes(self))
            .route_layer(bearer)
    }

    /// Returns `GET` and `POST` on `/approvals`. Give them a token of their own: its holder can name any approver.
    pub fn approval_routes(&self, bearer: Bearer) -> Router {
        self.0.bearers.lock().approvals = Some(bearer.clone());
        self.compare_tokens();
        Router::new()
            .route("/approvals", get(list).post(decide))
            .route_layer(bearer)
            .with_state(self.clone())
    }

    /// Logs a warning if one token opens both conversations and approvals.
    fn compare_tokens(&self) {
        let bearers = self.0.bearers.lock();
        if let (Some(conversations), Some(approvals)) = (&bearers.conversations, &bearers.approvals)
            && conversations.has_same_token(approvals)
        {
            tracing::warn!(
                target: "umbel::agent",
                "`routes` and `approval_routes` have the same token, so a client can approve its own \
                 calls; give the approvals another one"
            );
        }
    }

    /// Returns whether this node should get requests, in the form for `/readyz`.
    ///
    /// A node is not ready while it drains or stops, and while it cannot write its audit trail. The other
    /// [problems](Self::health) leave turns working, or affect all replicas alike, so they do not count.
    pub fn readiness(&self) -> Readiness {
        let closing = self.0.is_closing().then(|| "the agents are stopping".to_owned());
        let trail = self.trail().status().write_error.map(|it| it.to_string());
        Readiness::new()
            .part("agents", closing.map_or(Ok(()), Err))
            .part("trail", trail.map_or(Ok(()), Err))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Talk {
    text: String,
    #[serde(default)]
    id: String,
    #[serde(default)]
    details: bool,
}

async fn talk(
    State(agents): State<Agents>,
    Path((kind, key)): Name,
    Json(talk): Json<Talk>,
) -> Result<Response, AgentError> {
    let turn = agents.get(&kind, &key)?.begin(Prompt::new(talk.text).id(talk.id)).await?;
    let turn = of_request(turn);
    let turn = if talk.details { turn.with_details() } else { turn };
    let events = stream::unfold(turn, |mut turn| async {
        let (name, data) = match turn.next().await? {
            Event::Text(text) => ("text", json!(text)),
            Event::Retry => ("retry", Value::Null),
            Event::Reasoning(text) => ("reasoning", json!(text)),
            Event::Usage(usage) => ("usage", json!(usage)),
            Event::ModelUnavailable { why, wait } => {
                ("unavailable", json!({ "why": why, "wait_ms": wait.as_millis() as u64 }))
            }
            Event::ToolCalled(call) => ("call", json!(call)),
            Event::ToolStarted(tool) => ("tool", json!(tool)),
            Event::ToolFinished { id, result } => {
                let (has_failed, Ok(text) | Err(text)) = (result.is_err(), result);
                ("result", json!({ "id": id, "text": text, "has_failed": has_failed }))
            }
            Event::ApprovalRequested(approval) => ("approval", json!(*approval)),
            Event::Ended(outcome) => ("ended", json!(outcome)),
            Event::Interrupted(why) => ("interrupted", json!(why)),
        };
        Some((sse::Event::default().event(name).json_data(data), turn))
    });
    Ok(Sse::new(events).keep_alive(sse::KeepAlive::new()).into_response())
}

async fn read(
    State(agents): State<Agents>,
    Path((kind, key)): Name,
) -> Result<Json<Value>, AgentError> {
    let agent = agents.get(&kind, &key)?;
    let (status, messages) = (agent.status().await?, agent.messages().await?);
    Ok(Json(json!({ "status": status, "messages": messages })))
}

async fn forget(
    State(agents): State<Agents>,
    Path((kind, key)): Name,
) -> Result<StatusCode, AgentError> {
    agents.get(&kind, &key)?.forget().await.map(|()| StatusCode::NO_CONTENT)
}

/// Lists the approvals of all nodes. A header says how many agents are left out, because they have not answered.
async fn list(State(agents): State<Agents>) -> Result<Response, AgentError> {
    let (approvals, unanswered) = all_approvals(&agents).await?;
    let header = (unanswered > 0).then(|| [("umbel-unanswered-agents", unanswered.to_string())]);
    Ok((header, Json(approvals)).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Decide {
    id: String,
    verdict: Verdict,
    reason: Option<String>,
}

async fn decide(
    State(agents): State<Agents>,
    Json(Decide { id, verdict, reason }): Json<Decide>,
) -> Result<Response, AgentError> {
    match (verdict, reason.filter(|it| !it.is_empty())) {
        (verdict, None) => agents.decide(&id, verdict).await?,
        (Verdict::Refuse(by), Some(reason)) => agents.refuse_because(&id, by, &reason).await?,
        (Verdict::Grant(_), Some(_)) => {
            let why = "nothing was decided: only a refusal takes a reason";
            return Ok(Problem::new(StatusCode::BAD_REQUEST).detail(why).into_response());
        }
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

impl IntoResponse for AgentError {
    fn into_response(self) -> Response {
        Problem::new(self.status()).detail(self.to_string()).into_response()
    }
}

/// Lets a handler use `?`. The client gets only the status, and the log gets the error.
impl From<AgentError> for Problem {
    fn from(why: AgentError) -> Self {
        thread_local! {
            // `From::from` has no parameter for the server.
            static WARNED: RefCell<LogThrottle<StatusCode>> =
                const { RefCell::new(LogThrottle::new(Duration::from_secs(10))) };
        }
        if let Some(unsaid) = WARNED.with_borrow_mut(|it| it.note(why.status(), Instant::now())) {
            tracing::warn!(target: "umbel::agent", %why, unsaid, "a request to an agent has failed");
        } else {
            tracing::debug!(target: "umbel::agent", %why, "a request to an agent has failed");
        }
        let problem = Self::new(why.status());
        match why {
            AgentError::Interrupted(_) => Self::new(StatusCode::GATEWAY_TIMEOUT),
            AgentError::Stopped | AgentError::Busy { .. } | AgentError::KindUnavailable(_) => {
                problem.retry_after(Duration::from_secs(1))
            }
            AgentError::RateLimited { wait } => problem.retry_after(wait),
            _ => problem,
        }
    }
}

impl AgentError {
    fn status(&self) -> StatusCode {
        match self {
            Self::NoSuchKind { .. } | Self::NoSuchTopic(_) | Self::NoSuchApproval => {
                StatusCode::NOT_FOUND
            }
            Self::BadKey | Self::NoTurn => StatusCode::BAD_REQUEST,
            Self::Forgotten => StatusCode::GONE,
            Self::TooLarge | Self::ReasonTooLong => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Busy { .. } | Self::RateLimited { .. } => StatusCode::TOO_MANY_REQUESTS,
            Self::Denied(_) => StatusCode::FORBIDDEN,
            Self::Unfit { .. } => StatusCode::BAD_GATEWAY,
            Self::Stopped | Self::Interrupted(_) | Self::KindUnavailable(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }
    }
}
