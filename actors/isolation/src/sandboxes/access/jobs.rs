//! The jobs of a sandbox. The application keeps their output, so it outlasts the sandbox's processes.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::backlog::Backlog;
use super::{Answering, Outcome, Usage};
use crate::sandboxes::error::require;
use crate::sandboxes::instance::Instance;
use crate::sandboxes::link::{CHUNK_BYTES, Item, Program, Request, Stream};
use crate::sandboxes::{AuditRecord, Chunk, Exit, JobView, SandboxError, Start, TerminalSize};

/// Maximum number of jobs. The oldest one that has ended gives way to a new one.
const JOBS_MAX: usize = 32;
const KILLED: Exit = Exit::Signal(rustix::process::Signal::KILL.as_raw());
/// The character that ends the input of a terminal: Ctrl-D.
const END_OF_TRANSMISSION: u8 = 4;

#[derive(Default)]
pub(super) struct Jobs {
    all: VecDeque<Entry>,
    tasks: JoinSet<()>,
}

struct Entry {
    id: String,
    arguments: Vec<String>,
    has_terminal: bool,
    is_input_closed: bool,
    progress: watch::Receiver<Progress>,
    kill: Arc<Notify>,
}

struct Progress {
    backlog: Backlog,
    phase: Phase,
}

enum Phase {
    Running(Arc<Stream>, Arc<Instance>),
    Ended(Result<Exit, SandboxError>),
}

impl Progress {
    fn end(&self) -> Option<&Result<Exit, SandboxError>> {
        if let Phase::Ended(end) = &self.phase { Some(end) } else { None }
    }
}

impl Jobs {
    pub(super) fn start(
        &mut self,
        id: &str,
        start: Start,
        instance: Arc<Instance>,
        mut usage: Usage,
    ) -> Result<(), SandboxError> {
        usage.record = std::mem::take(&mut usage.record).of_command(&start.command);
        self.admit(&start, &usage).inspect_err(|why| usage.fail(why))?;
        let reason = Some(format!("job {id}"));
        let begun = AuditRecord { outcome: "begun".into(), reason, ..usage.record.clone() };
        usage.plan.shared.audit.note(begun);
        let (limit, arguments) = (start.command.timeout, start.command.arguments.clone());
        let program = Program {
            terminal: start.terminal.map(|size| (id.into(), size)),
            ..Program::of(start.command, usage.record.agent_id.clone())
        };
        let stream = Arc::new(instance.open(Request::Run(program)));
        let phase = Phase::Running(stream.clone(), instance.clone());
        let (report, progress) = watch::channel(Progress { backlog: Backlog::default(), phase });
        let kill = Arc::new(Notify::new());
        self.all.push_back(Entry {
            id: id.into(),
            arguments,
            has_terminal: start.terminal.is_some(),
            is_input_closed: false,
            progress,
            kill: kill.clone(),
        });
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(async move {
            let end = tokio::select! {
                end = instance.supervise(limit, follow(&stream, &instance, &report)) => end,
                () = kill.notified() => Ok(KILLED),
            };
            match &end {
                Ok(exit) => usage.succeed(serde_json::to_string(exit).unwrap_or_default()),
                Err(why) => usage.fail(why),
            }
            // A caller that sees the end must find the sandbox free to hibernate.
            stream.close();
            drop(usage);
            report.send_modify(|progress| progress.phase = Phase::Ended(end));
        });
        Ok(())
    }

    fn admit(&mut self, start: &Start, usage: &Usage) -> Result<(), SandboxError> {
        start.check()?;
        if start.terminal.is_some() {
            usage.require_namespaces("terminals")?;
        }
        if self.all.len() >= JOBS_MAX {
            let ended = self.all.iter().position(|job| job.progress.borrow().end().is_some());
            self.all.remove(ended.ok_or(SandboxError::full("running jobs", JOBS_MAX))?);
        }
        Ok(())
    }

    pub(super) fn is_running(&self, id: &str) -> bool {
        self.find(id).is_ok_and(|job| job.progress.borrow().end().is_none())
    }

    pub(super) fn views(&self) -> Vec<JobView> {
        let view = |job: &Entry| {
            let progress = job.progress.borrow();
            JobView {
                id: job.id.clone(),
                command: job.arguments.clone(),
                has_terminal: job.has_terminal,
                output_bytes: progress.backlog.written(),
                exit: progress.end().and_then(|end| end.as_ref().ok().copied()),
                failure: progress.end().and_then(|end| Some(end.as_ref().err()?.to_string())),
            }
        };
        self.all.iter().map(view).collect()
    }

