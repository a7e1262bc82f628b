//! The errors of [`Address::tell`](crate::Address::tell) and [`Address::ask`](crate::Address::ask).

pub(crate) mod dead_letter;
pub(crate) mod exit;
mod unanswered;

use std::time::Duration;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

pub use self::unanswered::Unanswered;
use crate::codec::EncodeError;

/// The reason why a message was not sent.
///
/// The error returns the message. The actor has not handled it.
///
/// In an actor's hook, `address.tell(message).await?` needs a message that is `Send` and `Sync`,
/// because ractor's error type holds the message. If the compiler reports that a message "cannot be
/// shared between threads safely", for example one with a boxed closure, drop the message or turn
/// the error into text:
///
/// ```
/// # use umbel::{ActorResult, Address, Message};
/// #[derive(Message)]
/// struct Job(Box<dyn FnOnce() + Send>);
///
/// # async fn handle(worker: Address<Job>) -> ActorResult {
/// let job = Job(Box::new(|| println!("done")));
/// worker.tell(job).await.map_err(|why| why.to_string())?;
/// # Ok(())
/// # }
/// ```
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum TellError<M> {
    /// The mailbox is full, or the receiving node has not granted enough credit. Returned by
    /// [`Address::try_tell`](crate::Address::try_tell). [`Address::tell`](crate::Address::tell)
    /// waits for room instead, unless it would wait for ever: the actor sends to itself, or to one
    /// that waits for room in the sender's mailbox.
    ///
    /// A large message for another node is encoded before its credit is known. A
    /// [`Reply`](crate::Reply) in it can then no longer be used, and its caller gets
    /// [`AskError::Dropped`].
    #[error(
        "there is no room for the message, which was not sent; `tell` waits for room, unless the \
         receiver is the sender itself or waits for it"
    )]
    Full(M),
    /// The actor is between two incarnations. Returned by
    /// [`Address::try_tell`](crate::Address::try_tell), and by
    /// [`Address::tell`](crate::Address::tell) if the sender is an actor that is stopping.
    #[error("the actor is being restarted; the message was not sent")]
    Restarting(M),
    /// The actor has ended or is ending, and will not be restarted.
    #[error("the actor has ended; the message was not sent")]
    Closed(M),
    /// There is no link to the incarnation of the node in the address. If the node has restarted,
    /// the address is no longer valid: resolve the actor's name again. The address of an owned actor
    /// stays valid, and works again when the link returns or the actor moves.
    #[error(
        "node {node} cannot be reached or has restarted; the message was not sent; an address that \
         `resolve` returned before a restart is no longer valid"
    )]
    Unreachable {
        /// The message. A [`Reply`](crate::Reply) in it may no longer be usable.
        message: M,
        /// The name of the node.
        node: String,
    },
    /// The message exceeds the size limit, or its `Serialize` implementation failed.
    #[error("the message was not sent: {why}")]
    Unencodable {
        /// The message. A [`Reply`](crate::Reply) in it may no longer be usable.
        message: M,
        /// The cause.
        why: EncodeError,
    },
    /// Too many asks are waiting for an answer over this link.
    #[error("{max} asks are already waiting on this link; the message was not sent")]
    TooManyAsks {
        /// The message. A [`Reply`](crate::Reply) in it may no longer be usable.
        message: M,
        /// The maximum number of asks that may wait on a link.
        max: usize,
    },
    /// The cluster owns the actor, and this node has no lease, or no node
    /// offers the actor.
    #[error("this node has no lease, or no node offers the actor; the message was not sent")]
    NoOwner(M),
    /// The sender is an owned actor whose node has no lease. After a `try_tell`, it may go on when the lease returns.
    #[error("the sender has lost its lease; the message was not sent")]
    Fenced(M),
    /// The address follows a name of the registry, and no healthy actor has that name.
    #[error("{why}; the message was not sent")]
    NoInstance {
        /// The message.
        message: M,
        /// The cause, as far as the registry knows it.
        why: String,
    },
}

impl<M> TellError<M> {
    /// Converts the message, and keeps the reason.
    pub fn map<N>(self, convert: impl FnOnce(M) -> N) -> TellError<N> {
        match self {
            Self::Full(message) => TellError::Full(convert(message)),
            Self::Restarting(message) => TellError::Restarting(convert(message)),
            Self::Closed(message) => TellError::Closed(convert(message)),
            Self::NoOwner(message) => TellError::NoOwner(convert(message)),
            Self::Fenced(message) => TellError::Fenced(convert(message)),
            Self::Unreachable { message, node } => {
                TellError::Unreachable { message: convert(message), node }
            }
            Self::Unencodable { message, why } => {
                TellError::Unencodable { message: convert(message), why }
            }
            Self::TooManyAsks { message, max } => {
                TellError::TooManyAsks { message: convert(message), max }
            }
            Self::NoInstance { message, why } => {
                TellError::NoInstance { message: convert(message), why }
            }
        }
    }

