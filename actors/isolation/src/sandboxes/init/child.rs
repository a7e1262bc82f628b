//! A command, as the init process runs it.

use std::os::fd::{AsRawFd, OwnedFd};
use std::process::Child;
use std::rc::Rc;
use std::{fs, future, io};

use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::task::spawn_local;

use super::Init;
use crate::sandboxes::Exit;
use crate::sandboxes::instance::OWN_PROCESSES;
use crate::sandboxes::link::{CHUNK_BYTES, Item, Program, Stream};

pub(super) type Ending = watch::Receiver<Option<Exit>>;

impl Init {
    /// Runs a command to its end. Kills it and its descendants if the application closes the stream.
    pub(super) async fn run(
        self: &Rc<Self>,
        program: Program,
        stream: &Stream,
    ) -> io::Result<Exit> {
        if let Some(terminal) = &program.terminal {
            return self.run_in_terminal(&program, terminal, stream).await;
        }
        let ((their_stdin, stdin), (stdout, their_stdout), (stderr, their_stderr)) =
            (io::pipe()?, io::pipe()?, io::pipe()?);
        let stdin = pipe::Sender::from_owned_fd(stdin.into())?;
        let (mut stdout, mut stderr) = (
            pipe::Receiver::from_owned_fd(stdout.into())?,
            pipe::Receiver::from_owned_fd(stderr.into())?,
        );
        let carry = async |ending: Ending| {
            let outputs = async {
                tokio::try_join!(
                    forward(&mut stdout, stream, Item::Data, ending.clone()),
                    forward(&mut stderr, stream, Item::Stderr, ending.clone())
                )
            };
            tokio::select! {
                sent = outputs => sent.map(drop),
                never = feed(stdin, stream) => never,
            }
        };
        let ends = [their_stdin.into(), their_stdout.into(), their_stderr.into()];
        let exit = self.attend(&program, ends, None, stream, carry).await?;
        for pipe in [stdout, stderr] {
            self.discard(pipe.into_nonblocking_fd()?)?;
        }
        Ok(exit)
    }

    /// Starts a command, and waits until `carry` has sent its last output.
    ///
    /// `relay` is the socket of a terminal whose signals the kernel does not send.
    pub(super) async fn attend(
        &self,
        program: &Program,
        ends: [OwnedFd; 3],
        relay: Option<OwnedFd>,
        stream: &Stream,
        carry: impl AsyncFnOnce(Ending) -> io::Result<()>,
    ) -> io::Result<Exit> {
        let (mark, kills) = (self.started.replace(self.started.get() + 1), self.memory_kills());
        let pid = match self.spawn(program, mark, ends, relay) {
            Ok(child) => child.id().cast_signed(),
            Err(why) => {
                let why = self.closed_directory().unwrap_or(why);
                let kind = if program.terminal.is_some() { Item::Data } else { Item::Stderr };
                stream.write(kind, format!("{}: {why}\n", program.arguments[0]).as_bytes()).await?;
                let is_missing = why.kind() == io::ErrorKind::NotFound;
                return Ok(Exit::Code(if is_missing { 127 } else { 126 }));
            }
        };
        // The kernel should kill a command for lack of memory, not the init process.
        let _ = fs::write(format!("/proc/{pid}/oom_score_adj"), "1000");
        let (exit, ending) = watch::channel(None);
        self.children.borrow_mut().insert(pid, exit);
        let exit = tokio::select! {
            sent = carry(ending.clone()) => sent.ok().and(*ending.borrow()),
            () = stream.closed() => None,
        };
        let Some(exit) = exit else {
            self.signal_child(pid, Signal::KILL);
            self.inside.kill_marked(mark);
            return Ok(Exit::Signal(Signal::KILL.as_raw()));
        };
        Ok(match self.setup.borrow().memory_bytes {
            Some(limit_bytes) if exit != Exit::Code(0) && self.memory_kills() > kills => {
                Exit::OutOfMemory { limit_bytes }
            }
            _ => exit,
        })
    }

