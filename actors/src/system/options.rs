use std::num::NonZeroUsize;
use std::sync::Arc;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Options for an actor that is started without a supervisor.
#[derive(Clone, Debug, Default)]
pub struct SpawnOptions {
    /// A name that is unique in the system. [`System::whereis`](crate::System::whereis) finds the
    /// actor by it.
    pub name: Option<String>,
    /// The capacity of the mailbox, in messages. Zero counts as one. Default: the system's.
    pub mailbox_capacity: Option<usize>,
    /// The number of messages that the actor handles in one batch. Default: the system's. The name
    /// is Akka's.
    ///
    /// Between two batches, ractor checks whether the actor has to stop, whether one of its
    /// children has ended, and whether there is a raw cast. With larger batches, these checks are
    /// shared. If small messages queue up, the cost of each drops to a third between local actors,
    /// and to half over a link. An actor whose messages rarely queue up gains nothing.
    ///
    /// [`Address::stop`](crate::Address::stop), a supervisor and a shutdown end the batch after the
    /// current message. Larger batches delay other events:
    /// - `stop` of ractor's `ActorRef` takes effect only after the batch. An actor that must not
    ///   handle another message stops itself by its [address](crate::Myself::address).
    /// - A kill ends the batch at the next point where the handler waits or yields. The rest of the
    ///   batch is lost, like messages in the mailbox.
    /// - A `drain` handles the current batch and loses the messages behind it. A
    ///   [simple actor](crate::simple) handles only the current message.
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
    /// when the child can never be started again. Two kinds are lost in any case: the message that
    /// was being handled, because it may have caused the failure, and raw casts, which do not go
    /// through an address.
    ///
    /// Each message to such an actor costs two more allocations and a lock. The actor handles one
    /// message at a time, whatever its [`throughput`](Self::throughput).
    pub keep_unread: bool,
    /// The number of messages that the actor handles in one batch: see
    /// [`SpawnOptions::throughput`].
    pub throughput: Option<NonZeroUsize>,
}

/// The reason why an actor was not started.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// Another actor of the system has this name.
    #[error("the name {0:?} is taken in this system")]
    NameTaken(String),
    /// The system is shutting down.
    #[error("system {0:?} is shutting down")]
    ShuttingDown(Arc<str>),
    /// `pre_start` returned an error or panicked.
    #[error("the actor failed to start")]
    Failed(#[source] ractor::SpawnErr),
}
