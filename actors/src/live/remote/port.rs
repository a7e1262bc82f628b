//! The way by which a pump and its reader reach each other.

use std::any::Any;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::NO_LINK;
use super::part::{self, Part, Parts, VERSION};
use crate::codec::{self, EncodeError, Limits};
use crate::error::exit::Exit;
use crate::lifecycle::watch::Watch;
use crate::live::error::FeedError;
use crate::message::ask::reply::Answer;
use crate::message::trace::TraceContext;
use crate::wire::{self, ActorPath, Charge, Deliver, Link, Route, RouteError, Unanswered};

/// Maximum time for which a message with a receipt may be in transfer.
const RECEIPT_WITHIN: Duration = Duration::from_secs(3600);

/// The receiving half of a pump or a reader. It runs on the task of a link, in its scope.
pub(super) trait Inbox: Any + Send + Sync {
    /// Handles a message. Returns `false` to refuse it.
    fn receive(&self, parts: &Parts<'_>, limits: Limits) -> bool;

    /// Ends the feed, because a message cannot be read.
    fn abort(&self);
}

/// An inbox that links take for an actor. It has no mailbox, so it holds no credit.
pub(super) struct Port {
    id: u64,
    pub(super) inbox: Arc<dyn Inbox>,
    on_gone: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
}

/// A port that is reachable until this is dropped.
pub(super) struct Exported {
    port: Arc<Port>,
    pub(super) path: ActorPath,
}

/// The port at the other end.
pub(super) struct Peer {
    pub(super) route: Arc<dyn Route>,
    pub(super) path: ActorPath,
}

/// A function that appends a message within a number of bytes. It returns whether that needs a receipt.
pub(super) type Write<'a> =
    &'a mut (dyn FnMut(&mut Vec<u8>, usize) -> Result<bool, EncodeError> + Send);

/// Returns the link that is in scope.
pub(super) fn link() -> Result<Link, &'static str> {
    wire::with(|wire| wire.link()).flatten().ok_or(NO_LINK)
}

impl Exported {
    pub(super) fn new(link: &Link, inbox: Arc<dyn Inbox>) -> Result<Self, &'static str> {
        let port = Arc::new(Port { id: link.system.next_id(), inbox, on_gone: Mutex::default() });
        let path = wire::with(|wire| wire.export(port.clone())).ok_or(NO_LINK)?;
        Ok(Self { port, path })
    }
}

impl Drop for Exported {
    fn drop(&mut self) {
        let on_gone = std::mem::take(&mut *self.port.on_gone.lock());
        for then in on_gone {
            then();
        }
    }
}

impl Peer {
    pub(super) async fn tell(&self, part: Part) -> Result<(), FeedError> {
        self.send(&mut |into, room| codec::encode(&part, into, room).map(|()| false)).await
    }

    /// Waits for credit, sends a message, and waits for its receipt if it needs one.
    pub(super) async fn send(&self, write: Write<'_>) -> Result<(), FeedError> {
        let mut receipt = None;
        let sent = loop {
            let sent = self.route.try_send(&self.path, VERSION, &mut |into, room| {
                if write(into, room)? {
                    let (reply, answer) = Answer::within(RECEIPT_WITHIN);
                    receipt = Some(answer);
                    codec::encode(&Part::Receipt(reply), into, room)?;
                }
                Ok(())
            });
            match sent {
                Err(RouteError::Full) => self.route.room(&self.path).await,
                Err(RouteError::Waits(waits)) => break waits.await,
                sent => break sent,
            }
        };
        match (sent, receipt) {
            (Ok(()), None) => Ok(()),
            // Boxed to keep the tasks of idle feeds small.
            (Ok(()), Some(receipt)) => {
                Box::pin(receipt.wait(None)).await.map_err(FeedError::interrupted)
            }
            (Err(RouteError::Encode(why)), _) => Err(FeedError::failed(why)),
            (Err(why), _) => Err(FeedError::interrupted(why)),
        }
    }
}

impl Port {
    fn receive(&self, message: &[u8], version: u32, limits: Limits) -> Result<(), Unanswered> {
        let Some(Ok(parts)) = (version == VERSION).then(|| part::read(message, limits)) else {
            self.inbox.abort();
            return Err(Unanswered::Undecodable("it is no message of a feed".to_owned()));
        };
        if !self.inbox.receive(&parts, limits) {
            return Err(Unanswered::NoSuchActor);
        }
        for (part, _) in parts {
            if let Part::Receipt(reply) = part {
                reply.send(());
            }
        }
        Ok(())
    }
}

impl Deliver for Port {
    fn id(&self) -> u64 {
        self.id
    }

    fn schema(&self) -> (&'static str, u32) {
        ("Feed", VERSION)
    }

    fn deliver(
        &self,
        batch: &[&[u8]],
        schema: u32,
        limits: Limits,
        _: Charge,
        _: Option<TraceContext>,
    ) -> Vec<Unanswered> {
        batch.iter().filter_map(|message| self.receive(message, schema, limits).err()).collect()
    }

    fn watch(&self) -> Watch {
        Watch::ended(Exit::NoSuchActor)
    }

    fn gets_on(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(ready(()))
    }

    fn depth(&self) -> u64 {
        0
    }

    fn kill(&self) -> bool {
        false
    }

    fn on_gone(&self, then: Box<dyn FnOnce() + Send>) {
        self.on_gone.lock().push(then);
    }

    fn as_any(self: Arc<Self>) -> Arc<dyn Any + Send + Sync> {
        self
    }
}
