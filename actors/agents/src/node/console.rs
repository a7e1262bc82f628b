//! The requests of the console: it lists and decides the approvals of this node.
//!
//! `umbel_cluster::observe` has the other end of the JSON, and checks the permission. Both ends are in one process, so
//! the JSON has no version.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::runtime::Runtime;
use crate::tool::enforcer::canonical;
use crate::{AgentError, AgentRef, ApprovalRequest, Approver, Verdict};

/// Size of the arguments of an approval that was not requested by its whole id.
const EXCERPT_BYTES: usize = 256;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    List { name: String, rows_max: usize },
    Grant { id: String, by: String },
    Refuse { id: String, by: String, reason: String },
}

/// Carries out a request, and returns its answer.
pub(crate) async fn serve(runtime: Arc<Runtime>, request: String) -> Result<String, String> {
    let approver = |name| Approver { name, roles: runtime.setup().config.console_roles.clone() };
    let (id, verdict, reason) = match serde_json::from_str(&request).map_err(|it| it.to_string())? {
        Request::List { name, rows_max } => return Ok(list(&runtime, &name, rows_max).to_string()),
        Request::Grant { id, by } => (id, Verdict::Grant(approver(by)), String::new()),
        Request::Refuse { id, by, reason } => (id, Verdict::Refuse(approver(by)), reason),
    };
    let (mut found, _) = select(&runtime, 1, |it| is_same(it, &id));
    let open = found.pop().ok_or(AgentError::NoSuchApproval.to_string())?;
    if let Some(role) = open.roles.difference(&runtime.setup().config.console_roles).next() {
        return Err(format!(
            "nothing was decided: the approval needs the role {role:?}; add it to `console_roles` of this node's agents"
        ));
    }
    let decided = match &runtime.router {
        // The agent may just have moved, and a local request would take its session back.
        Some(router) => router.decide(&open.id, verdict, &reason).await,
        None => AgentRef::decide(&runtime, &open.id, verdict, &reason).await,
    };
    decided.map(|()| "null".into()).map_err(|why| match why {
        AgentError::Interrupted(why) => {
            format!("the decision may have been stored: {why}; see `umbel approvals`")
        }
        other => other.to_string(),
    })
}

/// Compares two ids by their random ends, because the console escapes some characters of a key.
fn is_same(id: &str, shown: &str) -> bool {
    id.rsplit('/').next() == shown.rsplit('/').next()
}

/// Returns the first open approvals whose ids are wanted, and the number of further ones.
fn select(
    runtime: &Runtime,
    max: usize,
    is_wanted: impl Fn(&str) -> bool,
) -> (Vec<ApprovalRequest>, usize) {
    let active = runtime.active.lock();
    let mut all =
        active.values().flat_map(|it| &it.status.approvals).filter(|it| is_wanted(&it.id));
    (all.by_ref().take(max).cloned().collect(), all.count())
}

fn list(runtime: &Runtime, name: &str, rows_max: usize) -> Value {
    let (found, left_out) =
        select(runtime, rows_max, |it| it.starts_with(name) || is_same(it, name));
    let now_ms = runtime.system.clock().now().as_millis() as u64;
    let row = |it: &ApprovalRequest| {
        let arguments = canonical(&it.arguments);
        let bytes_max = if is_same(&it.id, name) { usize::MAX } else { EXCERPT_BYTES };
        json!({
            "id": it.id,
            "tool": it.tool,
            "arguments": arguments[..arguments.floor_char_boundary(bytes_max)],
            "is_cut": arguments.len() > bytes_max,
            "reason": it.reason,
            "roles": it.roles,
            "missing_roles": &it.roles - &runtime.setup().config.console_roles,
            "expires_in_ms": it.expires_ms.saturating_sub(now_ms),
            "is_about_outcome": it.is_about_outcome,
        })
    };
    json!({ "approvals": Vec::from_iter(found.iter().map(row)), "left_out": left_out })
}
