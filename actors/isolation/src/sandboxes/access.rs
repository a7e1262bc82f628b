//! The access to a sandbox's files, jobs and ports: the calls of a `SandboxRef`, and their answers.
//!
//! A call is one message, so it works the same from another node. Bytes move one chunk to a call, as
//! fast as the other end takes them. No call waits in the sandbox's actor, so a caller that stalls
//! delays only itself.

mod backlog;
mod jobs;
mod streams;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use self::jobs::Jobs;
pub(crate) use self::streams::RENEW_EVERY;
use self::streams::Streams;
use crate::sandboxes::instance::{Instance, Plan};
use crate::sandboxes::link::Request;
use crate::sandboxes::sandbox::Answer;
use crate::sandboxes::{AuditRecord, JobOutput, JobView, SandboxError, Start, TerminalSize};

/// The number of waiting calls beyond which jobs are neither read nor written.
const CALLS_MAX: usize = 256;
/// Maximum wait of a call for bytes or for room, because its caller may be gone.
const WAIT: Duration = Duration::from_secs(10);

/// A request. It crosses nodes, so variants are only appended.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Call {
    Open(Source),
    /// Sends a chunk, or the end.
    Send(u64, Option<Vec<u8>>),
    Receive(u64),
    Start(Start),
    Jobs,
    Read {
        job: String,
        from: u64,
    },
    Control(String, Control),
    KillProcesses,
}

/// The other end of a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Source {
    Upload(String),
    Download(String),
    /// The entries of a directory, as JSON.
    List(String),
    /// The files below a directory that are not hidden, as JSON.
    Tree(String),
    Port(u16),
}

/// A request to a job.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Control {
    /// Writes a chunk, or closes the input.
    Input(Option<Vec<u8>>),
    Resize(TerminalSize),
    Kill,
}

/// The answer to a [`Call`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Outcome {
    Done,
    /// Nothing has happened, and the caller repeats the call.
    Again,
    Opened {
        stream: u64,
        size_bytes: Option<u64>,
    },
    Data(Vec<u8>),
    Started(String),
    Jobs(Vec<JobView>),
    Output(JobOutput),
}

/// A message of a stream's holder that needs no answer.
#[derive(Serialize, Deserialize)]
pub(crate) enum Notice {
    Renew(u64),
    Close(u64),
}

type Answering = BoxFuture<'static, Result<Outcome, SandboxError>>;

/// The streams and jobs of one sandbox. Dropping it ends them.
pub(crate) struct Access {
    plan: Arc<Plan>,
    activity: Arc<Mutex<Activity>>,
    streams: Streams,
    jobs: Jobs,
    calls: JoinSet<()>,
}

struct Activity {
    uses: usize,
    last: Instant,
}

impl Access {
    pub(crate) fn new(plan: Arc<Plan>) -> Self {
        // After a restart, the sandbox has been idle since before this call.
        let last = plan.guard.idle_since().unwrap_or_else(Instant::now);
        Self {
            plan,
            activity: Arc::new(Mutex::new(Activity { uses: 0, last })),
            streams: Streams::default(),
            jobs: Jobs::default(),
            calls: JoinSet::new(),
        }
    }

