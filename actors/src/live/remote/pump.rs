//! The task that reads a stream for another node.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use umbel_supervision::__private::contained::{self, Contained};

use super::part::{self, BATCH_ITEMS_MAX, Part, Parts};
use super::port::{self, Exported, Inbox, Peer, Port};
use super::{AnyItem, AnyItems};
use crate::codec::{self, EncodeError, Limits};
use crate::live::error::FeedError;
use crate::message::ask::reply::Answer;
use crate::wire::{self, ActorPath, Deliver, Imported, Link};

/// The time after which a stream is dropped if no reader has claimed it.
const CLAIM_WITHIN: Duration = Duration::from_secs(30);

/// The size from which a batch takes no further item.
const BATCH_BYTES: usize = 32 << 10;

/// Maximum length of the text of an error, so that it fits into the smallest frame.
const REASON_BYTES_MAX: usize = 512;

struct Pump {
    unclaimed: Mutex<Option<(AnyItems, oneshot::Sender<Claim>)>>,
    pulled: Notify,
    closed: Notify,
}

type Claim = (AnyItems, Peer, Link);

/// A stream that is divided into batches.
struct Batches {
    items: AnyItems,
    /// The item that begins the next batch.
    next: Option<Box<dyn AnyItem>>,
    end: Option<Result<(), FeedError>>,
    written: u64,
}

/// Starts a pump while a message is encoded, and returns its path. After an error, the items are not taken.
pub(super) fn start(take: &mut dyn FnMut() -> AnyItems) -> Result<ActorPath, String> {
    let link = port::link()?;
    // This ask is only in the header of the message, and gets no answer. It fails if the message is late, refused
    // or lost. The claim cancels it.
    let (reply, lost) = Answer::<()>::within(CLAIM_WITHIN);
    codec::encode(&reply, &mut Vec::new(), 16).map_err(|why| why.to_string())?;
    let pump = Arc::new(Pump {
        unclaimed: Mutex::default(),
        pulled: Notify::new(),
        closed: Notify::new(),
    });
    let exported = Exported::new(&link, pump.clone())?;
    let (claim, claimed) = oneshot::channel();
    *pump.unclaimed.lock() = Some((take(), claim));
    let path = exported.path.clone();
    let task = async move {
        let _exported = exported;
        if let Some((items, reader, link)) = Box::pin(pump.wait_for_claim(claimed, lost)).await {
            link.unless_lost(&mut Box::pin(pump.serve(items, &reader, &link))).await;
        }
    };
    crate::runtime::task::spawn_on(&link.runtime, Box::pin(task));
    Ok(path)
}

/// Returns the stream of a pump whose message has come back to this node.
pub(super) fn take_back(pump: Arc<dyn Deliver>) -> Option<AnyItems> {
    let port = pump.as_any().downcast::<Port>().ok()?;
    let inbox: &dyn Any = &*port.inbox;
    let (items, _) = inbox.downcast_ref::<Pump>()?.unclaimed.lock().take()?;
    Some(items)
}

impl Pump {
    async fn wait_for_claim(
        &self,
        mut claimed: oneshot::Receiver<Claim>,
        lost: Answer<()>,
    ) -> Option<Claim> {
        tokio::select! {
            biased;
            claim = &mut claimed => return claim.ok(),
            _ = lost.wait(None) => {}
        }
        let unclaimed = self.unclaimed.lock().take();
        contained::discard(unclaimed);
        // A claim may have been accepted meanwhile.
        claimed.await.ok()
    }

    fn claim(&self, path: &ActorPath) -> Option<()> {
        let Imported::There(route) = wire::with(|wire| wire.import(path))?.ok()? else {
            return None;
        };
        let link = port::link().ok()?;
        let (items, claim) = self.unclaimed.lock().take()?;
        claim
            .send((items, Peer { route, path: path.clone() }, link))
            .map_err(contained::discard)
            .ok()
    }