    /// Returns the message that was not sent.
    pub fn into_message(self) -> M {
        match self {
            Self::Full(message)
            | Self::Restarting(message)
            | Self::Closed(message)
            | Self::NoOwner(message)
            | Self::Fenced(message)
            | Self::Unreachable { message, .. }
            | Self::Unencodable { message, .. }
            | Self::NoInstance { message, .. }
            | Self::TooManyAsks { message, .. } => message,
        }
    }
}

/// The reason why an ask got no answer.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AskError {
    /// The actor's incarnation ended before it took the request, which will not be handled. It is
    /// safe to ask again: if a supervisor restarts the actor, its next incarnation answers.
    #[error("the actor ended before it took the request, which will not be handled")]
    Closed,
    /// The deadline passed. Whether the request was handled is unknown. If the actor has not taken
    /// it yet, it will not handle it.
    #[error("no answer within {0:?}; whether the request was handled is unknown")]
    TimedOut(Duration),
    /// The deadline passed while the request was waiting for room in the mailbox, for credit on the
    /// link, for the actor's restart, or for the next holder of an owned actor. It was not sent.
    #[error(
        "the request was not sent within {0:?}: the actor was busy, restarting or without a reachable holder"
    )]
    NoRoom(Duration),
    /// The reply was dropped without an answer: the actor failed, chose not to answer, or passed the
    /// reply on to an actor that had ended. Whether the request was handled is unknown.
    #[error("the actor dropped the reply without an answer")]
    Dropped,
    /// The node has no such actor. The request was not handled.
    #[error("there is no such actor on its node")]
    NoSuchActor,
    /// The request or the answer could not be decoded. The text gives the reason.
    #[error("the request or its answer could not be decoded: {0}")]
    Undecodable(String),
    /// The request could not be encoded or exceeds the size limit. It was not sent.
    #[error("the request could not be encoded and was not sent: {0}")]
    Unencodable(String),
    /// The actor answered, but the answer could not be encoded or exceeds the size limit.
    #[error("the request was answered, but the answer could not be encoded: {0}")]
    AnswerUnencodable(String),
    /// Too many asks are waiting for an answer over this link, or the actor's mailbox is full and the
    /// actor waits for room in the caller's. The request was not sent.
    ///
    /// The tell of a method also fails with this error if it finds no room: `try_tell` at once, and
    /// `tell` at the end of its `within`. For an entity, the latter fails with [`AskError::NoRoom`].
    #[error("the actor or the link to it is overloaded; the request was not handled")]
    Overloaded,
    /// The actor answered, but the link had no room for the answer, because the caller's node reads
    /// too slowly.
    #[error("the request was answered, but the link had no room for the answer")]
    AnswerNotSent,
    /// There is no link to the incarnation of the node in the address. The request was not sent. If
    /// the node has restarted, the address is no longer valid: resolve the actor's name again.
    #[error(
        "node {0} cannot be reached or has restarted; the request was not sent; an address that \
         `resolve` returned before a restart is no longer valid"
    )]
    Unreachable(String),
    /// The link was lost after the request was sent and before the answer arrived.
    #[error("the link to node {0} was lost; whether the request was handled is unknown")]
    LinkLost(String),
    /// The actor is between two incarnations, and it is on another node or the caller is an actor that
    /// is stopping. The request was not handled.
    #[error("the actor is being restarted; the request was not handled")]
    Restarting,
    /// The actor asked itself in one of its own hooks, and can take the request only after that
    /// hook has returned. The deadline passed, or the mailbox was full. Call the function that
    /// computes the answer instead.
    #[error(
        "the actor asked itself, and cannot answer before its hook has returned: call the function \
         that computes the answer instead"
    )]
    AskedItself,
    /// The cluster owns the actor, and this node has no lease, or no node
    /// offers the actor. The request was not sent.
    #[error("this node has no lease, or no node offers the actor; the request was not sent")]
    NoOwner,
    /// The caller is an owned actor that has lost its right to run. The request was not handled.
    #[error("the caller no longer holds its name; the request was not handled")]
    Fenced,
    /// The address follows a name of the registry, and no healthy actor had that name before the
    /// deadline. The text gives the cause. The request was not handled.
    #[error("{0}; the request was not handled")]
    NoInstance(String),
    /// The request is a call of a method, and the program on the actor's node lacks the method or cannot
    /// take its arguments. The text gives the cause. The request was not handled.
    #[error("the actor's node does not support the call, which was not handled: {0}")]
    Unsupported(String),
}

