//! Methods of services as tools.

use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use schemars::JsonSchema;
use serde_json::Value;
use umbel_services::__private::{Limiter, is_failed_turn};
use umbel_services::{
    CallError, CallOptions, Executed, Method, RequestId, ServiceHandle, ServiceManager,
};

use crate::model::description::{describe, parse};
use crate::model::output::shown;
use crate::{BoxFuture, Permit, Tool, ToolError, ToolOutput, ToolResult, ToolSource};

pub(crate) struct MethodTool<M> {
    services: ServiceManager,
    service: ServiceHandle,
    tool: Arc<Tool>,
    method: PhantomData<M>,
}

impl<M: Method + JsonSchema> MethodTool<M> {
    pub(crate) fn source(services: &ServiceManager, name: &str) -> Arc<dyn ToolSource> {
        let service = services.service(name);
        let mut tool = describe::<M>(M::NAME);
        (tool.is_idempotent, tool.deadline) = (M::IDEMPOTENT, service.options().deadline);
        Arc::new(Self {
            services: services.clone(),
            service,
            tool: Arc::new(tool),
            method: PhantomData,
        })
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
            // The pauses between the service's own retries would count as a running call.
            let options = if permit.holder.is_retry { options.retries(0) } else { options };
            let answer = self.service.call_with(options, permit.parse::<M>()?).await;
            let has_waited = permit.holder.is_retry || permit.holder.is_resumed;
            shown(&answer.map_err(|why| error::<M>(why, has_waited))?)
        })
    }

    fn outage(&self, _: &str, patience: Option<Duration>) -> Option<ToolError> {
        let name = self.service.name();
        let options = self.service.options();
        // A middleware may answer without an instance, and an attempt may wait longer than the agent would.
        let may_succeed = patience
            .is_some_and(|it| !options.middleware.is_empty() || it / 2 < options.resolve_within);
        // `handles` sends nothing, but lacks a service before its first use.
        let is_absent = !may_succeed
            && self.services.handles().get(name).is_none_or(Vec::is_empty)
            && self.service.figures().now_or_never().is_some_and(|it| it.is_empty());
        is_absent.then(|| {
            ToolError::unavailable(format!("no instance of service {name:?} is available"))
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

/// Converts an error, and marks an outage. `From` marks none, because its caller may have done other work before.
fn error<M: Method>(why: CallError, has_waited: bool) -> ToolError {
    let is_away = match &why {
        // The failure of a durable actor's own method is transient too, but that method has run.
        CallError::Failed(it) => it.is_transient && !is_failed_turn(it),
        // The calls that have waited return together, so they may exceed a limit that fits otherwise.
        CallError::Rejected { by, .. } => {
            Limiter::named(by).is_some_and(|it| it == Limiter::CircuitBreaker || has_waited)
        }
        CallError::Lost { .. } if M::IDEMPOTENT => return ToolError::Lost(why.to_string()),
        other => other.executed() == Executed::No && other.is_the_services(),
    };
    if is_away { ToolError::unavailable(why) } else { why.into() }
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
