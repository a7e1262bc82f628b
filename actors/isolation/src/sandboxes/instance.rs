//! The live processes of a sandbox, from a start or resume to the next hibernation or the end.

mod image;
mod progress;
mod settings;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

pub(crate) use self::image::Image;
use crate::confine::{Medium, Process, Role, Spec, StartError, Started, Status, Usage, frame};
use crate::sandboxes::command::OUTPUT_BYTES_MAX;
use crate::sandboxes::link::{Item, Link, Program, Request, Setup, Side, Stream};
use crate::sandboxes::manager::Shared;
use crate::sandboxes::network::Guard;
use crate::sandboxes::{Command, Done, Exit, Keep, Level, Network, SandboxError, Template};

/// Maximum time of a step that changes a sandbox's state, or of a pause in one that moves an image.
pub(crate) const STEP_WITHIN: Duration = Duration::from_secs(60);
/// The time between SIGTERM and SIGKILL, and the longest wait for the kill.
const GRACE: Duration = Duration::from_secs(5);
/// The number of processes beyond a sandbox's limit that only its init process can start.
pub(crate) const OWN_PROCESSES: u64 = 4;
const LOG_BYTES_MAX: u64 = 2048;

/// The parts of a sandbox that all its instances have in common.
pub(crate) struct Plan {
    pub(crate) shared: Arc<Shared>,
    pub(crate) id: String,
    pub(crate) hostname: String,
    pub(crate) template_name: String,
    pub(crate) template: Template,
    pub(crate) guard: Arc<Guard>,
    /// The place of its image, if there is a state directory.
    pub(crate) slot: Option<Arc<crate::sandboxes::store::Slot>>,
}

/// A started sandbox. Dropping it kills all its processes.
pub(crate) struct Instance {
    process: Process,
    link: Arc<Link>,
    launcher: Option<tokio::sync::Mutex<UnixStream>>,
    /// The first errors that the init process or its launcher has printed.
    log: Arc<Mutex<Vec<u8>>>,
    limit_bytes: u64,
    /// The command that starts `tar`.
    tar: Vec<String>,
    /// A count that grows while an image is written or read.
    progress: AtomicU64,
    _tasks: JoinSet<()>,
}

impl Instance {
    /// Starts a sandbox, and returns when its init process has answered. With an image, `load` must follow.
    pub(crate) async fn start(plan: &Plan, image: Option<&Image>) -> Result<Self, SandboxError> {
        let Plan { shared, template, guard, hostname, .. } = plan;
        let (level, mut quota, forwards) =
            (template.isolation, template.resources.quota(), guard.policy.forwards());
        quota.processes += OWN_PROCESSES;
        let mut spec = Spec::new(Role::Program);
        (spec.quota, spec.hostname, spec.is_freezable) = (quota, hostname.clone(), true);
        spec.hosts = forwards
            .iter()
            .map(|forward| format!("{} {}\n", forward.inside.ip(), forward.name))
            .collect();
        if template.bandwidth.has_disk() {
            spec.medium = Medium::Disk;
        }
        let env = template.furnish(&mut spec)?;
        image.map_or(Ok(()), Image::check)?;
        let memory = image.filter(|image| image.keep == Keep::Memory).map(Image::path);
        let tar = crate::sandboxes::level::tar::share(&mut spec).await;
        let launch = shared.launch(template, &mut spec, memory).await?;
        let Started { process, mut channel, stdin, stdout, stderr } =
            shared.host.start(spec).await.map_err(|why| match why {
                StartError::Invalid(why) if template.bandwidth.has_disk() => {
                    SandboxError::Unsupported(why)
                }
                why => why.into(),
            })?;
        if let Some(launch) = &launch {
            frame::send(&mut channel, launch).await?;
        }
        let (link, incoming, carrying) = Link::new(Side::Application, stdout, stdin);
        let (mut tasks, log) = (JoinSet::new(), Arc::default());
        tasks.spawn(carrying);
        tasks.spawn(guard.clone().serve(incoming));
        tasks.spawn(keep_log(stderr, Arc::clone(&log)));
        let launcher = launch.map(|_| channel.into());
        let instance = Self {
            process,
            link,
            launcher,
            log,
            limit_bytes: quota.memory_bytes,
            tar,
            progress: AtomicU64::new(0),
            _tasks: tasks,
        };
        if memory.is_some() {
            return Ok(instance);
        }
        let setup = Setup {
            env,
            forwards: (template.network != Network::None).then_some(forwards),
            processes: (level != Level::Process).then_some(quota.processes),
            memory_bytes: (!template.shares_kernel()).then_some(quota.memory_bytes),
            is_on_gvisor: template.is_on_gvisor(),
            directory: None,
        };
        instance.ask_within(level.start_within(), Request::Setup(setup)).await?;
        Ok(instance)
    }

