//! The launcher: the parent of a container runtime or QEMU.
//!
//! It is the first process of a PID namespace, so no process of these programs can outlive it.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use serde::{Deserialize, Serialize};

use super::vm::{self, Boot};
use crate::confine::{Inside, frame};

#[derive(Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(super) program: String,
    /// The arguments of every call of the program.
    pub(super) flags: Vec<String>,
    /// The further arguments of the start.
    pub(super) start: Vec<String>,
    pub(super) input: Input,
}

/// The files that the program reads.
#[derive(Serialize, Deserialize)]
pub(super) enum Input {
    Config(String),
    Runc(serde_json::Value),
    Boot(Boot),
}

/// Runs the program until it ends. Each further frame is the directory for a checkpoint.
pub(crate) fn work(inside: &Inside) -> io::Result<()> {
    let channel = inside.channel()?;
    let mut launch: Launch = frame::read(channel)?;
    match &launch.input {
        Input::Config(text) => super::container::write_files(text)?,
        Input::Runc(config) => return super::runc::run(inside, &launch, config.clone()),
        Input::Boot(files) => {
            files.write()?;
            launch.start.extend(vm::user_flags(&launch.program)?);
        }
    }
    let command = || {
        let mut command = Command::new(&launch.program);
        command.env_clear().args(&launch.flags);
        command
    };
    let mut child = command().args(&launch.start).spawn()?;
    let ending = pidfd_open(Pid::from_child(&child), PidfdFlags::empty())?;
    loop {
        let mut events = [PollFd::new(&ending, PollFlags::IN), PollFd::new(channel, PollFlags::IN)];
        rustix::io::retry_on_intr(|| poll(&mut events, None))?;
        if !events[0].revents().is_empty() {
            return Err(io::Error::other(format!(
                "{} ended with {}",
                launch.program,
                child.wait()?
            )));
        }
        let image: PathBuf = frame::read(channel)?;
        let output = command()
            .args(["checkpoint", "--image-path"])
            .arg(image)
            .arg(super::container::ID)
            .stdin(Stdio::null())
            .output();
        let failure = match output {
            Ok(output) if output.status.success() => None,
            Ok(output) => {
                // The cause is at the end of a long first line.
                let line = output.stderr.split(|byte| *byte == b'\n').next().unwrap_or_default();
                Some(String::from_utf8_lossy(&line[line.len().saturating_sub(200)..]).into_owned())
            }
            Err(why) => Some(why.to_string()),
        };
        frame::write(channel, &failure)?;
    }
}
