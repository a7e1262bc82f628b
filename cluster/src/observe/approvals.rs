//! The approvals of agents. A node shows and decides its own, if it allows that.
//!
//! `umbel-agents` has the other end of the JSON here.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use umbel_actors::__private::inspect::View;

use crate::observe::observed::Peering;
use crate::observe::observer::Observer;
use crate::observe::options::Permission;
use crate::observe::schema::{Data, OpenApproval, Request};
use crate::observe::text::{clean, clean_within};

/// Maximum size of an id or a reason.
const TEXT_BYTES_MAX: usize = 1000;

/// Maximum size of arguments with their escapes. An answer has room for twice as much.
const ARGUMENTS_BYTES_MAX: usize = 96 << 10;

#[derive(Deserialize)]
struct List {
    approvals: Vec<OpenApproval>,
    left_out: u64,
}

/// Returns whether a request decides an approval.
pub(crate) fn is_decision(request: &Request) -> bool {
    ["grant", "refuse"].contains(&&*request.change)
}

/// Also escapes the characters without a width, in which a model could hide text from the approver.
fn visible(text: &str) -> String {
    let mut shown = String::new();
    for character in clean_within(text, usize::MAX).chars() {
        match character {
            '\u{ad}'
            | '\u{34f}'
            | '\u{61c}'
            | '\u{115f}'..='\u{1160}'
            | '\u{17b4}'..='\u{17b5}'
            | '\u{180b}'..='\u{180f}'
            | '\u{200b}'..='\u{200f}'
            | '\u{2060}'..='\u{206f}'
            | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{feff}'
            | '\u{ffa0}'
            | '\u{fff0}'..='\u{fffb}'
            | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}'
            | '\u{e0000}'..='\u{e0fff}' => shown.extend(character.escape_default()),
            _ => shown.push(character),
        }
    }
    shown
}

fn shown(approval: OpenApproval, node: &str) -> OpenApproval {
    let mut arguments = visible(&approval.arguments);
    let is_cut = approval.is_cut || arguments.len() > ARGUMENTS_BYTES_MAX;
    arguments.truncate(arguments.floor_char_boundary(ARGUMENTS_BYTES_MAX));
    let names = |all: &[String]| all.iter().map(|it| clean(it)).collect();
    OpenApproval {
        id: clean_within(&visible(&approval.id), TEXT_BYTES_MAX),
        node: node.to_owned(),
        tool: clean(&visible(&approval.tool)),
        reason: clean_within(&visible(&approval.reason), TEXT_BYTES_MAX),
        roles: names(&approval.roles),
        missing_roles: names(&approval.missing_roles),
        arguments,
        is_cut,
        ..approval
    }
}

/// Passes a request to a part of the program.
fn ask<T: DeserializeOwned>(
    view: Arc<dyn View>,
    request: &Value,
) -> BoxFuture<'static, Result<T, String>> {
    let answer = view.request(&request.to_string());
    Box::pin(async move {
        let answer = answer.ok_or("the program does not know this request")?.await?;
        serde_json::from_str(&answer)
            .map_err(|why| format!("the program's answer is unreadable: {why}"))
    })
}

impl Observer {
    fn agent_views(&self) -> Vec<Arc<dyn View>> {
        self.system.views().into_iter().filter(|it| it.0 == "agents").map(|it| it.1).collect()
    }

    /// Returns this node's approvals whose ids begin with the name of the request.
    pub(crate) async fn approvals(&self, request: &Request) -> Data {
        let mut data = Data::default();
        for view in self.agent_views() {
            // A refusal names the node among the missing ones, so an empty list does not mislead.
            if !self.options.allowed.contains(&Permission::Approvals) {
                return Data::refusal(r#"it has agents, but does not allow "approvals""#);
            }
            let list = json!({ "list": { "name": request.name, "rows_max": request.rows_max() } });
            let List { approvals, left_out } = match self.on_application(ask(view, &list)).await {
                Ok(list) => list,
                Err(why) => return Data::refusal(why),
            };
            let rows = approvals.into_iter().map(|it| shown(it, &self.me));
            data.approvals.extend(rows.filter(|it| it.id.starts_with(&request.name)));
            data.left_out += left_out;
        }
        data
    }

    /// Returns the node on which the approval of a decision waits.
    pub(crate) async fn find_approval(
        &self,
        Request { name, node, .. }: &Request,
        peering: &Peering,
    ) -> Result<String, String> {
        let rows = Request::get("approvals").named(name).on(node);
        let (found, missing) = self.gather(&rows, peering).await;
        match (found.approvals.into_iter().find(|it| it.id == *name), missing.first()) {
            (Some(approval), _) => Ok(approval.node),
            (None, Some(absent)) => Err(format!(
                "no node shows this approval, and {} gives no answer ({}); see `umbel approvals`",
                absent.node, absent.why
            )),
            (None, None) => {
                Err("the approval is not open; `umbel approvals` lists the open ones".to_owned())
            }
        }
    }

    /// Returns the work of a decision on this node, which yields a sentence on the result.
    pub(crate) fn decide(&self, request: &Request) -> BoxFuture<'static, Result<String, String>> {
        let (views, Request { change, name, reason, operator, .. }) =
            (self.agent_views(), request.clone());
        Box::pin(async move {
            let list = json!({ "list": { "name": name, "rows_max": 1 } });
            for view in views {
                if !ask::<List>(view.clone(), &list).await?.approvals.is_empty() {
                    let by = format!("{} (console)", clean(&operator));
                    let decision = json!({ &change: { "id": name, "by": by, "reason": reason } });
                    ask::<()>(view, &decision).await?;
                    let done = if change == "grant" { "granted" } else { "refused" };
                    return Ok(format!("The approval {name} was {done}."));
                }
            }
            Err("nothing was decided: the approval is no longer open on this node".to_owned())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_hide_no_character_and_are_marked_if_their_escapes_do_not_fit() {
        let of = |arguments| shown(OpenApproval { arguments, ..OpenApproval::default() }, "a");
        let hidden = of("ö\u{200b}\u{e0041}\u{202e}\u{9b}".to_owned());
        assert_eq!(hidden.arguments, r"ö\u{200b}\u{e0041}\u{202e}\u{9b}");
        assert!(!of("x".repeat(ARGUMENTS_BYTES_MAX)).is_cut);
        let long = of("\x7f".repeat(64 << 10));
        assert!(long.is_cut && long.arguments.len() == ARGUMENTS_BYTES_MAX);
    }
}
