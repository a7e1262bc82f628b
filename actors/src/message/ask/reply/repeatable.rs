//! Sending a request again after it was refused.
//!
//! A message cannot be cloned, but the sender still has it after its encoding. The encoding has
//! spent its reply, which therefore has to be taken back.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::ReplyCell;
use crate::address::slot::Outgoing;
use crate::error::AskError;
use crate::mailbox::envelope::PendingAsk;
use crate::runtime::clock::time_out;
use crate::wire::{self, Nowhere, Wire};

/// An ask, with an answer of any type, whose request can be sent again.
pub(crate) trait Repeatable: PendingAsk {
    /// Returns the timeout of the ask.
    fn within(&self) -> Duration;

    /// Waits for the outcome, and returns its error. The outcome stays in the cell.
    fn poll_error(&self, cx: &Context<'_>) -> Poll<Option<AskError>>;

    /// Returns whether the reply was sent over a link.
    fn is_spent(&self) -> bool;

    /// Makes a spent reply usable again.
    fn take_back(&self);

    /// Forgets the error of the ask. Returns `false` if its outcome is not an error.
    fn reopen(&self) -> bool;
}

impl<T: Send> Repeatable for ReplyCell<T> {
    fn within(&self) -> Duration {
        self.within()
    }

    fn poll_error(&self, cx: &Context<'_>) -> Poll<Option<AskError>> {
        self.poll_error(cx)
    }

    fn is_spent(&self) -> bool {
        self.spent().load(Ordering::Acquire)
    }

    fn take_back(&self) {
        self.spent().store(false, Ordering::Release);
    }

    fn reopen(&self) -> bool {
        self.reopen()
    }
}

impl dyn Repeatable {
    /// Waits for the outcome, which stays in the cell. On a thread without a runtime, uses the timer of `runtime`.
    pub(crate) async fn outcome(
        &self,
        until: Option<Instant>,
        runtime: Option<&Handle>,
    ) -> Result<(), AskError> {
        tokio::select! {
            biased;
            error = poll_fn(|cx| self.poll_error(cx)) => error.map_or(Ok(()), Err),
            () = time_out(until, runtime) => Err(AskError::TimedOut(self.within())),
        }
    }

    /// Prepares the ask for another attempt with `request`, which was certainly not handled.
    ///
    /// Returns `false` if the request contains other replies that were spent. Their callers have
    /// learnt that it will not be handled, which must stay true.
    pub(crate) fn prepare_repeat(&self, request: &dyn Outgoing) -> bool {
        if !self.is_spent() {
            return !self.is_settled();
        }
        if !self.reopen() {
            return false;
        }
        self.take_back();
        // This encoding fails at any other spent reply, and spends ours if the request contains it.
        let nowhere: Arc<dyn Wire> = Arc::new(Nowhere);
        let encode = || request.encode(&mut Vec::new(), usize::MAX / 2);
        let is_alone = wire::scope(&nowhere, encode).is_ok() && self.is_spent();
        self.take_back();
        is_alone
    }
}
