//! The backend that sends code to an HTTP server.

use std::error::Error;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::{Client, StatusCode, Url};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use umbel_actors::supervision::__private::causes;
use umbel_config::secret::Secret;
use umbel_services::Executed;

use super::{Answer, Backend, wrapper};
use crate::format::{RunAnswer, Validation};
use crate::runner::QUEUE_WAIT;
use crate::worker::Job;
use crate::{
    CodeOptions, Done, Ended, Files, Language, Limits, Output, Run, RunError, Streams, SyntaxError,
};

const RETRIES: u32 = 3;
const RETRY_AFTER: Duration = Duration::from_secs(1);
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 5 << 20;
const REPLACED: &str = "a server of another kind has replaced it";

pub(crate) struct Faas {
    client: Client,
    url: Url,
    token: Option<Secret>,
    language: Language,
    limits: Limits,
    /// Whether the server is Umbel's, according to its last answer.
    is_umbel: Mutex<Option<bool>>,
}

/// The outcome of a run, as the server reports it.
struct Reply {
    done: Done,
    files: Option<Files>,
    is_umbel: bool,
}

impl Faas {
    pub(crate) fn new(
        language: Language,
        url: &Secret,
        options: &CodeOptions,
    ) -> Result<Self, RunError> {
        let url =
            Url::parse(url.expose()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| {
            RunError::Invalid(format!(
                "the FaaS URL for {language} must have the form http://host:port"
            ))
        })?;
        let client = Client::builder()
            .connect_timeout(CONNECT_WITHIN)
            .redirect(reqwest::redirect::Policy::none());
        Ok(Self {
            client: client.build().map_err(lost)?,
            url,
            token: options.faas_token.clone(),
            language,
            limits: options.limits,
            is_umbel: Mutex::default(),
        })
    }

    /// Returns whether the server is Umbel's. The first call finds that out by a run that does nothing.
    async fn is_umbel(&self) -> Result<bool, RunError> {
        if let Some(known) = *self.is_umbel.lock() {
            return Ok(known);
        }
        match self.send(Run::new(self.language.name(), "0")).await {
            Ok(reply) => Ok(reply.is_umbel),
            Err(RunError::Unreachable { reason, .. }) => {
                Err(RunError::Unreachable { reason, executed: Executed::No })
            }
            Err(why) => Err(why),
        }
    }

    async fn send(&self, run: Run) -> Result<Reply, RunError> {
        let (status, mut answer) = self.post::<RunAnswer>("run_code", run).await?;
        answer.metadata.timed_out |= status == StatusCode::REQUEST_TIMEOUT;
        let (is_umbel, files) = (answer.is_from_umbel(), answer.take_files());
        let done = answer.done().ok_or_else(|| unusable("its answer has no `output`"))?;
        if done.ended != Ended::TimedOut {
            *self.is_umbel.lock() = Some(is_umbel);
        }
        Ok(Reply { done, files, is_umbel })
    }

    /// Carries out a job on a server that is not Umbel's.
    async fn send_wrapped(&self, job: Job) -> Result<(Done, Option<SyntaxError>), RunError> {
        let run = Run::new(self.language.name(), wrapper::wrap(self.language, &job));
        let began = Instant::now();
        match self.send(run.timeout(job.time)).await? {
            Reply { done, is_umbel: false, .. } => Ok(wrapper::unwrap(done, &job, began.elapsed())),
            _ => Err(unusable(REPLACED)),
        }
    }

