//! The init process of a sandbox. It is the same at every level, and starts all commands.

mod archive;
mod child;
mod descriptor;
mod files;
mod keyboard;
mod memory;
pub(crate) mod modes;
mod port;
mod proxy;
mod sockets;
mod terminal;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{self, Pid, Resource, Rlimit, Signal, WaitOptions};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::{LocalSet, spawn_local};

use self::descriptor::Descriptor;
use self::files::Depth;
use crate::confine::{Inside, Role, Task};
use crate::sandboxes::Exit;
use crate::sandboxes::access::Source;
use crate::sandboxes::level::launcher;
use crate::sandboxes::link::{Item, Link, Request, Setup, Side, Stream};

pub(crate) const TASK: Task =
    Task { name: "umbel_sandboxes", module: "umbel_isolation::sandboxes", run: work };

/// Makes this process a part of a sandbox, if it was started as one. Otherwise returns at once.
///
/// The init process of a sandbox is the program's own binary. The feature `before-main`, which
/// `umbel` enables, calls this function before `main`. Without that feature, call it first in `main`,
/// before a runtime or any other thread starts.
pub fn enter() {
    TASK.enter();
}

// Outside a sandbox, this only reads two environment variables, which is sound before `main`.
#[cfg(feature = "before-main")]
ctor::declarative::ctor! {
    #[ctor(unsafe)]
    fn before_main() {
        enter();
    }
}

fn work(inside: Inside) -> io::Result<()> {
    if inside.role() == Role::Runtime {
        return launcher::work(&inside);
    }
    let (from, to) =
        (io::stdin().as_fd().try_clone_to_owned()?, io::stdout().as_fd().try_clone_to_owned()?);
    let init = Rc::new(Init {
        inside,
        setup: RefCell::default(),
        ports: RefCell::default(),
        children: RefCell::default(),
        outputs: RefCell::default(),
        terminals: RefCell::default(),
        started: Cell::new(0),
        is_named: Cell::new(false),
        killed_for_memory: Cell::new(0),
    });
    // No runtime exists during a checkpoint. After a restore, the epoll of gVisor misses events of the
    // link, and reports events of closed descriptors.
    loop {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let serving = serve(&init, from.try_clone()?, to.try_clone()?);
        let Some(sleep) = LocalSet::new().block_on(&runtime, serving)? else { return Ok(()) };
        drop(runtime);
        let answer =
            sockets::check().map_or_else(|why| Item::Failed(why.to_string()), |()| Item::Done);
        rustix::io::ioctl_fionbio(&to, false)?;
        sleep.answer_directly(File::from(to.try_clone()?), answer)?;
        rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&from, PollFlags::IN)], None))?;
    }
}

/// Answers requests until the link closes, or until a `Sleep`, whose stream it returns.
async fn serve(init: &Rc<Init>, from: OwnedFd, to: OwnedFd) -> io::Result<Option<Stream>> {
    let (link, mut incoming, carrying) =
        Link::new(Side::Init, Descriptor::new(from)?, Descriptor::new(to)?);
    spawn_local(carrying);
    let (mut endings, _broken_pipes) = (signal(SignalKind::child())?, signal(SignalKind::pipe())?);
    // Without namespaces, this signal follows an upload beyond the limit of the disk.
    let _large_files = signal(SignalKind::from_raw(Signal::XFSZ.as_raw()))?;
    init.reap();
    init.watch_memory();
    init.ports.borrow().accept(&link)?;
    init.outputs.take().into_values().try_for_each(|pipe| init.discard(pipe))?;
    loop {
        tokio::select! {
            _ = endings.recv() => { init.reap(); }
            request = incoming.recv() => match request {
                Some((Request::Sleep, stream)) => {
                    link.finish().await;
                    return Ok(Some(stream));
                }
                Some((request, stream)) => drop(spawn_local(init.clone().answer(request, stream))),
                None => return Ok(None),
            },
        }
    }
}

struct Init {
    inside: Inside,
    setup: RefCell<Setup>,
    ports: RefCell<proxy::Ports>,
    /// The commands that are not reaped yet, so their ids belong to no other process.
    children: RefCell<BTreeMap<i32, watch::Sender<Option<Exit>>>>,
    /// The outputs of ended commands that background processes still hold.
    outputs: RefCell<BTreeMap<RawFd, OwnedFd>>,
    /// The terminals of jobs, by their ids.
    terminals: RefCell<BTreeMap<String, Weak<OwnedFd>>>,
    started: Cell<u64>,
    /// Whether the agent's id is written to its file.
    is_named: Cell<bool>,
    /// The number of processes that this process has killed for lack of memory.
    killed_for_memory: Cell<u64>,
}

impl Init {
    async fn answer(self: Rc<Self>, request: Request, stream: Stream) {
        stream.send(
            self.handle(request, &stream).await.unwrap_or_else(|why| Item::Failed(why.to_string())),
        );
    }

