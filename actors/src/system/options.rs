use std::error::Error;
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;

use ractor::SpawnErr;
use umbel_derive::DebugAsDisplay;

/// Options for an actor that is started without a supervisor.
#[derive(Clone, Debug, Default)]
pub struct SpawnOptions {
    /// A name that is unique in the system. [`System::whereis`](crate::System::whereis) finds the
    /// actor by it.
    pub name: Option<String>,
    /// The capacity of the mailbox, in messages. Zero counts as one. Default: the system's.
    pub mailbox_capacity: Option<usize>,
    /// The number of messages that an actor of ractor's trait handles in one batch. Default: the
    /// system's. The name is Akka's. It has no effect on a [simple actor](crate::simple).
    ///
    /// Between two batches, ractor checks whether the actor has to stop, whether one of its
    /// children has ended, and whether there is a raw cast. With larger batches, these checks are
    /// shared. If small messages queue up, the cost of each drops to a third between local actors,
    /// and to half over a link. An actor whose messages rarely queue up gains nothing.
    ///
    /// [`Address::stop`](crate::Address::stop) ends the batch after the current message. Larger
    /// batches delay other events:
    /// - `stop` of ractor's `ActorRef` takes effect only after the batch. An actor that must not
    ///   handle another message stops itself by its [address](crate::Myself::address).
    /// - A kill ends the batch at the next point where the handler waits or yields. The rest of the
    ///   batch is lost, like messages in the mailbox.
    /// - A raw cast may be handled before messages that were sent earlier.
    pub throughput: Option<NonZeroUsize>,
}

/// Options for an actor that is started by a supervisor.
#[derive(Clone, Debug, Default)]
pub struct ChildOptions {
    /// The capacity of the mailbox, in messages. Zero counts as one. Default: the system's.
    pub mailbox_capacity: Option<usize>,
    /// True if messages that are unread when the actor ends are kept for its next incarnation, in
    /// the order in which they were sent.
    ///
    /// By default they are lost. Each is counted in a [`DeadLetter`](crate::DeadLetter), and an ask
    /// among them fails at once with [`AskError::Closed`](crate::AskError::Closed).
    ///
    /// If they are kept, asks among them keep waiting until their deadlines. Messages are lost only
    /// when the child can never be started again. The message that was being handled is lost in any
    /// case, because it may have caused the failure. Raw casts, which do not go through an address,
    /// may be lost.
    ///
    /// If the actor is of ractor's trait, each message costs one more allocation and a lock, and the
    /// actor handles one message at a time, whatever its [`throughput`](Self::throughput).
    pub keep_unread: bool,
    /// The number of messages that the actor handles in one batch: see
    /// [`SpawnOptions::throughput`].
    pub throughput: Option<NonZeroUsize>,
}

/// The reason why an actor was not started.
#[derive(DebugAsDisplay)]
#[non_exhaustive]
pub enum SpawnError {
    /// Another actor of the system has this name.
    NameTaken(String),
    /// The system is shutting down.
    ShuttingDown(Arc<str>),
    /// The start hook returned an error or panicked, or the actor was killed during it.
    Failed(SpawnErr),
}

impl fmt::Display for SpawnError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NameTaken(name) => write!(f, "the name {name:?} is taken in this system"),
            Self::ShuttingDown(system) => write!(f, "system {system:?} is shutting down"),
            Self::Failed(_) => f.write_str("the actor failed to start"),
        }
    }
}

impl Error for SpawnError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            // The text of ractor's error calls each failed start a panic.
            Self::Failed(SpawnErr::StartupFailed(why)) => Some(&**why),
            Self::Failed(why) => Some(why),
            Self::NameTaken(_) | Self::ShuttingDown(_) => None,
        }
    }
}
