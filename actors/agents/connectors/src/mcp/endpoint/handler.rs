//! The requests of clients, on any transport.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, Implementation, ListToolsResult,
    PaginatedRequestParams, ProgressNotificationParam, ServerCapabilities, ServerConfig, Tool,
};
use rmcp::service::RequestContext;
use rmcp::{ErrorData, RoleServer, ServerHandler};
use serde_json::{Value, json};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::sleep;
use umbel_agents::{ToolError, ToolOutput};

use super::offer::{Answer, Offer, Returned};
use crate::mcp::content::{EXECUTED, REASON, REPEATED};

/// Maximum length of an answer. It is sent as text and as JSON, and the SDK for Python refuses events above 1 MiB.
const ANSWER_BYTES_MAX: usize = 256 << 10;

/// Maximum length of the attachments of an answer, in Base64.
const ATTACHED_BYTES_MAX: usize = 12 << 20;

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

    /// Returns the schema by which rmcp compares the headers `Mcp-Param-*` with the arguments.
    fn get_tool(&self, name: &str) -> Option<Tool> {
        self.0.offers.get(name).map(|it| it.tool.clone())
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
    let mut result = json!({ "isError": answer.is_err(), "resultType": "complete" });
    result["content"] = match answer {
        Ok(Returned { json, output, warnings }) => {
            let text = json.as_str().map_or_else(|| json.to_string(), String::from);
            if json.is_object() && text.len() <= ANSWER_BYTES_MAX {
                result["structuredContent"] = json;
            }
            match output {
                Some(output) => {
                    result["_meta"][REPEATED] = true.into();
                    blocks(&output).into()
                }
                None if warnings.is_empty() => json!([text_block(&text)]),
                None => json!([
                    text_block(&text),
                    text_block(&format!("warning: {}", warnings.join("; ")))
                ]),
            }
        }
        Err(why) => {
            result["_meta"][EXECUTED] = match why {
                ToolError::NotExecuted(_) | ToolError::Unavailable(_) => "no".into(),
                ToolError::Failed(_) => "yes".into(),
                _ => "unknown".into(),
            };
            if let ToolError::Unknown(reason) = &why {
                result["_meta"][REASON] = reason.as_str().into();
            }
            json!([text_block(&why.to_string())])
        }
    };
    serde_json::from_value(result).expect("the result follows the protocol")
}

/// Returns a block for the text of an output, unless that is empty, and one for each attachment.
fn blocks(output: &ToolOutput) -> Vec<Value> {
    let mut blocks = Vec::from_iter((!output.text().is_empty()).then(|| text_block(output.text())));
    let (mut bytes, mut left_out) = (0, 0);
    for (number, it) in (1..).zip(output.attachments()) {
        if bytes + it.base64().len() > ATTACHED_BYTES_MAX {
            left_out += 1;
            continue;
        }
        bytes += it.base64().len();
        let (media_type, data) = (it.media_type(), it.base64());
        blocks.push(match media_type.split('/').next() {
            Some(kind @ ("image" | "audio")) => {
                json!({ "type": kind, "mimeType": media_type, "data": data })
            }
            _ => {
                let mut resource = json!({ "uri": uri(number, it.name()), "mimeType": media_type });
                match it.text() {
                    Some(text) => resource["text"] = text.into(),
                    None => resource["blob"] = data.into(),
                }
                json!({ "type": "resource", "resource": resource })
            }
        });
    }
    blocks.extend(
        (left_out > 0)
            .then(|| text_block(&format!("[{left_out} attachments are left out for their size]"))),
    );
    blocks
}

fn uri(number: usize, name: &str) -> String {
    let mut uri = reqwest::Url::parse("attachment:///").expect("this is a URL");
    uri.path_segments_mut()
        .expect("it has a path")
        .pop_if_empty()
        .extend([&number.to_string(), name]);
    uri.into()
}

fn text_block(text: &str) -> Value {
    let kept = text.floor_char_boundary(ANSWER_BYTES_MAX);
    let text = match text.len() - kept {
        0 => text.to_owned(),
        rest => format!("{} [{rest} more bytes are left out]", &text[..kept]),
    };
    json!({ "type": "text", "text": text })
}
