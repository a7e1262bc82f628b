//! A request on its way to the holder of an actor, and the holder's reply. Both cross nodes.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use umbel_actors::{Reply, TraceContext, live};

use crate::DurableError;
use crate::data::rows::{Mail, Which};

pub(crate) const BEHIND_TELLS: &str = "the actor was busy until the deadline, and an ask follows the earlier \
                                       tells of its caller: give it more time, or ask from another task";

/// An ask or a tell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The key of the actor.
    pub key: Arc<str>,
    /// The message, as JSON.
    pub message: Arc<str>,
    /// True if the message is only stored.
    pub is_tell: bool,
    /// The caller's id, and the digest of the message.
    pub once: Option<(Arc<str>, i64)>,
    /// A random number, which is the same in all repetitions of one call.
    pub token: u64,
    /// The id of the mail that an ask must follow.
    pub after: Option<i64>,
    /// The trace context of the caller.
    #[serde(with = "trace")]
    pub trace: Option<Arc<TraceContext>>,
    /// The rows to delete. Such an ask has an empty message, and runs no turn.
    pub erases: Option<Scope>,
    /// True for an ask that only reads, and whose caller also takes an [`Outcome::Positioned`].
    pub wants_position: bool,
}

/// The answer to a tell: the place of its mail among the tells to one actor. An old receipt can have `null`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The version of the shard, which is higher under each later holder. It is 0 if the caller has stored the tell.
    pub(crate) version: i64,
    /// The number of the tell among those that its holder has stored.
    pub(crate) number: u64,
    /// The id of the mail.
    pub(crate) id: i64,
    /// The token of the request that has stored it. A later call with the same id has another one.
    pub(crate) token: u64,
}

/// The rows of an actor that an ask deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Scope {
    /// Some of its mail.
    Mail(Which),
    /// All its rows.
    Actor,
}

/// The way back to the caller of a request. If it is dropped without an answer, the outcome is unknown.
#[non_exhaustive]
pub enum Caller {
    /// A caller on this node.
    Local(oneshot::Sender<Outcome>),
    /// A caller whose request has come through the cluster.
    Remote(Reply<Outcome>),
}

/// The holder's reply. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome {
    /// The request is committed, and this is its answer as JSON.
    Answered(Arc<str>),
    /// No turn has had an effect, so any request may be sent again.
    Later(String),
    /// The request has failed.
    Failed(DurableError),
    /// The holder has no room. The request may be sent again, but a tell must not bypass the holder.
    Full(String),
    /// The effects are unknown, and the request is not sent again. A holder sends this for a turn that is undone, and
    /// whose method states that class.
    Inconclusive(String),
    /// The answer as JSON, and its place among the actor's events. Only a request that wants a position gets this.
    Positioned(Arc<str>, live::Position),
}

impl Request {
    /// Returns the row of a tell.
    pub(crate) fn to_mail(&self, id: i64, sent: i64) -> Mail {
        let mut mail = Mail { id, sent, ..Mail::plain(self.key.clone(), self.message.clone()) };
        mail.meta.trace.clone_from(&self.trace);
        mail
    }

    pub(crate) fn id(&self) -> Option<&Arc<str>> {
        self.once.as_ref().map(|(id, _)| id)
    }

    /// Returns the tell with the id and the message of this ask.
    pub(crate) fn as_tell(&self) -> Option<Self> {
        let (id, digest) = self.once.clone().filter(|_| !self.is_tell)?;
        Some(Self { is_tell: true, once: Some((id, digest ^ 1)), ..self.clone() })
    }
}

impl Position {
    pub(crate) fn from_json(answer: &str) -> Option<Self> {
        serde_json::from_str(answer).ok()
    }

    pub(crate) fn to_json(self) -> Arc<str> {
        serde_json::to_string(&self).expect("numbers are JSON").into()
    }
}

impl Caller {
    pub(crate) fn answer(self, outcome: Outcome) {
        match self {
            Self::Local(sender) => _ = sender.send(outcome),
            Self::Remote(reply) => reply.send(outcome),
        }
    }

    /// Returns whether the caller is known to have stopped waiting.
    pub(crate) fn is_cancelled(&self) -> bool {
        match self {
            Self::Local(sender) => sender.is_closed(),
            Self::Remote(reply) => reply.is_cancelled(),
        }
    }
}

/// Returns the end of a caller's time that is left for the way back. The holder gives up before it, so that
/// the caller learns that its request has not taken effect.
pub(crate) fn margin(within: Duration) -> Duration {
    (within / 8).min(Duration::from_millis(250))
}

/// The binary form of a trace context.
mod trace {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use umbel_actors::TraceContext;

    pub(super) fn serialize<S: Serializer>(
        trace: &Option<Arc<TraceContext>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        if let Some(trace) = trace {
            trace.write(&mut bytes);
        }
        bytes.serialize(to)
    }

    /// Drops an invalid context, as W3C requires.
    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Arc<TraceContext>>, D::Error> {
        Ok(TraceContext::read(&Vec::deserialize(from)?).ok().map(Arc::new))
    }
}
