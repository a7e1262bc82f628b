//! The entry point, which queues runs and routes them by language.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::timeout;
use umbel_actors::System;
use umbel_isolation::__private::Host;
use umbel_isolation::IsolationLayers;

use crate::backend::{Backend, Embedded, Faas};
use crate::{CodeOptions, Done, Files, Language, Run, RunError, Streams, SyntaxError, worker};

/// Maximum time that a run waits for its turn.
pub(crate) const QUEUE_WAIT: Duration = Duration::from_secs(30);

/// A runner of untrusted code. Cheap to clone.
#[derive(Clone)]
pub struct Code(Arc<Shared>);

struct Shared {
    system: System,
    options: CodeOptions,
    layers: Option<IsolationLayers>,
    /// The end of the workers' host.
    removed: Option<future::Shared<BoxFuture<'static, ()>>>,
    /// Empty after the close.
    backends: Mutex<BTreeMap<Language, Arc<dyn Backend>>>,
    /// The permits of runs that execute or wait.
    admitted: Semaphore,
    running: Semaphore,
    /// Ends the task that watches the system.
    _alive: oneshot::Sender<()>,
}

impl Code {
    /// Checks the options and the host's isolation. The workers of a language start at its first use.
    ///
    /// # Errors
    /// Returns [`RunError::Invalid`], or [`RunError::NoIsolation`] unless all languages use FaaS.
    pub async fn start(system: &System, options: CodeOptions) -> Result<Self, RunError> {
        options.check()?;
        let mut host = None;
        let mut backends = BTreeMap::<_, Arc<dyn Backend>>::new();
        for language in Language::ALL {
            if let Some(url) = options.faas.get(&language) {
                backends.insert(language, Arc::new(Faas::new(language, url, &options)?));
                continue;
            }
            let host = match &mut host {
                Some(host) => host,
                none => none.insert(Host::open(worker::TASK, options.host.clone()).await?),
            };
            backends.insert(language, Arc::new(Embedded::new(language, host, &options)));
        }
        let (alive, dropped) = oneshot::channel();
        let shared = Arc::new(Shared {
            system: system.clone(),
            removed: host.as_ref().map(|host| host.removed().boxed().shared()),
            layers: host.map(|host| host.layers().clone()),
            backends: Mutex::new(backends),
            admitted: Semaphore::new(options.runs_max + options.queue),
            running: Semaphore::new(options.runs_max),
            options,
            _alive: alive,
        });
        let (system, code) = (system.clone(), Arc::downgrade(&shared));
        tokio::spawn(async move {
            tokio::select! {
                () = system.stopped() => code.upgrade().map(Self).iter().for_each(Self::close),
                _ = dropped => {}
            }
        });
        Ok(Self(shared))
    }

    /// Runs code. Dropping the future kills its worker.
    ///
    /// # Errors
    /// Returns only failures that the code did not cause. Exceptions and limits are in [`Done::ended`].
    pub async fn run(&self, run: Run) -> Result<Done, RunError> {
        self.run_with(run, Streams::default()).await
    }

    /// Runs code like [`Code::run`], and passes on its input and output while it runs.
    pub async fn run_with(&self, run: Run, streams: Streams) -> Result<Done, RunError> {
        Ok(self.execute(run, streams).await?.0)
    }

    /// Runs code like [`Code::run_with`], and also returns the files in its working directory.
    ///
    /// `plt.show()` saves each open figure there as `chart-1.png`, `chart-2.png` and so on. Hidden files,
    /// links and the code itself are left out. A run that reaches a limit or crashes has no complete
    /// set of files. Files count as output, and there can be 1,000: beyond either limit, the run ends
    /// as [`Ended::OutputCut`](crate::Ended::OutputCut), with the whole files that have fitted.
    ///
    /// # Errors
    /// Returns the errors of [`Code::run`], and an error if a FaaS server returns no files.
    pub async fn run_for_files(
        &self,
        run: Run,
        streams: Streams,
    ) -> Result<(Done, Files), RunError> {
        self.execute(Run { wants_files: true, ..run }, streams).await
    }

    async fn execute(&self, run: Run, streams: Streams) -> Result<(Done, Files), RunError> {
        let language = run.check()?;
        let result = match self.admit().await {
            Ok(_permits) => self.backend(language)?.run(run, streams).await,
            Err(why) => Err(why),
        };
        let outcome = result
            .as_ref()
            .map_or_else(|why| why.code().into(), |(done, _)| done.ended.to_string());
        metrics::counter!("umbel_code_runs_total", "language" => language.name(), "outcome" => outcome).increment(1);
        result.inspect(|(done, _)| {
            metrics::histogram!("umbel_code_run_seconds", "language" => language.name())
                .record(done.duration);
        })
    }

    /// Returns the first syntax error of some code, without executing it. Types are not checked.
    ///
    /// # Errors
    /// Returns the same errors as [`Code::run`].
    pub async fn validate(
        &self,
        language: &str,
        code: &str,
    ) -> Result<Option<SyntaxError>, RunError> {
        let run = Run::new(language, code);
        let language = run.check()?;
        let _permits = self.admit().await?;
        self.backend(language)?.validate(run).await
    }

    /// Runs one line in each language, past the queue. Returns the interpreter's name or the failure.
    pub async fn health(&self) -> BTreeMap<Language, Result<String, String>> {
        let check = async |language| {
            let done = async {
                self.backend(language)?.check(Run::new(language.name(), "return_val(6 * 7)")).await
            };
            match done.await.map_err(|why| why.to_string())?.0 {
                done if done.ret_val.as_deref() == Some("42") => Ok(done.runtime),
                done => Err(format!("the check ended as {}: {}", done.ended, done.stderr)),
            }
        };
        Language::ALL.into_iter().zip(join_all(Language::ALL.map(check)).await).collect()
    }

    /// Returns the isolation of workers, or `None` if all languages use FaaS.
    #[must_use]
    pub fn isolation(&self) -> Option<&IsolationLayers> {
        self.0.layers.as_ref()
    }

    /// Returns the options.
    #[must_use]
    pub fn options(&self) -> &CodeOptions {
        &self.0.options
    }

    /// Refuses further runs, and ends the waiting workers. Runs in progress continue.
    ///
    /// This also happens when the system stops, or the last clone is dropped.
    pub fn close(&self) {
        self.0.running.close();
        let backends = std::mem::take(&mut *self.0.backends.lock());
        drop(backends);
    }

    /// Calls [`Code::close`], and waits until all runs have ended and their files and cgroups are removed.
    ///
    /// A program that exits earlier may leave some of these to its next start.
    pub async fn shutdown(&self) {
        self.close();
        if let Some(removed) = self.0.removed.clone() {
            removed.await;
        }
    }

    pub(crate) fn system(&self) -> &System {
        &self.0.system
    }

    async fn admit(&self) -> Result<[SemaphorePermit<'_>; 2], RunError> {
        let admitted = self.0.admitted.try_acquire().map_err(|_| RunError::Busy)?;
        let running =
            timeout(QUEUE_WAIT, self.0.running.acquire()).await.map_err(|_| RunError::Busy)?;
        Ok([admitted, running.map_err(|_| RunError::Closed)?])
    }

    fn backend(&self, language: Language) -> Result<Arc<dyn Backend>, RunError> {
        self.0.backends.lock().get(&language).cloned().ok_or(RunError::Closed)
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Code").field("system", &self.system().name()).finish_non_exhaustive()
    }
}