    /// Waits for output after a position, or for the job's end.
    pub(super) fn read(
        &self,
        id: &str,
        from: u64,
    ) -> Result<impl Future<Output = Result<Outcome, SandboxError>> + use<>, SandboxError> {
        let mut progress = self.find(id)?.progress.clone();
        Ok(async move {
            let has_news = |now: &Progress| now.backlog.written() > from || now.end().is_some();
            let progress = progress.wait_for(has_news).await.map_err(|_| has_ended())?;
            let mut output = progress.backlog.read(from);
            match progress.end().filter(|_| output.next == progress.backlog.written()) {
                Some(Ok(exit)) => output.exit = Some(*exit),
                Some(Err(why)) if output.chunks.is_empty() => return Err(why.clone()),
                _ => {}
            }
            Ok(Outcome::Output(output))
        })
    }

    pub(super) fn write(
        &mut self,
        id: &str,
        mut bytes: Option<Vec<u8>>,
    ) -> Result<impl Future<Output = Result<Outcome, SandboxError>> + use<>, SandboxError> {
        let (stream, _) = self.find(id)?.running()?;
        let job = self.all.iter_mut().find(|job| job.id == id).expect("the job was just found");
        require(bytes.as_ref().map_or(0, Vec::len) <= CHUNK_BYTES, "the chunk is too large")?;
        require(bytes.is_none() || !job.is_input_closed, "the job's input is closed")?;
        if job.has_terminal {
            bytes.get_or_insert(vec![END_OF_TRANSMISSION]);
        } else if bytes.is_none() && !std::mem::replace(&mut job.is_input_closed, true) {
            stream.send(Item::End);
        }
        Ok(async move {
            stream.write(Item::Data, &bytes.unwrap_or_default()).await.map_err(|_| has_ended())?;
            Ok(Outcome::Done)
        })
    }

    pub(super) fn resize(&self, id: &str, size: TerminalSize) -> Result<Answering, SandboxError> {
        let job = self.find(id)?;
        require(job.has_terminal, "the job has no terminal")?;
        size.check()?;
        let ((_, instance), request) = (job.running()?, Request::Resize(id.into(), size));
        Ok(Box::pin(async move { instance.ask(request).await.map(|()| Outcome::Done) }))
    }

    /// Kills a job. The future waits for its end.
    pub(super) fn kill(&self, id: &str) -> Result<impl Future<Output = ()> + use<>, SandboxError> {
        let job = self.find(id)?;
        job.kill.notify_one();
        Ok(job.ended())
    }

    /// Kills all jobs, and returns whether one was running.
    pub(super) fn kill_all(&self) -> bool {
        let was_running = self.all.iter().any(|job| job.running().is_ok());
        self.all.iter().for_each(|job| job.kill.notify_one());
        was_running
    }

    /// Waits for the end of the jobs that exist now.
    pub(super) fn all_ended(&self) -> impl Future<Output = Vec<()>> + use<> {
        join_all(self.all.iter().map(Entry::ended))
    }

    fn find(&self, id: &str) -> Result<&Entry, SandboxError> {
        self.all.iter().find(|job| job.id == id).ok_or_else(SandboxError::no_such_job)
    }
}

impl Entry {
    fn running(&self) -> Result<(Arc<Stream>, Arc<Instance>), SandboxError> {
        match &self.progress.borrow().phase {
            Phase::Running(stream, instance) => Ok((stream.clone(), instance.clone())),
            Phase::Ended(_) => Err(has_ended()),
        }
    }

    fn ended(&self) -> impl Future<Output = ()> + use<> {
        let mut progress = self.progress.clone();
        async move { _ = progress.wait_for(|progress| progress.end().is_some()).await }
    }
}

/// Keeps a job's output until its exit. The job never waits for a reader.
async fn follow(
    stream: &Stream,
    instance: &Instance,
    report: &watch::Sender<Progress>,
) -> Result<Exit, SandboxError> {
    loop {
        let chunk = match stream.receive().await {
            Some(Item::Data(bytes)) => Chunk::Stdout(bytes),
            Some(Item::Stderr(bytes)) => Chunk::Stderr(bytes),
            Some(Item::Exit(exit)) => return Ok(exit),
            other => return Err(instance.failure(other).await),
        };
        report.send_modify(|progress| progress.backlog.push(chunk));
    }
}

fn has_ended() -> SandboxError {
    SandboxError::Invalid("the job has ended".into())
}