impl AskError {
    /// Returns whether the request was certainly not handled and will not be, so that it is safe to
    /// ask again, at once or later, the same actor or another.
    ///
    /// Returns `false` if the request was handled or if that is unknown: ask again only if handling
    /// it twice does no harm. Also returns `false` for [`AskError::AskedItself`], because another
    /// attempt would fail in the same way.
    ///
    /// ```
    /// # use umbel::{Address, AskError, Message, Reply};
    /// # #[derive(Message)]
    /// # enum Till { Pay(u64, Reply<()>) }
    /// # async fn pay(till: Address<Till>) -> Result<(), AskError> {
    /// let mut paid = till.ask(|reply| Till::Pay(5, reply)).await;
    /// for _ in 0..3 {
    ///     match &paid {
    ///         Err(why) if why.was_not_handled() => {
    ///             paid = till.ask(|reply| Till::Pay(5, reply)).await;
    ///         }
    ///         _ => break,
    ///     }
    /// }
    /// # paid
    /// # }
    /// ```
    #[must_use]
    pub fn was_not_handled(&self) -> bool {
        match self {
            Self::Closed
            | Self::NoRoom(_)
            | Self::NoSuchActor
            | Self::Unencodable(_)
            | Self::Overloaded
            | Self::NoOwner
            | Self::Fenced
            | Self::Unreachable(_)
            | Self::NoInstance(_)
            | Self::Unsupported(_)
            | Self::Restarting => true,
            Self::TimedOut(_)
            | Self::Dropped
            | Self::Undecodable(_)
            | Self::AnswerUnencodable(_)
            | Self::AnswerNotSent
            | Self::LinkLost(_)
            | Self::AskedItself => false,
        }
    }

    /// Converts the reason that an actor or a link gave. `within` is the timeout of the ask.
    pub(crate) fn unanswered(why: Unanswered, within: Duration) -> Self {
        match why {
            Unanswered::Dropped => Self::Dropped,
            Unanswered::NoSuchActor => Self::NoSuchActor,
            Unanswered::Undecodable(why) => Self::Undecodable(why),
            Unanswered::Unencodable(why) => Self::AnswerUnencodable(why),
            // No node rejects a request for this reason: see `Unanswered::Overloaded`.
            Unanswered::Overloaded => Self::AnswerNotSent,
            Unanswered::LinkLost(node) => Self::LinkLost(node),
            Unanswered::Restarting => Self::Restarting,
            Unanswered::Fenced => Self::Fenced,
            Unanswered::Unsupported(why) => Self::Unsupported(why),
            Unanswered::Expired => Self::TimedOut(within),
        }
    }
}

impl<M> From<TellError<M>> for AskError {
    fn from(why: TellError<M>) -> Self {
        match why {
            TellError::Closed(_) | TellError::Restarting(_) => Self::Closed,
            TellError::NoOwner(_) => Self::NoOwner,
            TellError::Fenced(_) => Self::Fenced,
            TellError::Full(_) | TellError::TooManyAsks { .. } => Self::Overloaded,
            TellError::Unreachable { node, .. } => Self::Unreachable(node),
            TellError::Unencodable { why, .. } => Self::Unencodable(why.to_string()),
            TellError::NoInstance { why, .. } => Self::NoInstance(why),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_that_could_not_be_sent_does_not_count_as_not_handled() {
        let refused = |why| AskError::unanswered(why, Duration::ZERO).was_not_handled();
        for why in [Unanswered::NoSuchActor, Unanswered::Restarting] {
            assert!(refused(why.clone()), "{why}");
        }
        let unknown = [
            Unanswered::Dropped,
            Unanswered::Undecodable("why".into()),
            Unanswered::Unencodable("why".into()),
            Unanswered::Overloaded,
            Unanswered::LinkLost("a".into()),
            Unanswered::Expired,
        ];
        for why in unknown {
            assert!(!refused(why.clone()), "{why}");
        }
    }

    #[test]
    fn a_message_that_was_not_sent_was_not_handled() {
        let untold = [
            TellError::Full(()),
            TellError::Restarting(()),
            TellError::Closed(()),
            TellError::Unreachable { message: (), node: "a".into() },
            TellError::Unencodable { message: (), why: EncodeError::TooLarge { bytes_max: 1 } },
            TellError::TooManyAsks { message: (), max: 1 },
        ];
        for why in untold {
            let text = why.to_string();
            assert!(AskError::from(why).was_not_handled(), "{text}");
        }
    }
}
