//! Functions as tools.

use std::any::Any;
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::model::description::{describe, parse};
use crate::model::output::shown;
use crate::{BoxFuture, Permit, Tool, ToolError, ToolResult, ToolSource};

#[derive(Clone)]
pub(crate) struct FunctionTool {
    tool: Arc<Tool>,
    check: fn(&Value) -> Result<Value, String>,
    run: Arc<dyn Fn(Permit) -> BoxFuture<'static, ToolResult> + Send + Sync>,
}

impl FunctionTool {
    pub(crate) fn new<A, R, E, F>(
        name: &str,
        function: impl Fn(A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        A: JsonSchema + Serialize + DeserializeOwned,
        R: Serialize + 'static,
        E: fmt::Display,
        F: Future<Output = Result<R, E>> + Send + 'static,
    {
        let run = move |permit: Permit| -> BoxFuture<'static, ToolResult> {
            let call = permit.parse().map(&function);
            Box::pin(async move {
                let output = call?.await;
                if let Some(why) = unavailable::<F, R>(&output) {
                    return Err(why);
                }
                shown(&output.map_err(|why| ToolError::Failed(why.to_string()))?)
            })
        };
        let check = |arguments: &Value| {
            serde_json::to_value(parse::<A>(arguments)?).map_err(|why| why.to_string())
        };
        Self { tool: Arc::new(describe::<A>(name)), check, run: Arc::new(run) }
    }
}

/// Returns a function's [`ToolError::unavailable`]. The text of another error proves nothing, because it may quote the model.
fn unavailable<F: Future + 'static, R: 'static>(output: &F::Output) -> Option<ToolError> {
    fn error<R: 'static, E: 'static>(output: &dyn Any) -> Option<&E> {
        output.downcast_ref::<Result<R, E>>()?.as_ref().err()
    }
    let why = error::<R, ToolError>(output)
        .or_else(|| error::<R, anyhow::Error>(output)?.downcast_ref())
        .or_else(|| error::<R, Box<dyn Error>>(output)?.downcast_ref())
        .or_else(|| error::<R, Box<dyn Error + Send + Sync>>(output)?.downcast_ref());
    why.filter(|it| it.is_void()).cloned()
}

impl ToolSource for FunctionTool {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![self.tool.clone()]
    }

    fn check(&self, _: &str, arguments: Value) -> Result<Value, String> {
        (self.check)(&arguments)
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        (self.run)(permit)
    }
}

impl fmt::Debug for FunctionTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.tool.name)
    }
}
