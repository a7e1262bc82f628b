//! Sending to an actor of another node.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::select;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Sending;
use crate::clock::{after, time_out};
use crate::error::TellError;
use crate::hooks;
use crate::message::Message;
use crate::slot::Interruption;
use crate::wire::{self, ActorPath, Route, RouteError};

/// The time after which a hook that waits for credit is logged. Actors on two nodes may be waiting
/// for each other, which neither node can see.
const LONG_WAIT: Duration = Duration::from_secs(5);

/// An actor of another node, and the route to it.
pub(crate) struct RemoteActor {
    pub(crate) path: ActorPath,
    pub(crate) route: Arc<dyn Route>,
    /// The runtime on which the address was created. An ask from a thread without a runtime uses
    /// its timer.
    pub(crate) runtime: Option<Handle>,
}

impl RemoteActor {
    pub(super) fn try_tell<M: Message>(&self, message: M) -> Result<(), TellError<M>> {
        self.try_send(&message).map_err(|why| not_sent(message, why))
    }

    /// Sends a message, or begins to wait for credit. Returns `Full` at `until`.
    pub(super) fn tell<M: Message>(&self, message: M, until: Option<Instant>) -> Sending<'_, M> {
        match self.try_send(&message) {
            Ok(()) => Sending::Done(Ok(())),
            Err(why @ (RouteError::Full | RouteError::Waits(_))) => Sending::Waits(Box::pin(
                self.tell_with_credit(message, why, until, Box::pin(pending())).map_ok(drop),
            )),
            Err(why) => Sending::Done(Err(not_sent(message, why))),
        }
    }

    pub(super) fn try_send<M: Message>(&self, message: &M) -> Result<(), RouteError> {
        let codec = M::CODEC.expect("only remote messages have remote addresses");
        let mut encode: wire::Encode<'_> = &mut |buffer, max| (codec.encode)(message, buffer, max);
        self.route.try_send(&self.path, M::FINGERPRINT, &mut encode)
    }

    /// Waits for credit, sends the encoding of a message, and returns the message itself. Returns
    /// `Full` at `until`, or when `interrupted` completes.
    pub(super) async fn tell_with_credit<M: Message>(
        &self,
        message: M,
        mut why: RouteError,
        until: Option<Instant>,
        interrupted: Interruption<'_>,
    ) -> Result<M, TellError<M>> {
        let late = pin!(self.gives_up(until));
        let mut gives_up = select(late, interrupted);
        loop {
            let sent = match why {
                RouteError::Full => tokio::select! {
                    biased;
                    () = self.route.room(&self.path) => self.try_send(&message),
                    _ = &mut gives_up => return Err(TellError::Full(message)),
                },
                RouteError::Waits(waits) => tokio::select! {
                    biased;
                    sent = waits => match sent {
                        Ok(()) => Ok(()),
                        Err(why) => return Err(not_sent(message, why)),
                    },
                    _ = &mut gives_up => return Err(TellError::Full(message)),
                },
                why => return Err(not_sent(message, why)),
            };
            let Err(again) = sent else { return Ok(message) };
            why = again;
        }
    }

    /// Returns at `until`. Without it, logs a hook that waits for long, and never returns.
    async fn gives_up(&self, until: Option<Instant>) {
        if until.is_some() || hooks::with(|_| ()).is_none() {
            return time_out(until, self.runtime.as_ref()).await;
        }
        time_out(Some(after(LONG_WAIT)), self.runtime.as_ref()).await;
        tracing::warn!(
            target: "umbel", from = hooks::describe(), to = %self.path,
            "a tell has waited {LONG_WAIT:?} for the other node; if both actors wait for each other, \
             use `tell_within`",
        );
        pending().await
    }
}

pub(super) fn not_sent<M>(message: M, why: RouteError) -> TellError<M> {
    match why {
        RouteError::Full | RouteError::Waits(_) => TellError::Full(message),
        RouteError::Unreachable(node) => TellError::Unreachable { message, node },
        RouteError::Encode(why) => TellError::Unencodable { message, why },
        RouteError::TooManyAsks { max } => TellError::TooManyAsks { message, max },
    }
}
