//! A conversation in rig's form.

use std::sync::Arc;

use rig_core::completion::{CompletionRequest, OutputSchema, ToolDefinition};
use rig_core::message::{
    self, AssistantContent, AssistantMessage, Audio, AudioMediaType, CallId, DocumentContent,
    DocumentMediaType, DocumentSourceKind, Image, ImageMediaType, MimeType, ToolFunction, ToolName,
    ToolResultContent, UserContent, Video, VideoMediaType,
};
use rig_core::schemars::Schema;
use serde::Deserialize;
use serde_json::{Map, Value};
use umbel_agents::models::__private::{
    Concession, Content, Conversation, Function, Message, Outcome,
};
use umbel_agents::{Answer, Attachment, ModelError, ToolCall, ToolChoice};

use crate::providers::api::Api;

/// Returns the user's parameters as they fit this request, and the limit on the answer's length.
pub(crate) fn parameters<A: Api>(conversation: &Conversation) -> (Map<String, Value>, u64) {
    let mut all = Value::from(conversation.parameters.clone());
    let own = all.pointer(A::LIMIT).and_then(Value::as_u64).unwrap_or(u64::MAX);
    let limit = own.min(conversation.output_tokens_max).max(A::LIMIT_MIN);
    if let Some(own) = all.pointer_mut(A::LIMIT) {
        *own = limit.into();
    }
    let Value::Object(mut all) = all else { unreachable!("the parameters are an object") };
    // The request has it, and rig knows its place.
    all.remove("temperature");
    A::adjust(&mut all, conversation, limit);
    (all, limit)
}

pub(crate) fn request<A: Api>(
    conversation: &Conversation,
) -> Result<CompletionRequest, ModelError> {
    let (instructions, mut calls) = (conversation.instructions(), &[][..]);
    let mut history = Vec::new();
    history.extend((!instructions.is_empty()).then(|| message::Message::system(instructions)));
    let keeps_reasoning = !conversation.concedes(Concession::NoReasoning);
    for message in &conversation.messages {
        history.push(match message {
            Message::User(content) => user(content).into(),
            Message::Assistant(answer) => {
                calls = &answer.calls;
                let stored = answer.opaque.get(A::OPAQUE).filter(|_| keeps_reasoning);
                assistant::<A>(answer, stored).into()
            }
            Message::Results(all) => results(all, calls).into(),
        });
    }
    let mut request = CompletionRequest::new("");
    request.chat_history = history.into_iter().map(Arc::new).collect();
    request.tools = conversation.tools.iter().map(tool).map(Arc::new).collect();
    request.temperature = conversation.temperature();
    request.tool_choice = match conversation.tool_choice() {
        _ if conversation.tools.is_empty() => None,
        ToolChoice::None => Some(message::ToolChoice::None),
        ToolChoice::Required => Some(message::ToolChoice::Required),
        ToolChoice::Named(it) => {
            Some(message::ToolChoice::Specific { function_names: vec![name(it)] })
        }
        _ => None,
    };
    let schema = conversation.schema().cloned().map(Schema::try_from).transpose();
    let schema = schema.map_err(|why| ModelError::NotSent(format!("invalid schema: {why}")))?;
    request.output_schema = schema.map(OutputSchema::new);
    Ok(request)
}

fn name(name: &str) -> ToolName {
    ToolName::new(name).expect("a name on the wire is not empty")
}

fn tool(tool: &Function) -> ToolDefinition {
    // Gemini and Bedrock demand a description.
    let description = if tool.description.is_empty() { &tool.name } else { &tool.description };
    ToolDefinition::new(name(&tool.name), description, tool.schema.clone())
}

fn user(content: &Content) -> Vec<UserContent> {
    [UserContent::text(&content.text)].into_iter().chain(content.files.iter().map(file)).collect()
}

