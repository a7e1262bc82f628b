//! The end of a feed whose stream is on another node.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Notify;
use umbel_supervision::__private::contained::{self, Contained};

use super::part::{Part, Parts};
use super::port::{self, Exported, Inbox, Peer};
use super::{AnyItem, AnyItems};
use crate::codec::{self, DecodeError, Limits};
use crate::live::error::FeedError;
use crate::wire::ActorPath;

pub(super) type Decode = fn(&[u8], Limits) -> Result<Box<dyn AnyItem>, DecodeError>;

type Batch = VecDeque<Contained<Box<dyn AnyItem>>>;

/// The items of a pump. It pulls the next batch when it begins one.
struct Reader {
    batch: Batch,
    shared: Arc<Shared>,
}

/// The state that the reader shares with the link, and with the task that sends its messages.
struct Shared {
    decode: Decode,
    state: Mutex<State>,
    reader: AtomicWaker,
    /// Notified for a pull, and at the end.
    changed: Notify,
    pump_ended: Notify,
}

#[derive(Default)]
struct State {
    next: Batch,
    is_pulling: bool,
    received: u64,
    end: Option<Result<(), FeedError>>,
}

/// A guard that interrupts the feed if its task is dropped.
struct Task(Arc<Shared>);

/// Claims a pump while a message is decoded, and returns its items.
pub(super) fn start(pump: Peer, decode: Decode) -> Result<AnyItems, &'static str> {
    let link = port::link()?;
    let shared = Arc::new(Shared {
        decode,
        state: Mutex::default(),
        reader: AtomicWaker::new(),
        changed: Notify::new(),
        pump_ended: Notify::new(),
    });
    let exported = Exported::new(&link, shared.clone())?;
    let task = Task(shared.clone());
    crate::runtime::task::spawn_on(&link.runtime, Box::pin(task.run(pump, exported)));
    Ok(Box::pin(Reader { batch: Batch::new(), shared }))
}

impl Task {
    async fn run(self, pump: Peer, exported: Exported) {
        if let Err(why) = self.claim_and_pull(&pump, &exported.path).await {
            self.0.finish(Err(why));
        }
    }

    async fn claim_and_pull(&self, pump: &Peer, me: &ActorPath) -> Result<(), FeedError> {
        // After a forwarded call, this is another link than that of the answer.
        let mut link = None;
        let mut claim = |into: &mut Vec<u8>, room| {
            link = port::link().ok();
            codec::encode(&Part::Claim(me.clone()), into, room).map(|()| true)
        };
        Box::pin(pump.send(&mut claim)).await?;
        let lost =
            || FeedError::Interrupted(format!("the link to node {} was lost", pump.path.node));
        let link = link.ok_or_else(lost)?;
        link.unless_lost(&mut Box::pin(self.pull(pump))).await.ok_or_else(lost)?
    }

    async fn pull(&self, pump: &Peer) -> Result<(), FeedError> {
        loop {
            self.0.changed.notified().await;
            if self.0.state.lock().end.is_some() {
                break;
            }
            pump.tell(Part::Pull).await?;
        }
        pump.tell(Part::Close).await?;
        self.0.pump_ended.notified().await;
        Ok(())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.finish(Err(FeedError::interrupted("this node has stopped")));
    }
}

impl Shared {
    /// Sets the end, unless the feed has one.
    fn finish(&self, end: Result<(), FeedError>) {
        self.state.lock().end.get_or_insert(end);
        self.reader.wake();
        self.changed.notify_one();
    }

    fn receive_batch(&self, parts: &Parts<'_>, limits: Limits) -> Result<(), FeedError> {
        let mut batch = Batch::new();
        let mut items = parts.iter().filter(|(part, _)| matches!(part, Part::Item(_)));
        let decoded = items.try_for_each(|(_, bytes)| {
            let item =
                contained::run(|| (self.decode)(bytes, limits)).map_err(FeedError::panicked)?;
            batch.push_back(Contained::new(item.map_err(FeedError::failed)?));
            Ok(())
        });
        let mut state = self.state.lock();
        if !state.is_pulling || state.end.is_some() {
            return Err(FeedError::failed("its source has sent items that were not requested"));
        }
        state.is_pulling = false;
        state.received += batch.len() as u64;
        state.next = batch;
        state.end = decoded.clone().err().map(Err);
        decoded
    }
}

impl Inbox for Shared {
    fn receive(&self, parts: &Parts<'_>, limits: Limits) -> bool {
        if let Some((Part::End(end), _)) = parts.first() {
            let received = self.state.lock().received;
            self.finish(end.clone().and_then(|sent| match sent == received {
                true => Ok(()),
                false => Err(FeedError::interrupted("its last items were lost")),
            }));
            self.pump_ended.notify_one();
        } else if let Err(why) = self.receive_batch(parts, limits) {
            self.finish(Err(why));
        }
        self.reader.wake();
        true
    }

    fn abort(&self) {
        self.finish(Err(FeedError::failed("this node cannot read a message of its source")));
        self.pump_ended.notify_one();
    }
}

impl Stream for Reader {
    type Item = Result<Box<dyn AnyItem>, FeedError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { batch, shared } = self.get_mut();
        if batch.is_empty() {
            shared.reader.register(cx.waker());
            let mut state = shared.state.lock();
            *batch = std::mem::take(&mut state.next);
            if let Some(end) = state.end.as_ref().filter(|_| batch.is_empty()) {
                return Poll::Ready(end.clone().err().map(Err));
            }
            if !std::mem::replace(&mut state.is_pulling, true) {
                shared.changed.notify_one();
            }
        }
        batch.pop_front().map_or(Poll::Pending, |item| Poll::Ready(Some(Ok(item.into_inner()))))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shared.finish(Ok(()));
        // The link may keep the port for a while.
        let _unread = std::mem::take(&mut self.shared.state.lock().next);
    }
}
