//! The results of a server, as a model reads them.

use serde_json::Value;
use umbel_agents::{Attachment, ToolError, ToolOutput, ToolResult};

/// The key in `_meta` by which an endpoint of Umbel states whether a failed call ran: `no`, `yes` or `unknown`.
pub(crate) const EXECUTED: &str = "umbel/executed";

/// The key in `_meta` for the bare reason of an unknown outcome, whose text also has words for the model.
pub(crate) const REASON: &str = "umbel/reason";

/// The key in `_meta` by which an endpoint of Umbel states that the structured content only repeats the parts.
pub(crate) const REPEATED: &str = "umbel/repeated";

/// Converts the result of `tools/call`.
pub(crate) fn of_call(result: &Value) -> ToolResult {
    let parts = result["content"].as_array().map_or(&[][..], |it| it);
    let (mut lines, attachments) = read(parts);
    let structured = result.get("structuredContent").filter(|_| result["_meta"][REPEATED] != true);
    let structured = structured.filter(|it| !repeats(it, parts));
    lines.extend(structured.map(Value::to_string));
    if result["isError"] != true {
        return Ok(output(&lines, attachments));
    }
    lines.extend((!attachments.is_empty()).then(|| "[the files of a failure are left out]".into()));
    let text = lines.join("\n");
    // Only the cautious statement is believed: "no" would invite a second call.
    if result["_meta"][EXECUTED] == "unknown" {
        return Err(ToolError::Unknown(result["_meta"][REASON].as_str().map_or(text, Into::into)));
    }
    Err(ToolError::Failed(text))
}

/// Converts the contents of a resource.
pub(crate) fn of_resource(contents: &Value) -> ToolOutput {
    let (lines, attachments) = read(contents.as_array().map_or(&[], |it| it));
    output(&lines, attachments)
}

fn output(lines: &[String], attachments: Vec<Attachment>) -> ToolOutput {
    attachments.into_iter().fold(lines.join("\n").into(), ToolOutput::attach)
}

/// Returns a text for each part, and the files among them.
fn read(parts: &[Value]) -> (Vec<String>, Vec<Attachment>) {
    let mut attachments = Vec::new();
    let lines = parts.iter().map(|part| {
        let part = part.get("resource").unwrap_or(part);
        if let Some(text) = part["text"].as_str() {
            return text.into();
        }
        let Some(base64) = part["data"].as_str().or(part["blob"].as_str()) else {
            // A link to a resource, with its name and description.
            return part.to_string();
        };
        let media_type = part["mimeType"].as_str().unwrap_or("application/octet-stream");
        let Some(attachment) = Attachment::from_base64(media_type, base64) else {
            return format!("[a file of the type {media_type} is left out: it is not Base64]");
        };
        attachments.push(attachment.named(part["uri"].as_str().unwrap_or_default()));
        format!("[a file of the type {media_type}]")
    });
    (lines.collect(), attachments)
}

/// Returns whether structured content only repeats the parts, as the protocol recommends.
fn repeats(structured: &Value, parts: &[Value]) -> bool {
    let is = |value: &Value, part: &Value| {
        let parsed = || serde_json::from_str::<Value>(part["text"].as_str()?).ok();
        value == part || part.get("text") == Some(value) || parsed().as_ref() == Some(value)
    };
    // The official SDKs and servers wrap other values than objects under these keys.
    let wrapper = structured.as_object().filter(|it| it.len() == 1);
    let wrapped = wrapper.and_then(|it| it.get("result").or(it.get("content")));
    let is_list = |items: &Vec<Value>| {
        !items.is_empty()
            && items.len() == parts.len()
            && items.iter().zip(parts).all(|(item, part)| is(item, part))
    };
    [structured].into_iter().chain(wrapped).any(|value| {
        parts.iter().any(|part| is(value, part)) || value.as_array().is_some_and(is_list)
    })
}