    pub(crate) fn open(&self, request: Request) -> Stream {
        self.link.open(request)
    }

    pub(crate) async fn ask(&self, request: Request) -> Result<(), SandboxError> {
        self.ask_within(STEP_WITHIN, request).await
    }

    async fn ask_within(&self, within: Duration, request: Request) -> Result<(), SandboxError> {
        let late = |_| format!("the sandbox did not answer within {} s", within.as_secs());
        timeout(within, self.await_answer(request))
            .await
            .map_err(late)
            .map_err(SandboxError::Failed)?
    }

    async fn await_answer(&self, request: Request) -> Result<(), SandboxError> {
        match self.link.open(request).receive().await {
            Some(Item::Done) => Ok(()),
            other => Err(self.failure(other).await),
        }
    }

    pub(crate) async fn failure(&self, item: Option<Item>) -> SandboxError {
        match item {
            Some(Item::Failed(why)) => SandboxError::Failed(why),
            _ if self.link.is_closed() => self.death().await,
            _ => SandboxError::failed("the sandbox's init process gave no valid answer"),
        }
    }

    /// Waits until the instance is unusable, and returns the reason. The future does not keep it alive.
    pub(crate) fn death(&self) -> impl Future<Output = SandboxError> + Send + use<> {
        let (link, ended, log) = (self.link.clone(), self.process.ended(), self.log.clone());
        async move {
            link.closed().await;
            let status = timeout(GRACE, ended)
                .await
                .map_or("broke its link".into(), |status| status.to_string());
            let reason =
                format!("the sandbox {status}: {}", String::from_utf8_lossy(&log.lock()).trim());
            SandboxError::failed(reason.trim_end_matches(": "))
        }
    }

    pub(crate) fn is_alive(&self) -> bool {
        !self.link.is_closed()
    }

    pub(crate) fn usage(&self) -> Usage {
        self.process.usage().unwrap_or_default()
    }

    pub(crate) async fn run(
        &self,
        mut command: Command,
        agent_id: Option<String>,
    ) -> Result<Done, SandboxError> {
        let (began, limit, stdin) =
            (Instant::now(), command.timeout, std::mem::take(&mut command.stdin));
        let mut output = Output { stdout: Vec::new(), stderr: Vec::new(), room: OUTPUT_BYTES_MAX };
        let running = self.execute(Program::of(command, agent_id), &*stdin, &mut output);
        let exit = self.supervise(limit, running).await?;
        let [stdout, stderr] = [output.stdout, output.stderr]
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Ok(Done {
            stdout,
            stderr,
            exit,
            cut: exit == Exit::OutputCut,
            duration_ms: began.elapsed().as_millis() as u64,
        })
    }

