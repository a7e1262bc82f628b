//! The backend whose workers are on this machine.

use std::path::PathBuf;

use tokio::sync::OnceCell;
use umbel_isolation::__private::{Host, Role, Spec};

use super::execution::Execution;
use super::python::Python;
use super::{Answer, Backend};
use crate::pool::{Pool, Recipe};
use crate::worker::Job;
use crate::{CodeOptions, Done, Files, Language, Limits, Run, RunError, Streams, SyntaxError};

pub(crate) struct Embedded {
    language: Language,
    host: Host,
    limits: Limits,
    warm: usize,
    python: Option<PathBuf>,
    pool: OnceCell<Pool>,
    /// The worker of the next health check, which a flood of runs cannot take.
    reserve: OnceCell<Pool>,
}

impl Embedded {
    pub(crate) fn new(language: Language, host: &Host, options: &CodeOptions) -> Self {
        Self {
            language,
            host: host.clone(),
            limits: options.limits,
            warm: options.warm,
            python: options.python.clone(),
            pool: OnceCell::new(),
            reserve: OnceCell::new(),
        }
    }

    /// Returns the pool. After a failure, the next call looks for the interpreter again.
    async fn pool(&self) -> Result<&Pool, RunError> {
        let create = async || {
            let mut recipe = Recipe {
                host: self.host.clone(),
                spec: Spec::new(Role::Engine),
                python: None,
                is_urgent: false,
                runtime: "quickjs".into(),
            };
            recipe.spec.quota.memory_bytes = self.limits.memory_bytes;
            if self.language == Language::Python {
                let python = Python::find(self.python.as_deref()).await?;
                recipe.spec.role = Role::Program;
                recipe.spec.readable =
                    python.prefixes.into_iter().map(|path| (path.clone(), path)).collect();
                recipe.python = Some(python.executable);
                recipe.runtime = format!("python {}", python.version);
            }
            Ok(Pool::new(recipe, self.warm))
        };
        self.pool.get_or_try_init(create).await
    }

    async fn execute(
        &self,
        pool: &Pool,
        run: Run,
        streams: Streams,
    ) -> Result<(Done, Files), RunError> {
        let limits = Limits { time: run.time(self.limits.time), ..self.limits };
        let execution = Execution::of(pool.take().await?, Job::new(run, limits), streams).await;
        Ok(execution.done(&pool.recipe.runtime))
    }
}

impl Backend for Embedded {
    fn run(&self, run: Run, streams: Streams) -> Answer<'_, (Done, Files)> {
        Box::pin(async { self.execute(self.pool().await?, run, streams).await })
    }

    fn validate(&self, run: Run) -> Answer<'_, Option<SyntaxError>> {
        Box::pin(async {
            let job = Job { executes: false, ..Job::new(run, self.limits) };
            let worker = self.pool().await?.take().await?;
            Ok(Execution::of(worker, job, Streams::default()).await.syntax_error())
        })
    }

    fn check(&self, run: Run) -> Answer<'_, (Done, Files)> {
        Box::pin(async {
            let recipe = &self.pool().await?.recipe;
            let reserve = self
                .reserve
                .get_or_init(async || Pool::new(Recipe { is_urgent: true, ..recipe.clone() }, 1))
                .await;
            self.execute(reserve, run, Streams::default()).await
        })
    }
}