    async fn handle(self: &Rc<Self>, request: Request, stream: &Stream) -> io::Result<Item> {
        match request {
            Request::Ping => {}
            Request::MaySleep => self.await_closed_sockets().await?,
            Request::Setup(setup) => {
                self.set_up(setup, &stream.link)?;
                self.watch_memory();
            }
            Request::Assign { env, directory } => {
                self.setup.borrow_mut().env.extend(env);
                self.setup.borrow_mut().directory = directory;
                self.working_directory()?;
            }
            Request::Run(program) => return self.run(program, stream).await.map(Item::Exit),
            Request::Unlock => stream.write(Item::Data, &modes::unlock(self.inside.home())).await?,
            Request::Pack(packing) => archive::send(self.inside.home(), packing, stream).await?,
            Request::Relock(list) => modes::relock(self.inside.home(), &list),
            Request::Access(source) => return self.access(source, stream).await,
            Request::Resize(job, size) => self.resize(&job, size)?,
            Request::Kill => {
                let mut endings = signal(SignalKind::child())?;
                self.signal_all(Signal::KILL);
                while self.reap() {
                    endings.recv().await;
                    // Another caller may have started a command meanwhile.
                    self.signal_all(Signal::KILL);
                }
            }
            Request::Stop => self.signal_all(Signal::STOP),
            Request::Continue => self.signal_all(Signal::CONT),
            Request::Terminate => {
                let mut endings = signal(SignalKind::child())?;
                self.signal_all(Signal::TERM);
                self.signal_all(Signal::CONT);
                while self.reap() {
                    endings.recv().await;
                }
            }
            Request::Sleep | Request::Connect(_) => return Ok(Item::Refused),
        }
        Ok(Item::Done)
    }

    async fn access(&self, source: Source, stream: &Stream) -> io::Result<Item> {
        let end = match source {
            Source::Upload(path) => self.upload(&path, stream).await,
            Source::Download(path) => self.download(&path, stream).await,
            Source::List(path) => self.list(&path, Depth::Directory, stream).await,
            Source::Tree(path) => self.list(&path, Depth::Tree(0), stream).await,
            Source::Port(number) => port::connect(number, stream).await,
        };
        end.or_else(|why| why.raw_os_error().map(Item::Errno).ok_or(why))
    }

    /// Waits a second for the connections that are just closing.
    async fn await_closed_sockets(&self) -> io::Result<()> {
        for _ in 0..50 {
            if sockets::check().is_ok() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        sockets::check()
    }

    fn set_up(&self, mut setup: Setup, link: &Arc<Link>) -> io::Result<()> {
        if let limit @ Some(_) = setup.processes {
            let limit = limit.min(process::getrlimit(Resource::Nproc).maximum.or(limit));
            process::setrlimit(Resource::Nproc, Rlimit { current: limit, maximum: limit })?;
        }
        if let Some(forwards) = setup.forwards.take() {
            let url = format!("http://{}", self.ports.borrow_mut().open(forwards)?);
            self.ports.borrow().accept(link)?;
            for (name, value) in
                [("http_proxy", &*url), ("https_proxy", &url), ("no_proxy", "localhost,127.0.0.1")]
            {
                setup.env.entry(name.into()).or_insert(value.into());
                setup.env.entry(name.to_uppercase()).or_insert(value.into());
            }
        }
        self.setup.replace(setup);
        Ok(())
    }

    /// Returns the directory in which commands start. Creates it, because a command may have removed it.
    fn working_directory(&self) -> io::Result<PathBuf> {
        let Some(directory) = &self.setup.borrow().directory else {
            return Ok(self.inside.home().into());
        };
        let path = self.inside.home().join(directory);
        fs::create_dir_all(&path).map(|()| path).map_err(|why| {
            io::Error::other(format!("cannot create the working directory {directory}: {why}"))
        })
    }

    /// Makes a path absolute. An absolute one still works while a file is in the way of the working directory.
    fn resolve(&self, path: &str) -> io::Result<PathBuf> {
        if path.starts_with('/') {
            Ok(path.into())
        } else {
            Ok(self.working_directory()?.join(path))
        }
    }

    fn signal_all(&self, signal: Signal) {
        // Without namespaces, commands have no descendants.
        if !self.inside.signal_others(signal) {
            self.children.borrow().keys().for_each(|pid| self.signal_child(*pid, signal));
        }
    }

    fn signal_child(&self, pid: i32, signal: Signal) {
        if let Some(child) =
            Pid::from_raw(pid).filter(|_| self.children.borrow().contains_key(&pid))
        {
            let _ = process::kill_process(child, signal);
        }
    }

    /// Reaps the commands and orphans that have ended. Returns whether a process is left.
    fn reap(&self) -> bool {
        loop {
            let (pid, status) = match process::wait(WaitOptions::NOHANG) {
                Ok(Some(ended)) => ended,
                other => return other.is_ok(),
            };
            if let Some(exit) = self.children.borrow_mut().remove(&pid.as_raw_pid()) {
                exit.send_replace(
                    status
                        .exit_status()
                        .map(Exit::Code)
                        .or(status.terminating_signal().map(Exit::Signal)),
                );
            }
        }
    }
}