    /// Reads an output to its end. Processes in the background would die of SIGPIPE without a reader.
    pub(super) fn discard(self: &Rc<Self>, pipe: OwnedFd) -> io::Result<()> {
        if rustix::io::read(&pipe, &mut [0]) == Ok(0) {
            return Ok(());
        }
        let (init, key, mut reader) =
            (self.clone(), pipe.as_raw_fd(), pipe::Receiver::from_owned_fd(pipe.try_clone()?)?);
        self.outputs.borrow_mut().insert(key, pipe);
        spawn_local(async move {
            let _ = tokio::io::copy(&mut reader, &mut tokio::io::sink()).await;
            init.outputs.borrow_mut().remove(&key);
        });
        Ok(())
    }

    fn spawn(
        &self,
        program: &Program,
        mark: u64,
        [stdin, stdout, stderr]: [OwnedFd; 3],
        relay: Option<OwnedFd>,
    ) -> io::Result<Child> {
        let (name, arguments) =
            program.arguments.split_first().expect("the application checks commands");
        let mut command = if program.is_trusted {
            self.inside.trusted_command(name)
        } else {
            self.inside.command(name)
        };
        if program.terminal.is_some() {
            command.env("TERM", "xterm-256color");
            self.inside.mark_in_terminal(&mut command, mark);
        } else {
            self.inside.mark(&mut command, mark);
        }
        // The relay is one of Umbel's own processes.
        let room = OWN_PROCESSES - u64::from(relay.is_some());
        if let Some(socket) = relay {
            crate::confine::terminal::add_signal_relay(&mut command, socket);
        }
        if !program.is_trusted {
            self.inside.leave_room(&mut command, room);
            command.envs(&self.setup.borrow().env).envs(&program.env);
            if program.directory.is_none() {
                command.current_dir(self.working_directory()?);
            }
        }
        if let Some(agent_id) = &program.agent_id {
            command.env("UMBEL_AGENT", agent_id);
            if !self.is_named.replace(true) {
                // Without namespaces, Landlock refuses this.
                let _ = fs::write("/run/umbel/agent", format!("{agent_id}\n"));
            }
        }
        if let Some(directory) = &program.directory {
            let path = self.resolve(directory)?;
            if !path.is_dir() {
                return Err(io::Error::other(format!("there is no directory {directory}")));
            }
            command.current_dir(path);
        }
        command.args(arguments).stdin(stdin).stdout(stdout).stderr(stderr).spawn()
    }

    /// Returns an error that names the directory which keeps commands from their home, if there is one.
    fn closed_directory(&self) -> Option<io::Error> {
        let home = self.inside.home();
        home.metadata().err().filter(|why| why.kind() == io::ErrorKind::PermissionDenied)?;
        let closed = home.ancestors().find(|path| path.exists())?.display();
        Some(io::Error::other(format!("cannot enter {closed}: run chmod o+x {closed}, as root")))
    }

    /// Returns the number of processes that were killed inside the sandbox for lack of memory.
    fn memory_kills(&self) -> Option<u64> {
        self.setup.borrow().memory_bytes?;
        if self.setup.borrow().is_on_gvisor {
            return Some(self.killed_for_memory.get());
        }
        fs::read_to_string("/proc/vmstat")
            .ok()?
            .lines()
            .find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
    }
}

/// Writes the standard input and closes it. Never returns.
pub(super) async fn feed(mut stdin: impl AsyncWrite + Unpin, stream: &Stream) -> io::Result<()> {
    while let Some(Item::Data(bytes)) = stream.receive().await
        && stdin.write_all(&bytes).await.is_ok()
    {}
    drop(stdin);
    future::pending().await
}

/// Sends an output until the command ends. It does not wait for descendants that hold the pipe.
async fn forward(
    pipe: &mut pipe::Receiver,
    stream: &Stream,
    kind: fn(Vec<u8>) -> Item,
    mut ending: Ending,
) -> io::Result<()> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    loop {
        chunk.clear();
        tokio::select! {
            biased;
            _ = ending.changed() => break,
            Ok(1..) = pipe.read_buf(&mut chunk) => stream.write(kind, &chunk).await?,
        }
    }
    chunk.resize(rustix::io::ioctl_fionread(&pipe)? as usize, 0);
    pipe.read_exact(&mut chunk).await?;
    stream.write(kind, &chunk).await
}
