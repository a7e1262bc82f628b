//! A command with a terminal, as the init process runs it.

use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use tokio::io::AsyncReadExt;

use super::Init;
use super::child::{Ending, feed};
use super::descriptor::Descriptor;
use super::keyboard::{Echoes, Keyboard};
use crate::confine::terminal;
use crate::sandboxes::link::{CHUNK_BYTES, Item, Program, Stream};
use crate::sandboxes::{Exit, TerminalSize};

/// Maximum number of reads after a command's end. Its descendants may never stop writing.
const LAST_READS: usize = 64;

impl Init {
    /// Runs a command to its end, and then closes its terminal.
    pub(super) async fn run_in_terminal(
        &self,
        program: &Program,
        (job, size): &(String, TerminalSize),
        stream: &Stream,
    ) -> io::Result<Exit> {
        let (ours, theirs) = terminal::open()
            .map_err(|why| io::Error::other(format!("cannot open a terminal: {why}")))?;
        terminal::resize(&ours, size.rows, size.columns)?;
        let (input, output) =
            (Descriptor::new(ours.try_clone()?)?, Descriptor::new(ours.try_clone()?)?);
        let (ours, ends) = (Rc::new(ours), [theirs.try_clone()?, theirs.try_clone()?, theirs]);
        self.terminals.borrow_mut().retain(|_, terminal| terminal.strong_count() > 0);
        self.terminals.borrow_mut().insert(job.clone(), Rc::downgrade(&ours));
        let echoes = Echoes::default();
        let lacks_keys = self.setup.borrow().is_on_gvisor && Keyboard::is_needed()?;
        let (keyboard, relay) =
            lacks_keys.then(|| Keyboard::new(&ours, &echoes)).transpose()?.unzip();
        let feeding = async {
            match keyboard {
                Some(keyboard) => keyboard.feed(stream).await,
                None => feed(input, stream).await,
            }
        };
        let carry = async |ending| {
            tokio::select! {
                sent = forward(output, &ours, &echoes, stream, ending) => sent,
                never = feeding => never,
            }
        };
        self.attend(program, ends, relay, stream, carry).await
    }

    /// Resizes a job's terminal, unless the job has just ended.
    pub(super) fn resize(&self, job: &str, size: TerminalSize) -> io::Result<()> {
        let terminal = self.terminals.borrow().get(job).and_then(std::rc::Weak::upgrade);
        terminal.map_or(Ok(()), |terminal| terminal::resize(&terminal, size.rows, size.columns))
    }
}

/// Sends the output until the command ends.
async fn forward(
    mut output: Descriptor,
    terminal: &OwnedFd,
    echoes: &Echoes,
    stream: &Stream,
    mut ending: Ending,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        tokio::select! {
            biased;
            _ = ending.changed() => break,
            Ok(length @ 1..) = output.read(&mut chunk) => {
                stream.write(Item::Data, &echoes.strip(&chunk[..length])).await?;
            }
        }
    }
    // Unlike a pipe, a terminal does not report how much it still holds.
    for _ in 0..LAST_READS {
        let Ok(length @ 1..) = rustix::io::read(terminal, &mut chunk[..]) else { break };
        stream.write(Item::Data, &echoes.strip(&chunk[..length])).await?;
    }
    Ok(())
}