    /// Posts a request. Repeats it only if the server has certainly not executed it.
    async fn post<T: DeserializeOwned>(
        &self,
        route: &str,
        run: Run,
    ) -> Result<(StatusCode, T), RunError> {
        let time = run.time(self.limits.time);
        let (run, mut url) = (run.timeout(time), self.url.clone());
        let mut body =
            serde_json::to_value(&run).map_err(|why| RunError::Invalid(why.to_string()))?;
        body["files"] = run.wants_files.into();
        url.set_path(&format!(
            "{}/{route}",
            self.url.path().trim_end_matches('/').trim_end_matches("/run_code")
        ));
        let mut retries = 0..RETRIES;
        let mut response = loop {
            let mut request = self
                .client
                .post(url.clone())
                .json(&body)
                .timeout(time + QUEUE_WAIT + CONNECT_WITHIN);
            if let Some(token) = &self.token {
                request = request.bearer_auth(token.expose());
            }
            let refusal = match request.send().await {
                Ok(response) if matches!(response.status().as_u16(), 429 | 503) => RunError::Busy,
                Err(why) if why.is_connect() => lost(why),
                response => break response.map_err(lost)?,
            };
            retries.next().ok_or(refusal)?;
            tokio::time::sleep(RETRY_AFTER).await;
        };
        let (status, mut body) = (response.status(), Vec::new());
        let has_outcome = matches!(status.as_u16(), 200 | 408);
        let executed =
            if status.is_client_error() && !has_outcome { Executed::No } else { Executed::Unknown };
        let failed = |reason| RunError::Unreachable { reason, executed };
        while let Some(chunk) = response.chunk().await.map_err(lost)? {
            body.extend_from_slice(&chunk);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(failed("its answer is longer than 5 MiB".into()));
            }
        }
        match serde_json::from_slice(&body) {
            Ok(answer) if has_outcome => Ok((status, answer)),
            _ if status == StatusCode::UNAUTHORIZED => {
                Err(failed("it wants another token: set UMBEL_FAAS_TOKEN".into()))
            }
            _ => {
                let text = String::from_utf8_lossy(&body[..body.len().min(300)]);
                Err(failed(format!("it answered /{route} with {status}: {text:?}")))
            }
        }
    }
}

impl Backend for Faas {
    fn run(&self, run: Run, streams: Streams) -> Answer<'_, (Done, Files)> {
        Box::pin(async {
            let wants_files = run.wants_files;
            let (done, files) = if self.is_umbel().await? {
                let Reply { done, files, is_umbel } = self.send(run).await?;
                // A proxy's report of a timeout does not look like Umbel's.
                if !is_umbel && done.ended != Ended::TimedOut {
                    return Err(unusable(REPLACED));
                }
                let files = if wants_files { files } else { Some(Files::new()) };
                (
                    done,
                    files.ok_or_else(|| unusable("its answer has no valid `files`; upgrade it"))?,
                )
            } else if wants_files {
                return Err(RunError::Invalid("only Umbel's servers return files".into()));
            } else {
                let limits = Limits { time: run.time(self.limits.time), ..self.limits };
                (self.send_wrapped(Job::new(run, limits)).await?.0, Files::new())
            };
            if let Some(live) = streams.output {
                let _ = live.send(Output::Stdout(done.stdout.clone().into()));
                let _ = live.send(Output::Stderr(done.stderr.clone().into()));
            }
            Ok((done, files))
        })
    }

    fn validate(&self, run: Run) -> Answer<'_, Option<SyntaxError>> {
        Box::pin(async {
            if self.is_umbel().await? {
                return Ok(self.post::<Validation>("validate_code", run).await?.1.syntax_error);
            }
            match self.send_wrapped(Job { executes: false, ..Job::new(run, self.limits) }).await? {
                (done, None) if done.ended != Ended::Finished => Err(unusable(format!(
                    "its check ended as {}: {:.300}",
                    done.ended, done.stderr
                ))),
                (_, error) => Ok(error),
            }
        })
    }
}

fn unusable(reason: impl Into<String>) -> RunError {
    RunError::Unreachable { reason: reason.into(), executed: Executed::Unknown }
}

fn lost(why: reqwest::Error) -> RunError {
    let executed =
        if why.is_connect() || why.is_builder() { Executed::No } else { Executed::Unknown };
    let why = why.without_url();
    let cause = causes(why.source()).last();
    RunError::Unreachable { reason: cause.unwrap_or(&why).to_string(), executed }
}
