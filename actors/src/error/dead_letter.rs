//! Messages that were accepted but not handled.

use std::fmt;
use std::sync::Arc;

use crate::error::Unanswered;
use crate::error::exit::Exit;

/// A record of messages that were accepted but that no actor handled.
///
/// A message that could not be sent is not a dead letter: the error returns it to the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The name or the address of the actor.
    pub to: Arc<str>,
    /// The type of the messages.
    pub message: Arc<str>,
    /// The number of messages. It may include one for each send that failed while the actor was ending.
    pub count: u64,
    /// The reason.
    pub why: DeadLetterReason,
}

/// The reason why a message was not handled.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadLetterReason {
    /// The message was still in the mailbox when the actor ended.
    Unread(Exit),
    /// A timer fired, but the message could not be sent. The text gives the reason.
    Timer(&'static str),
    /// The other node did not deliver the message.
    Refused(Unanswered),
    /// The message came from another node and could not be delivered here. The sender was notified,
    /// too.
    Undeliverable(Unanswered),
    /// A policy does not allow the message.
    Denied,
    /// The sender has exceeded its rate of messages.
    RateLimited,
    /// The receiver had no room for the message, or could not store it.
    NotStored,
}

impl DeadLetter {
    /// Creates a dead letter that was sent to `to`.
    pub fn new(
        to: impl Into<Arc<str>>,
        message: impl Into<Arc<str>>,
        count: u64,
        why: DeadLetterReason,
    ) -> Self {
        Self { to: to.into(), message: message.into(), count, why }
    }
}

impl fmt::Display for DeadLetter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} x {} to {}: {}", self.count, self.message, self.to, self.why)
    }
}

impl fmt::Display for DeadLetterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unread(exit) => write!(f, "unread when the actor ended ({exit})"),
            Self::Timer(why) => write!(f, "sent by a timer, but {why}"),
            Self::Refused(why) => write!(f, "refused by the other node: {why}"),
            Self::Undeliverable(why) => write!(f, "came from another node, but {why}"),
            Self::Denied => f.write_str("denied by a policy"),
            Self::RateLimited => f.write_str("the sender has exceeded its rate"),
            Self::NotStored => f.write_str("the receiver could not store it"),
        }
    }
}