    /// Returns the end of the last use, or `None` while a stream is open or a job runs.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        let activity = self.activity.lock();
        (activity.uses == 0).then_some(activity.last)
    }

    /// Returns whether the sandbox must run for a call.
    pub(crate) fn needs_processes(&self, call: &Call) -> bool {
        match call {
            Call::Open(_) | Call::Start(_) | Call::KillProcesses => true,
            Call::Control(job, _) => self.jobs.is_running(job),
            Call::Send(..) | Call::Receive(_) | Call::Jobs | Call::Read { .. } => false,
        }
    }

    /// Ends all streams and jobs. Returns whether a job was running.
    pub(crate) fn close(&mut self) -> bool {
        self.streams.close_all();
        self.jobs.kill_all()
    }

    pub(crate) fn note(&self, notice: &Notice) {
        match *notice {
            Notice::Renew(stream) => self.streams.renew(stream),
            Notice::Close(stream) => self.streams.close(stream),
        }
    }

    /// Answers a call, at once or from a task. It has an instance if it needs processes.
    pub(crate) fn answer(
        &mut self,
        call: Call,
        by: &str,
        instance: Option<&Arc<Instance>>,
        reply: Answer<Outcome>,
    ) {
        while self.calls.try_join_next().is_some() {}
        // Many readers of jobs must neither break a transfer nor prevent a kill.
        let room = match call {
            Call::Read { .. } | Call::Control(_, Control::Input(_)) => CALLS_MAX,
            _ => 2 * CALLS_MAX,
        };
        if self.calls.len() >= room {
            return reply.send(Err(SandboxError::full("waiting calls", room)));
        }
        match self.begin(call, by, instance) {
            Ok(answering) => _ = self.calls.spawn(answering.map(|outcome| reply.send(outcome))),
            Err(why) => reply.send(Err(why)),
        }
    }

    fn begin(
        &mut self,
        call: Call,
        by: &str,
        instance: Option<&Arc<Instance>>,
    ) -> Result<Answering, SandboxError> {
        let running = || instance.expect("the sandbox runs for a call that needs it").clone();
        let ready = |outcome| std::future::ready(Ok(outcome)).boxed();
        Ok(match call {
            Call::Open(source) => {
                let usage = self.usage(source.operation(), by);
                self.streams.open(source, running(), usage)?
            }
            Call::Send(stream, bytes) => briefly(self.streams.send(stream, bytes)?),
            Call::Receive(stream) => briefly(self.streams.receive(stream)?),
            Call::Start(start) => {
                let id = format!("{:016x}", self.plan.shared.system.random());
                self.jobs.start(&id, start, running(), self.usage("start", by))?;
                ready(Outcome::Started(id))
            }
            Call::Jobs => ready(Outcome::Jobs(self.jobs.views())),
            Call::Read { job, from } => briefly(self.jobs.read(&job, from)?),
            Call::Control(job, Control::Input(bytes)) => briefly(self.jobs.write(&job, bytes)?),
            Call::Control(job, Control::Resize(size)) => self.jobs.resize(&job, size)?,
            Call::Control(job, Control::Kill) => {
                let (ended, mut usage) = (self.jobs.kill(&job)?, self.usage("kill", by));
                Box::pin(async move {
                    ended.await;
                    usage.succeed(format!("job {job}"));
                    Ok(Outcome::Done)
                })
            }
            Call::KillProcesses => {
                let (instance, ended) = (running(), self.jobs.all_ended());
                let mut usage = self.usage("kill", by);
                Box::pin(async move {
                    instance.ask(Request::Kill).await.inspect_err(|why| usage.fail(why))?;
                    ended.await;
                    usage.succeed("all processes".into());
                    Ok(Outcome::Done)
                })
            }
        })
    }

    fn usage(&self, operation: &str, by: &str) -> Usage {
        self.activity.lock().uses += 1;
        let record = self.plan.shared.record(&self.plan.id, operation, by);
        Usage {
            record: record.after(Some(&SandboxError::failed("the sandbox has ended"))),
            plan: self.plan.clone(),
            activity: self.activity.clone(),
            began: Instant::now(),
        }
    }
}

/// Limits the wait of a call that can be cancelled without a loss.
fn briefly(
    answering: impl Future<Output = Result<Outcome, SandboxError>> + Send + 'static,
) -> Answering {
    Box::pin(async { timeout(WAIT, answering).await.unwrap_or(Ok(Outcome::Again)) })
}

/// An operation in progress. It keeps the sandbox from being idle, and is audited however it ends.
struct Usage {
    record: AuditRecord,
    plan: Arc<Plan>,
    activity: Arc<Mutex<Activity>>,
    began: Instant,
}

impl Usage {
    fn require_namespaces(&self, feature: &str) -> Result<(), SandboxError> {
        if self.plan.shared.support.layers().namespaces {
            return Ok(());
        }
        let why = format!("{feature} need namespaces: run as root, or permit user namespaces");
        Err(SandboxError::Unsupported(why))
    }

    fn succeed(&mut self, reason: String) {
        self.record.outcome = "ok".into();
        self.record.reason = Some(reason.chars().take(500).collect());
    }

    fn fail(&mut self, why: &SandboxError) {
        self.record = std::mem::take(&mut self.record).after(Some(why));
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        self.record.duration_ms = self.began.elapsed().as_millis() as u64;
        self.plan.shared.audit.note(std::mem::take(&mut self.record));
        let mut activity = self.activity.lock();
        (activity.uses, activity.last) = (activity.uses - 1, Instant::now());
    }
}