    /// Waits for a command within its time limit, and recognizes a lack of memory.
    pub(crate) async fn supervise(
        &self,
        limit: Duration,
        running: impl Future<Output = Result<Exit, SandboxError>>,
    ) -> Result<Exit, SandboxError> {
        let kills = self.process.memory_kills();
        let out_of_memory = Ok(Exit::OutOfMemory { limit_bytes: self.limit_bytes });
        match timeout(limit, running).await {
            Ok(Ok(Exit::Code(1..) | Exit::Signal(_))) if self.process.memory_kills() > kills => {
                out_of_memory
            }
            Ok(Err(_))
                if self.process.has_ended()
                    && self.process.ended().await == Status::OutOfMemory =>
            {
                out_of_memory
            }
            Ok(exit) => exit,
            Err(_) => Ok(Exit::TimedOut),
        }
    }

    /// Runs a program. Dropping the future kills it.
    async fn execute(
        &self,
        program: Program,
        stdin: impl AsyncRead + Unpin,
        output: &mut Output<impl AsyncWrite + Unpin>,
    ) -> Result<Exit, SandboxError> {
        let stream = self.link.open(Request::Run(program));
        let receiving = async {
            loop {
                let (bytes, is_stdout) = match stream.receive().await {
                    Some(Item::Data(bytes)) => (bytes, true),
                    Some(Item::Stderr(bytes)) => (bytes, false),
                    Some(Item::Exit(exit)) => return Ok(exit),
                    other => return Err(self.failure(other).await),
                };
                let kept = &bytes[..bytes.len().min(output.room)];
                output.room -= kept.len();
                if is_stdout {
                    output.stdout.write_all(kept).await?;
                } else if output.stderr.len() < OUTPUT_BYTES_MAX {
                    output.stderr.extend_from_slice(kept);
                }
                if kept.len() < bytes.len() {
                    return Ok(Exit::OutputCut);
                }
            }
        };
        // A program may end without reading its input.
        let sending = async {
            stream
                .write_from(stdin)
                .await
                .err()
                .filter(|why| why.kind() != std::io::ErrorKind::BrokenPipe)
        };
        tokio::select! {
            exit = receiving => exit,
            Some(why) = sending => Err(why.into()),
        }
    }

    /// Applies the template's limit of disk bandwidth. A new instance has none, so that its image loads fast.
    pub(crate) fn limit_disk(&self, template: &Template) -> Result<(), SandboxError> {
        let Some(limit) = template.bandwidth.disk_bytes_per_s() else { return Ok(()) };
        Ok(self.process.limit_disk(Some(limit))?)
    }

    pub(crate) fn lift_disk_limit(&self) {
        // This fails only without such a limit, or after the end of the sandbox.
        let _ = self.process.limit_disk(None);
    }

    pub(crate) async fn pause(&self) -> Result<(), SandboxError> {
        if self.process.freeze().await? { Ok(()) } else { self.ask(Request::Stop).await }
    }

    pub(crate) async fn thaw(&self) -> Result<(), SandboxError> {
        if self.process.thaw()? { Ok(()) } else { self.ask(Request::Continue).await }
    }

    /// Asks all processes to end, and kills those that have not after 5 s.
    pub(crate) async fn terminate(&self) {
        self.lift_disk_limit();
        let _ = self.process.thaw();
        let _ = timeout(GRACE, self.ask(Request::Terminate)).await;
        self.kill().await;
    }

    pub(crate) async fn kill(&self) {
        let _ = timeout(GRACE, self.process.kill()).await;
    }
}

/// The destination of a program's output, and the number of bytes that still fit.
struct Output<W> {
    stdout: W,
    stderr: Vec<u8>,
    room: usize,
}

async fn keep_log(stderr: pipe::Receiver, log: Arc<Mutex<Vec<u8>>>) {
    let (mut first, mut chunk) = (stderr.take(LOG_BYTES_MAX), Vec::new());
    while let Ok(1..) = first.read_buf(&mut chunk).await {
        log.lock().append(&mut chunk);
    }
    let _ = tokio::io::copy(&mut first.into_inner(), &mut tokio::io::sink()).await;
}
