//! Code execution as a service, which other nodes can call.

use serde::{Deserialize, Serialize};
use umbel_services::{
    CallContext, Failure, Handle, HostOptions, Method, Methods, Service, ServiceHost,
};

use crate::runner::QUEUE_WAIT;
use crate::{Code, CodeOptions, Done, Run, RunError, SyntaxError};

/// The method `run_code`. The call's deadline should exceed the run's time limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunCode(pub Run);

impl Method for RunCode {
    const NAME: &'static str = "run_code";
    type Answer = Done;
}

/// The method `validate_code`. It uses only the language and the code of the run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ValidateCode(pub Run);

impl Method for ValidateCode {
    const NAME: &'static str = "validate_code";
    const IDEMPOTENT: bool = true;
    type Answer = Option<SyntaxError>;
}

impl Code {
    /// Returns a service with the methods [`RunCode`] and [`ValidateCode`], for a manager to start.
    ///
    /// A [`RunError`] becomes a failure with its [code](RunError::code).
    pub fn service(&self, name: &str) -> ServiceHost<Self> {
        let code = self.clone();
        Self::service_from(name, self.options(), move || code.clone())
    }

    /// Returns the service of code execution that has not started yet.
    #[doc(hidden)]
    pub fn service_from(
        name: &str,
        options: &CodeOptions,
        code: impl Fn() -> Self + Send + Sync + 'static,
    ) -> ServiceHost<Self> {
        ServiceHost::new(name, code).options(HostOptions {
            workers: options.runs_max,
            queue: options.queue,
            deadline: options.limits.time + QUEUE_WAIT,
            // Each outcome can be as large as the output limit.
            remembered: 32,
            ..HostOptions::default()
        })
    }
}

impl Service for Code {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<RunCode>().on::<ValidateCode>()
    }
}

impl Handle<RunCode> for Code {
    async fn handle(&self, RunCode(run): RunCode, _: &CallContext) -> Result<Done, Failure> {
        self.run(run).await.map_err(failure)
    }
}

impl Handle<ValidateCode> for Code {
    async fn handle(
        &self,
        ValidateCode(run): ValidateCode,
        _: &CallContext,
    ) -> Result<Option<SyntaxError>, Failure> {
        self.validate(&run.language, &run.code).await.map_err(failure)
    }
}

fn failure(why: RunError) -> Failure {
    let failure = Failure::new(why.to_string()).code(why.code());
    if matches!(why, RunError::Busy | RunError::Closed) { failure.transient() } else { failure }
}
