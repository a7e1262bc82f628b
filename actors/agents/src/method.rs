//! Methods of services as tools.

use std::any::Any;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use umbel_services::{CallError, CallOptions, Executed, Method, RequestId, ServiceHandle};

use crate::tool::RESULT_BYTES_MAX;
use crate::{BoxFuture, Permit, Tool, ToolError, ToolOutput, ToolResult, ToolSource};

pub(crate) struct MethodTool<M> {
    service: ServiceHandle,
    tool: Arc<Tool>,
    method: PhantomData<M>,
}

impl<M: Method + JsonSchema> MethodTool<M> {
    pub(crate) fn source(service: ServiceHandle) -> Arc<dyn ToolSource> {
        let mut tool = describe::<M>(M::NAME);
        (tool.is_idempotent, tool.deadline) = (M::IDEMPOTENT, service.options().deadline);
        Arc::new(Self { service, tool: Arc::new(tool), method: PhantomData })
    }
}

impl<M: Method> ToolSource for MethodTool<M> {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![self.tool.clone()]
    }

    fn check(&self, _: &str, arguments: Value) -> Result<Value, String> {
        serde_json::to_value(parse::<M>(&arguments)?).map_err(|why| why.to_string())
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async move {
            let options = CallOptions::new().id(permit.id()).header("agent", permit.agent());
            let options =
                permit.place().into_iter().fold(options, |it, place| it.header("place", place));
            let answer = self.service.call_with(options, permit.parse::<M>()?).await?;
            match (&answer as &dyn Any).downcast_ref::<String>() {
                Some(text) => Ok(text.into()),
                None => as_json(&answer),
            }
        })
    }

    fn outcome_of(&self, id: RequestId) -> BoxFuture<'_, Option<ToolResult>> {
        Box::pin(async move {
            Some(match self.service.outcome_of(id).await? {
                Ok(Value::String(text)) => Ok(text.into()),
                Ok(other) => as_json(&other),
                Err(why) => Err(why.into()),
            })
        })
    }
}

impl From<CallError> for ToolError {
    fn from(why: CallError) -> Self {
        match why.executed() {
            Executed::No => Self::NotExecuted(why.to_string()),
            Executed::Unknown => Self::Unknown(why.to_string()),
            Executed::Yes => Self::Failed(why.to_string()),
        }
    }
}

/// Returns a type's schema without references, which many servers do not resolve.
pub(crate) fn schema_of<T: JsonSchema>() -> Value {
    let settings =
        SchemaSettings::default().with(|it| (it.inline_subschemas, it.meta_schema) = (true, None));
    settings.into_generator().into_root_schema_for::<T>().to_value()
}

/// Describes a tool by the type of its arguments, and by that type's doc comment.
pub(crate) fn describe<T: JsonSchema>(name: &str) -> Tool {
    let mut schema = schema_of::<T>();
    let description =
        schema.as_object_mut().and_then(|it| it.remove("description")).unwrap_or_default();
    if schema["type"] == "null" {
        schema = json!({ "type": "object", "properties": {} });
    }
    Tool::new(name, description.as_str().unwrap_or_default(), schema)
}

/// Reads arguments. A unit struct also accepts `{}`, because models always send an object.
pub(crate) fn parse<T: DeserializeOwned>(arguments: &Value) -> Result<T, String> {
    serde_path_to_error::deserialize(arguments).or_else(|why| {
        T::deserialize(&Value::Null).ok().filter(|_| *arguments == json!({})).ok_or(why.to_string())
    })
}

/// Encodes an answer, and stops at the maximum length.
pub(crate) fn as_json(answer: &impl Serialize) -> ToolResult {
    let mut buffer = Bounded(Vec::new());
    match serde_json::to_writer(&mut buffer, answer) {
        Ok(()) => {}
        Err(why) if why.is_io() => buffer.0.extend(b" [the rest is left out]"),
        Err(why) => {
            return Err(ToolError::Failed(format!(
                "the tool ran, but its answer is not JSON: {why}"
            )));
        }
    }
    Ok(ToolOutput::from(String::from_utf8_lossy(&buffer.0)))
}

struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = (RESULT_BYTES_MAX - 32).saturating_sub(self.0.len());
        self.0.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
