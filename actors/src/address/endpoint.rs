//! One actor of this node or of another, to which an address has been resolved.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use tokio::runtime::Handle;

use crate::address::slot::{AnySlot, Cycles, Outgoing, Sent};
use crate::error::TellError;
use crate::lifecycle::hooks;
use crate::lifecycle::watch::Watch;
use crate::runtime::clock::{after, time_out};
use crate::wire::deadlock::{self, Receiver};
use crate::wire::{ActorPath, Imported, Route, RouteError, Waits};

/// The time after which a hook that waits for credit is logged. It may be in a cycle that no
/// node can see, such as one through a channel.
const LONG_WAIT: Duration = Duration::from_secs(5);

/// An actor with messages of any type.
pub(crate) enum Endpoint {
    Local(Arc<dyn AnySlot>),
    Remote(RemoteActor),
}

/// A borrowed [`Endpoint`].
#[derive(Clone, Copy)]
pub(crate) enum EndpointRef<'a> {
    Local(&'a dyn AnySlot),
    Remote(&'a RemoteActor),
}

/// An actor of another node, and the route to it.
pub(crate) struct RemoteActor {
    pub(crate) path: ActorPath,
    pub(crate) route: Arc<dyn Route>,
    /// The runtime on which the address was created. An ask from a thread without a runtime uses
    /// its timer.
    pub(crate) runtime: Option<Handle>,
}

/// The reason why a message was not sent at once.
pub(super) struct Refusal {
    pub(super) why: TellError<()>,
    /// The encoding of a large message, which waits for credit.
    waits: Option<Waits>,
}

impl Endpoint {
    /// Returns `None` if the actor has ended.
    pub(crate) fn new(path: &ActorPath, actor: Imported) -> Option<Self> {
        match actor {
            Imported::Here(actor) => Some(Self::Local(actor.erased_slot()?.0)),
            Imported::Gone => None,
            Imported::There(route) => Some(Self::Remote(RemoteActor::new(path.clone(), route))),
        }
    }

    pub(crate) fn borrowed(&self) -> EndpointRef<'_> {
        match self {
            Self::Local(slot) => EndpointRef::Local(&**slot),
            Self::Remote(remote) => EndpointRef::Remote(remote),
        }
    }
}

impl EndpointRef<'_> {
    /// Returns whether one of the actor's own hooks is running on this thread.
    pub(super) fn is_own(self) -> bool {
        matches!(self, Self::Local(slot) if hooks::is_own(slot.head()))
    }

    pub(crate) fn watch(self) -> Watch {
        match self {
            Self::Local(slot) => slot.head().watch(),
            Self::Remote(remote) => remote.route.watch(&remote.path),
        }
    }
}

impl RemoteActor {
    pub(super) fn new(path: ActorPath, route: Arc<dyn Route>) -> Self {
        Self { path, route, runtime: Handle::try_current().ok() }
    }

    /// Sends the encoding of a message without waiting.
    #[inline]
    pub(super) fn offer(&self, message: &dyn Outgoing) -> Result<(), Refusal> {
        let mut encode = |buffer: &mut Vec<u8>, bytes_max| message.encode(buffer, bytes_max);
        Ok(self.route.try_send(&self.path, message.fingerprint(), &mut encode)?)
    }

    /// Waits for credit, and sends the encoding of a message. Returns `Full` when `gives_up` completes,
    /// and if the wait would never end.
    pub(super) async fn push(
        &self,
        message: &mut dyn Outgoing,
        mut refusal: Refusal,
        cycles: Cycles,
        gives_up: impl Future<Output = ()> + Unpin,
    ) -> Sent {
        let log = pin!(self.log_long_wait(cycles));
        let mut gives_up = select(gives_up, log);
        while let Refusal { why: TellError::Full(()), waits } = refusal {
            let receiver = Receiver::Remote { path: self.path.clone(), is_large: waits.is_some() };
            let ready = async {
                let Some(waits) = waits else {
                    self.route.room(&self.path).await;
                    return None;
                };
                Some(waits.await)
            };
            let large = tokio::select! {
                biased;
                large = ready => large,
                () = deadlock::at(receiver, &self.path), if cycles == Cycles::All => {
                    return Err(TellError::Full(()));
                }
                _ = &mut gives_up => return Err(TellError::Full(())),
            };
            if let Some(sent) = large {
                return sent.map_err(|why| Refusal::from(why).why);
            }
            let Err(again) = self.offer(message) else { return Ok(()) };
            refusal = again;
        }
        Err(refusal.why)
    }

    /// Logs a hook that waits for long without a deadline. Never returns.
    async fn log_long_wait(&self, cycles: Cycles) {
        if cycles == Cycles::All && hooks::with(|_| ()).is_some() {
            time_out(Some(after(LONG_WAIT)), self.runtime.as_ref()).await;
            tracing::warn!(
                target: "umbel", from = hooks::describe(), to = %self.path,
                "a tell has waited {LONG_WAIT:?} for the other node; if both actors wait for each other, \
                 use `tell_within`",
            );
        }
        pending().await
    }
}

impl From<TellError<()>> for Refusal {
    fn from(why: TellError<()>) -> Self {
        Self { why, waits: None }
    }
}

impl From<RouteError> for Refusal {
    fn from(why: RouteError) -> Self {
        Self::from(match why {
            RouteError::Full => TellError::Full(()),
            RouteError::Waits(waits) => {
                return Self { why: TellError::Full(()), waits: Some(waits) };
            }
            RouteError::Unreachable(node) => TellError::Unreachable { message: (), node },
            RouteError::Encode(why) => TellError::Unencodable { message: (), why },
            RouteError::TooManyAsks { max } => TellError::TooManyAsks { message: (), max },
        })
    }
}
