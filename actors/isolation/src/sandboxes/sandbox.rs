//! The reference to one sandbox.

pub(crate) mod actor;
mod lifecycle;
mod message;
mod work;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::{Address, AskError, Reply};

use self::lifecycle::Goal;
pub use self::lifecycle::{Keep, State};
pub(crate) use self::message::SandboxMessage;
use crate::sandboxes::access::{Call, Outcome};
use crate::sandboxes::{Command, Done, SandboxError, SandboxView};

/// Maximum wait for a change of state, which may be behind the starts of all other sandboxes.
const CHANGE_WITHIN: Duration = Duration::from_secs(3_600);

pub(crate) type Answer<T> = Reply<Result<T, SandboxError>>;

/// A reference to a sandbox. It is cheap to clone, and can be sent to other nodes in a message.
///
/// Dropping it does not end the sandbox. A request for the current state succeeds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SandboxRef {
    pub(crate) id: Arc<str>,
    pub(crate) by: Arc<str>,
    pub(crate) address: Address<SandboxMessage>,
    /// Whether the sandbox outlives its actor, in the state directory. Only its own node knows.
    #[serde(skip)]
    pub(crate) lasts: Arc<AtomicBool>,
}

impl SandboxRef {
    /// Returns the sandbox's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Runs a command to its end. Resumes the sandbox first, if it is paused or hibernated.
    ///
    /// Processes that the command leaves in the background continue. So does the command itself if
    /// the future is dropped.
    ///
    /// # Errors
    /// Returns an error if the command is invalid, 64 commands are running, or the sandbox has ended.
    pub async fn run(&self, command: impl Into<Command>) -> Result<Done, SandboxError> {
        let command = command.into();
        command.check()?;
        let within = CHANGE_WITHIN + command.timeout;
        let answer = self.address.ask_within(within, |reply| SandboxMessage::Run {
            command,
            by: self.by.clone(),
            reply,
        });
        flatten(answer.await, State::Running)
    }

    /// Stops all processes. They keep their memory.
    pub async fn pause(&self) -> Result<(), SandboxError> {
        self.reach(Goal::Paused).await
    }

    /// Continues a paused or hibernated sandbox. After a failure, its image is kept for another attempt.
    pub async fn resume(&self) -> Result<(), SandboxError> {
        self.reach(Goal::Running).await
    }

    /// Moves the sandbox to the disk, and frees its memory.
    ///
    /// # Errors
    /// Returns [`SandboxError::InUse`] during a command, a job, a transfer or a connection, and
    /// [`SandboxError::Unsupported`] if the sandbox cannot keep memory. [`Keep::Memory`] fails while a
    /// process has an open TCP connection, or listens and uses epoll. Files that a resume could
    /// not create fail the hibernation, and the sandbox continues.
    pub async fn hibernate(&self, keep: Keep) -> Result<(), SandboxError> {
        self.reach(Goal::Hibernated(keep)).await
    }

    /// Ends the sandbox in any state, and removes its files. Processes have 5 s after SIGTERM.
    ///
    /// # Errors
    /// Returns an error if the state directory cannot be changed, as after a shutdown.
    pub async fn terminate(&self) -> Result<(), SandboxError> {
        match self.reach(Goal::Terminated).await {
            Err(SandboxError::WrongState { .. }) if self.is_lasting() => Err(SandboxError::failed(
                "the sandboxes were shut down: terminate this one after the next start",
            )),
            Err(SandboxError::WrongState { state: State::Terminated, .. }) => Ok(()),
            result => result,
        }
    }

    /// Returns the status. This does not count as activity, and resumes nothing.
    pub async fn view(&self) -> Result<SandboxView, SandboxError> {
        flatten(self.address.ask_within(CHANGE_WITHIN, SandboxMessage::View).await, State::Running)
    }

    /// Checks that the init process of a running sandbox answers.
    pub async fn ping(&self) -> Result<(), SandboxError> {
        flatten(self.address.ask_within(CHANGE_WITHIN, SandboxMessage::Ping).await, State::Running)
    }

    pub(crate) fn is_lasting(&self) -> bool {
        self.lasts.load(Ordering::SeqCst)
    }

    /// Makes a call, and repeats it until it has an outcome.
    pub(crate) async fn call(&self, call: Call) -> Result<Outcome, SandboxError> {
        loop {
            match self.call_once(call.clone()).await? {
                Outcome::Again => {}
                outcome => return Ok(outcome),
            }
        }
    }

    pub(crate) async fn call_once(&self, call: Call) -> Result<Outcome, SandboxError> {
        let message = |reply| SandboxMessage::Call(call, self.by.clone(), reply);
        flatten(self.address.ask_within(CHANGE_WITHIN, message).await, State::Running)
    }

    async fn reach(&self, goal: Goal) -> Result<(), SandboxError> {
        let answer = self.address.ask_within(CHANGE_WITHIN, |reply| SandboxMessage::Reach {
            goal,
            by: self.by.clone(),
            reply,
        });
        flatten(answer.await, goal.state())
    }
}

fn flatten<T>(
    answer: Result<Result<T, SandboxError>, AskError>,
    wanted: State,
) -> Result<T, SandboxError> {
    answer.map_err(|why| match why {
        // The actor drops a reply only when it ends, and the sandbox ends with it.
        AskError::Closed | AskError::NoSuchActor | AskError::Dropped => {
            SandboxError::WrongState { state: State::Terminated, wanted }
        }
        why => SandboxError::Unreachable(why.to_string()),
    })?
}