/// Returns the results with their images. Other files cannot be a part of a result, and follow them.
fn results(all: &[Outcome], calls: &[ToolCall]) -> Vec<UserContent> {
    let (mut parts, mut others) = (Vec::new(), Vec::new());
    for Outcome { id, content } in all {
        let Some(call) = calls.iter().find(|it| it.id == *id) else { continue };
        let mut own = vec![ToolResultContent::text(&content.text)];
        for part in content.files.iter().map(file) {
            match part {
                UserContent::Image(image) => own.push(ToolResultContent::Image(image)),
                other => others.push(other),
            }
        }
        parts.push(UserContent::tool_result(call_id(id), name(&call.name), own));
    }
    parts.extend(others);
    parts
}

fn file(file: &Attachment) -> UserContent {
    let data = DocumentSourceKind::Base64(file.base64().into());
    let essence = file.media_type().split(';').next().unwrap_or_default().trim();
    let known = essence.replace("audio/mpeg", "audio/mp3");
    if let media_type @ Some(_) = ImageMediaType::from_mime_type(&known) {
        UserContent::Image(Image { data, media_type, ..Image::default() })
    } else if let media_type @ Some(DocumentMediaType::PDF) = MimeType::from_mime_type(&known) {
        let data = data.into();
        UserContent::Document(DocumentContent { data, media_type, ..DocumentContent::default() })
    } else if let media_type @ Some(_) = AudioMediaType::from_mime_type(&known) {
        UserContent::Audio(Audio { data, media_type })
    } else if let media_type @ Some(_) = VideoMediaType::from_mime_type(&known) {
        UserContent::Video(Video { data, media_type, ..Video::default() })
    } else {
        // An error would also end each later turn whose history has this file.
        tracing::warn!(target: "umbel::agent", media_type = essence, "the model cannot read an attachment");
        UserContent::text(format!(
            "[A file of the type {essence} was left out: you cannot read it.]"
        ))
    }
}

/// Returns an id that every provider accepts. rig would send some ids of the same model as they are.
fn call_id(id: &str) -> CallId {
    let plain = id.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    CallId::from_wire(if plain.is_empty() { "call" } else { &plain })
}

/// Returns an answer with the provider's own blocks, if they are stored. The agent's text and calls take precedence.
fn assistant<A: Api>(answer: &Answer, stored: Option<&Value>) -> AssistantMessage {
    let stored = stored.map(AssistantMessage::deserialize).transpose().unwrap_or_else(|_| {
        tracing::warn!(target: "umbel::agent", "the stored reasoning of an answer is unreadable");
        None
    });
    let (mut message, mut calls) = (stored.unwrap_or_default(), answer.calls.iter());
    // Stored reasoning can have a gateway's whole name, which rig would take for another model.
    if let Some(origin) = &mut message.origin {
        origin.model = A::bare_name(&origin.model).to_owned();
    }
    if text_of(&message.content) != answer.text {
        message.content.retain(|it| !matches!(it, AssistantContent::Text(_)));
        let first_call =
            message.content.iter().position(|it| matches!(it, AssistantContent::ToolCall(_)));
        let at = first_call.unwrap_or(message.content.len());
        message.content.insert(at, AssistantContent::text(&answer.text));
    }
    let blocks =
        std::mem::take(&mut message.content).into_iter().filter_map(|block| match &block {
            AssistantContent::ToolCall(_) => calls.next().map(|it| call(it, Some(&block))),
            _ => Some(block),
        });
    message.content = blocks.collect();
    message.content.extend(calls.map(|it| call(it, None)));
    message
}

pub(crate) fn text_of(blocks: &[AssistantContent]) -> String {
    let texts = blocks.iter().filter_map(|it| match it {
        AssistantContent::Text(text) => Some(text.text()),
        _ => None,
    });
    texts.collect()
}

/// Returns a call under the agent's id. It keeps its signature unless its name or its arguments have changed.
fn call(call: &ToolCall, stored: Option<&AssistantContent>) -> AssistantContent {
    let function = ToolFunction::parse(name(&call.name), &call.arguments);
    let is_same = |it: &&AssistantContent| matches!(it, AssistantContent::ToolCall(it) if it.function == function);
    let item = stored.filter(is_same).and_then(AssistantContent::native_item).cloned();
    let block = AssistantContent::ToolCall(message::ToolCall::new(call_id(&call.id), function));
    match item {
        Some(item) => block.with_native(item),
        None => block,
    }
}
