//! The requests of clients, on any transport.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, Implementation, ListToolsResult,
    PaginatedRequestParams, ProgressNotificationParam, ServerCapabilities, ServerConfig,
};
use rmcp::service::RequestContext;
use rmcp::{ErrorData, RoleServer, ServerHandler};
use serde_json::{Value, json};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::sleep;
use umbel_agents::ToolError;

use super::offer::{Answer, Offer};
use crate::content::EXECUTED;

/// Maximum length of an answer. It is sent as text and as JSON, and the SDK for Python refuses events above 1 MiB.
const ANSWER_BYTES_MAX: usize = 256 << 10;

#[derive(Clone)]
pub(super) struct Handler(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub(super) name: String,
    pub(super) instructions: Option<String>,
    pub(super) offers: BTreeMap<String, Offer>,
    pub(super) deadline: Duration,
    pub(super) calls: Semaphore,
}

/// The signals between an HTTP request and its call. They travel in the extensions of the request.
#[derive(Default)]
pub(super) struct Signals {
    /// The request has passed all checks of the protocol, so its status is 200.
    pub(super) begun: Notify,
    /// The client has cancelled the call in another request.
    pub(super) cancelled: Notify,
}

impl ServerHandler for Handler {
    fn get_info(&self) -> ServerConfig {
        let mut info = ServerConfig::new(ServerCapabilities::builder().enable_tools().build());
        info.server_info = Implementation::new(&self.0.name, env!("CARGO_PKG_VERSION"));
        info.instructions = self.0.instructions.clone();
        info
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        let tools = self.0.offers.values().map(|it| it.tool.clone());
        Ok(ListToolsResult::with_all_items(tools.collect()))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let offer = self.0.offers.get(&*request.name).ok_or_else(|| {
            ErrorData::invalid_params(format!("there is no tool {:.128}", request.name), None)
        })?;
        let arguments = request.arguments.unwrap_or_default().into();
        Ok(result(self.call(offer, arguments, &context).await).into())
    }
}

impl Handler {
    async fn call(
        &self,
        offer: &Offer,
        arguments: Value,
        context: &RequestContext<RoleServer>,
    ) -> Answer {
        let busy = |_| ToolError::NotExecuted("too many calls are running; try again later".into());
        let _permit = self.0.calls.try_acquire().map_err(busy)?;
        let parts = context.extensions.get::<Parts>();
        let signals: Arc<Signals> =
            parts.and_then(|it| it.extensions.get()).cloned().unwrap_or_default();
        signals.begun.notify_one();
        let (progress, steps) = watch::channel(String::new());
        let why = tokio::select! {
            answer = (offer.call)(arguments, progress) => return answer,
            () = context.ct.cancelled() => "the call was cancelled".into(),
            () = signals.cancelled.notified() => "the call was cancelled".into(),
            () = sleep(self.0.deadline) => format!("no answer within {:?}", self.0.deadline),
            never = report(steps, context) => match never {},
        };
        Err(ToolError::Unknown(why))
    }
}

/// Sends the steps of a call to a client that has asked for them.
async fn report(
    mut steps: watch::Receiver<String>,
    context: &RequestContext<RoleServer>,
) -> std::convert::Infallible {
    let mut count = 0.0;
    while let Some(token) = context.meta.get_progress_token()
        && steps.changed().await.is_ok()
    {
        count += 1.0;
        let step = steps.borrow_and_update().clone();
        let note = ProgressNotificationParam::new(token, count).with_message(step);
        let _ = context.peer.notify_progress(note).await;
    }
    pending().await
}

fn result(answer: Answer) -> CallToolResult {
    let mut text = match &answer {
        Ok(Value::String(text)) => text.clone(),
        Ok(other) => other.to_string(),
        Err(why) => why.to_string(),
    };
    let mut result = json!({ "isError": answer.is_err() });
    match answer {
        Ok(value) if value.is_object() && text.len() <= ANSWER_BYTES_MAX => {
            result["structuredContent"] = value;
        }
        Ok(_) => {}
        Err(ToolError::NotExecuted(_)) => result["_meta"][EXECUTED] = "no".into(),
        Err(ToolError::Failed(_)) => result["_meta"][EXECUTED] = "yes".into(),
        Err(ToolError::Unknown(_)) => result["_meta"][EXECUTED] = "unknown".into(),
    }
    let kept = text.floor_char_boundary(ANSWER_BYTES_MAX);
    if kept < text.len() {
        text = format!("{} [{} more bytes are left out]", &text[..kept], text.len() - kept);
    }
    (result["resultType"], result["content"]) =
        ("complete".into(), json!([{ "type": "text", "text": text }]));
    serde_json::from_value(result).expect("the result follows the protocol")
}
