//! A chat request, and the prompt that it becomes.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::model::attachment::{self, ATTACHED_BYTES_MAX};
use crate::{Answer, Attachment, ChatMessage, PRIVATE, Prompt, UNTRUSTED};

const SCHEMA_BYTES_MAX: usize = 64 << 10;

/// A request. Its system messages, tools and other parameters are ignored, because the kind has its own.
#[derive(Deserialize)]
pub(super) struct Chat {
    pub(super) model: String,
    messages: Vec<Value>,
    user: Option<String>,
    temperature: Option<f64>,
    stream: Option<bool>,
    #[serde(default)]
    stream_options: Value,
    #[serde(default)]
    response_format: Value,
}

/// The form of an answer.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Plain,
    Streamed,
    StreamedWithUsage,
}

impl Chat {
    /// Returns the kind, and the key if the caller has named one.
    pub(super) fn agent(&self) -> (&str, Option<&str>) {
        match self.model.split_once('/') {
            Some((kind, key)) => (kind, Some(key)),
            None => (&self.model, self.user.as_deref().filter(|it| !it.is_empty())),
        }
    }

    pub(super) fn form(&self) -> Form {
        match self.stream {
            Some(true) if self.stream_options["include_usage"] == true => Form::StreamedWithUsage,
            Some(true) => Form::Streamed,
            _ => Form::Plain,
        }
    }

    /// Returns the user's last message. An agent without a session also gets the conversation before it.
    pub(super) fn prompt(&self, has_session: bool) -> Result<Prompt, &'static str> {
        let answered = self.messages.iter().rposition(|it| it["role"] == "assistant");
        let (earlier, new) = self.messages.split_at(answered.map_or(0, |at| at + 1));
        let new = Vec::from_iter(new.iter().filter(|it| it["role"] == "user"));
        // A message without an answer is in the session, too, and its tools may have run.
        let new = &new[if has_session { new.len().saturating_sub(1) } else { 0 }..];
        let (texts, files): (Vec<String>, Vec<Vec<Attachment>>) =
            new.iter().map(|it| content(it)).collect::<Result<_, _>>()?;
        let mut prompt = files.concat().into_iter().fold(texts.join("\n\n").into(), Prompt::attach);
        prompt.earlier_files = prompt.attachments.len() - files.last().map_or(0, Vec::len);
        if prompt.text.is_empty() && prompt.attachments.is_empty() {
            return Err("`messages` must end with a message of the user");
        }
        match self.temperature {
            Some(valid @ 0.0..=2.0) => prompt = prompt.temperature(valid),
            Some(_) => return Err("`temperature` must be between 0 and 2"),
            None => {}
        }
        prompt.schema = self.schema()?;
        if has_session || earlier.is_empty() { Ok(prompt) } else { import(earlier, prompt) }
    }

    /// Returns the schema that the answer must have, if the caller wants JSON.
    fn schema(&self) -> Result<Option<Value>, &'static str> {
        let schema = match (
            self.response_format["type"].as_str(),
            &self.response_format["json_schema"]["schema"],
        ) {
            (Some("json_schema"), schema) if !schema.is_null() => schema.clone(),
            (Some("json_schema" | "json_object"), _) => {
                json!({ "type": "object", "additionalProperties": true })
            }
            _ => return Ok(None),
        };
        if !schema.is_object() || schema.to_string().len() > SCHEMA_BYTES_MAX {
            return Err("the schema in `response_format` must be an object of at most 64 KiB");
        }
        Ok(Some(schema))
    }
}

/// Puts earlier messages before a prompt. Their files go with the prompt, as many of the latest as fit.
fn import(earlier: &[Value], mut prompt: Prompt) -> Result<Prompt, &'static str> {
    let (mut history, mut bytes) = (Vec::new(), attachment::bytes(&prompt.attachments));
    for message in earlier.iter().rev() {
        let Some(role @ ("user" | "assistant")) = message["role"].as_str() else { continue };
        let (mut text, files) = content(message)?;
        for file in files.into_iter().rev() {
            bytes += attachment::bytes([&file]);
            if bytes <= ATTACHED_BYTES_MAX {
                text += "\n[a file of this message is attached to the last message]";
                prompt.attachments.insert(0, file);
                prompt.earlier_files += 1;
            } else {
                text += "\n[a file of this message is left out]";
            }
        }
        history.push(match role {
            "user" => ChatMessage::User(text),
            _ => ChatMessage::Assistant(Answer::text(text)),
        });
    }
    let history = history.into_iter().rev().filter(|it| !it.text().is_empty());
    // The labels of earlier answers are unknown.
    Ok(prompt.after(history).label(PRIVATE).label(UNTRUSTED))
}

/// Returns the text and the files of a message.
fn content(message: &Value) -> Result<(String, Vec<Attachment>), &'static str> {
    let parts = match &message["content"] {
        Value::Null => &[][..],
        Value::String(text) => return Ok((text.clone(), Vec::new())),
        Value::Array(parts) => parts,
        _ => return Err("`content` must be a text or a list of parts"),
    };
    let (mut texts, mut files) = (Vec::new(), Vec::new());
    for part in parts {
        match part["text"].as_str().or(part["refusal"].as_str()) {
            Some(text) => texts.push(text),
            None => files.push(file(part).ok_or(
                "a part must be a text, or have its content in Base64, as in `data:image/png;base64,…`; \
                 an agent fetches no URL and knows no file id",
            )?),
        }
    }
    Ok((texts.join("\n"), files))
}

fn file(part: &Value) -> Option<Attachment> {
    let kind = part["type"].as_str()?;
    let inner = &part[kind];
    match kind {
        "image_url" => from_data_url(inner["url"].as_str().or(inner.as_str())?),
        "file" => {
            let name = inner["filename"].as_str().unwrap_or_default();
            Some(from_data_url(inner["file_data"].as_str()?)?.named(name))
        }
        "input_audio" => {
            let format = inner["format"].as_str()?.replace("mp3", "mpeg");
            Attachment::from_base64(&format!("audio/{format}"), inner["data"].as_str()?)
        }
        _ => None,
    }
}

fn from_data_url(url: &str) -> Option<Attachment> {
    let (head, base64) = url.strip_prefix("data:")?.split_once(',')?;
    let media_type = head.strip_suffix(";base64")?.split(';').next().filter(|it| it.contains('/'));
    Attachment::from_base64(media_type?, base64)
}
