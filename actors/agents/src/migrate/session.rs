//! Sessions of the versions 1 and 2.
//!
//! They keep two facts only within texts: that a turn has given up a tool, and that the outcome of a call is unknown.
//! Version 1 lacks some variants and fields of version 2, so one reader serves both.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::outcome::unavailable_tools;

const FORMATS: [&str; 2] = ["umbel-session 1\n", "umbel-session 2\n"];

/// The beginning of the result of a call whose outcome is unknown.
const UNKNOWN: &str = "outcome unknown, the call may have taken effect: ";

/// Returns the session in the first record of an old journal, as the JSON of the current version.
///
/// Returns `None` for any other version. A damaged record gives `null`, which is no session.
pub(crate) fn snapshot(record: &str) -> Option<Value> {
    let json = FORMATS.iter().find_map(|it| record.strip_prefix(it))?;
    let mut session: Value = serde_json::from_str(json).unwrap_or_default();
    if let Some(Value::Object(turn)) = session.get_mut("turn") {
        let tools = tools_in(turn.get("warnings"));
        turn.insert("unavailable".into(), json!(tools));
    }
    for item in elements(session.get_mut("items")) {
        for call in elements(item.pointer_mut("/Exchange/calls")) {
            if is_unknown(call.get("result")) {
                call["is_in_doubt"] = true.into();
            }
        }
    }
    Some(session)
}

/// Returns the changes in a later record of an old journal, as the JSON of the current version.
pub(crate) fn changes(record: &str) -> serde_json::Result<Value> {
    let mut current = Vec::new();
    for change in serde_json::from_str::<Vec<Value>>(record)? {
        // This change has no effect.
        if change == "Retried" {
            continue;
        }
        let tools = tools_in(change.pointer("/Delegated/1"));
        let doubt = is_unknown(change.pointer("/ToolFinished/1/Err"))
            .then(|| json!({ "InDoubt": change["ToolFinished"][0] }));
        current.push(change);
        current.extend(tools.into_iter().map(|tool| json!({ "GaveUp": tool })).chain(doubt));
    }
    Ok(Value::Array(current))
}

fn elements(list: Option<&mut Value>) -> &mut [Value] {
    match list {
        Some(Value::Array(all)) => all,
        _ => &mut [],
    }
}

fn tools_in(warnings: Option<&Value>) -> BTreeSet<String> {
    let warnings = warnings.and_then(Value::as_array).into_iter().flatten();
    unavailable_tools(warnings.filter_map(Value::as_str))
}

fn is_unknown(result: Option<&Value>) -> bool {
    result.and_then(Value::as_str).is_some_and(|it| it.starts_with(UNKNOWN))
}