    async fn serve(&self, items: AnyItems, reader: &Peer, link: &Link) {
        let end = tokio::select! {
            biased;
            () = self.closed.notified() => None,
            end = AssertUnwindSafe(self.send_all(items, reader, link)).catch_unwind() => {
                Some(end.unwrap_or_else(|panic| Err(FeedError::panicked(contained::panic_text(panic)))))
            }
        };
        let is_closed = end.is_none();
        let end = end.unwrap_or_else(|| Err(FeedError::interrupted("its reader has closed it")));
        if reader.tell(Part::End(end.map_err(shorten))).await.is_ok() && !is_closed {
            self.closed.notified().await;
        }
    }

    /// Sends one batch for each pull. Returns the number of all items.
    async fn send_all(
        &self,
        items: AnyItems,
        reader: &Peer,
        link: &Link,
    ) -> Result<u64, FeedError> {
        let mut batches = Contained::new(Batches { items, next: None, end: None, written: 0 });
        let _permit = link.feeds.try_acquire().map_err(|_| {
            let max = Link::FEEDS_MAX;
            FeedError::Interrupted(format!("one node can read at most {max} feeds from another"))
        })?;
        loop {
            if let Some(end) = batches.end.take() {
                return end.map(|()| batches.written);
            }
            self.pulled.notified().await;
            batches.fill().await;
            if batches.next.is_some() {
                // The peer can refuse a large message although the link stays up.
                let mut write = |into: &mut Vec<u8>, room| {
                    Ok(batches.write(into, room)? > link.small_bytes_max)
                };
                reader.send(&mut write).await?;
            }
        }
    }
}

impl Inbox for Pump {
    fn receive(&self, parts: &Parts<'_>, _: Limits) -> bool {
        match parts.first() {
            Some((Part::Claim(path), _)) => return self.claim(path).is_some(),
            Some((Part::Pull, _)) => self.pulled.notify_one(),
            _ => self.abort(),
        }
        true
    }

    fn abort(&self) {
        self.closed.notify_one();
    }
}

impl Batches {
    /// Waits for the next item or the end.
    async fn fill(&mut self) {
        if self.next.is_none() {
            match self.items.next().await.transpose() {
                Ok(Some(item)) => self.next = Some(item),
                end => self.end = Some(end.map(drop)),
            }
        }
    }

    /// Appends the items that are ready, and returns their bytes. An item's size is known only in the scope of the
    /// link, so the stream is polled here.
    fn write(&mut self, into: &mut Vec<u8>, room: usize) -> Result<usize, EncodeError> {
        let start = into.len();
        for index in 0..BATCH_ITEMS_MAX {
            let before = into.len();
            if before - start >= BATCH_BYTES {
                break;
            }
            match contained::run(|| self.write_next(into, room - (before - start))) {
                Ok(Ok(true)) => self.written += 1,
                Ok(Err(why)) if index == 0 => return Err(why),
                // An item that has failed may fit into a message of its own.
                Ok(_) => break,
                Err(panic) => {
                    into.truncate(before);
                    self.end = Some(Err(FeedError::panicked(panic)));
                    break;
                }
            }
        }
        Ok(into.len() - start)
    }

    /// Appends an item. Returns `false` if none is ready.
    fn write_next(&mut self, into: &mut Vec<u8>, room: usize) -> Result<bool, EncodeError> {
        self.fill().now_or_never();
        let Some(item) = &self.next else { return Ok(false) };
        part::write_item(&**item, into, room)?;
        self.next = None;
        Ok(true)
    }
}

fn shorten(mut why: FeedError) -> FeedError {
    if let FeedError::Interrupted(text)
    | FeedError::Failed(text)
    | FeedError::Undecodable { why: text, .. } = &mut why
    {
        text.truncate(text.floor_char_boundary(REASON_BYTES_MAX));
    }
    why
}
