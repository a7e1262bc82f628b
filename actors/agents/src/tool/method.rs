//! Methods of services as tools.

use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;

use schemars::JsonSchema;
use serde_json::Value;
use umbel_services::{CallError, CallOptions, Executed, Method, RequestId, ServiceHandle};

use crate::description::{describe, parse};
use crate::output::shown;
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
            shown(&self.service.call_with(options, permit.parse::<M>()?).await?)
        })
    }

    fn outcome_of(&self, id: RequestId) -> BoxFuture<'_, Option<ToolResult>> {
        Box::pin(async move {
            Some(match self.service.outcome_of(id).await? {
                Ok(Value::String(text)) => Ok(text.into()),
                Ok(output) if TypeId::of::<M::Answer>() == TypeId::of::<ToolOutput>() => {
                    shown(&serde_json::from_value::<ToolOutput>(output).ok()?)
                }
                Ok(other) => shown(&other),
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
