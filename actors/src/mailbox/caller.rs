//! The caller of a request that an actor keeps in a queue of its own.

use std::fmt;
use std::sync::Arc;

use tokio::time::Instant;

use crate::mailbox::envelope::{PendingAsk, RemoteAsk, Taker};

/// The caller of a request that an actor has taken from its mailbox.
pub struct Caller(Origin);

enum Origin {
    Local(Arc<dyn PendingAsk>),
    Remote(Arc<dyn RemoteAsk>),
}

impl Caller {
    /// Returns the caller of a message, if it has exactly one.
    #[inline]
    pub(crate) fn of(
        local: Option<Arc<dyn PendingAsk>>,
        remote: &[Arc<dyn RemoteAsk>],
    ) -> Option<Self> {
        match (local, remote) {
            (Some(ask), _) => Some(Self(Origin::Local(ask))),
            (None, [ask]) => Some(Self(Origin::Remote(ask.clone()))),
            _ => None,
        }
    }

    /// Returns whether the caller no longer waits for the answer.
    #[must_use]
    pub fn has_left(&self) -> bool {
        match &self.0 {
            Origin::Local(ask) => ask.is_settled() || ask.deadline() <= Instant::now(),
            Origin::Remote(ask) => ask.is_abandoned(),
        }
    }
}

/// A stashed request returns to the mailbox with its caller. The actor has taken it before.
impl RemoteAsk for Caller {
    fn is_abandoned(&self) -> bool {
        self.has_left()
    }

    fn take(&self, _: Taker) -> bool {
        !self.has_left()
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Caller")
    }
}
