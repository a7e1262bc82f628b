//! Reports to a subscriber that it lacks messages.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::{BoxStream, unfold};
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use umbel_actors::__private::topic::LossCount;

use super::sink::Sink;
use crate::context::NodeContext;

/// A reason why a subscriber lacks messages, or may lack some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// The subscriber's queue or mailbox had no room for this number of messages.
    Lost(u64),
    /// This number of another node's messages did not reach this node.
    Missed(u64),
    /// A link has ended, or a new one has begun to work. Any number of messages may be missing, or none.
    /// If the other node has crashed, no count will follow.
    Interrupted,
}

/// The gaps of one subscription since it began, each as soon as this node knows of it. Unread gaps
/// of one kind are merged.
///
/// A gap is reported when the messages before it are in the queue, read or not. The watch is also a
/// [`Stream`], which an actor can [attach](umbel_actors::simple::Context::attach).
pub struct GapWatch(
    // The lock only makes the watch `Sync`.
    Mutex<BoxStream<'static, Gap>>,
);

/// The counters that a watch follows.
pub(super) struct Counters {
    pub(super) context: Arc<NodeContext>,
    pub(super) sink: Arc<dyn Sink>,
    pub(super) lost: Arc<LossCount>,
    pub(super) seen: Seen,
    /// Closed when the subscription is dropped.
    pub(super) subscription: watch::Receiver<()>,
}

/// The values of the counters that need no report any more.
#[derive(Clone, Copy)]
pub(super) struct Seen {
    pub(super) lost: u64,
    pub(super) missed: u64,
    pub(super) interruptions: u64,
}

impl GapWatch {
    pub(super) fn new(counters: Counters) -> Self {
        let gaps = unfold(counters, |mut it| async move {
            let Seen { lost, missed, interruptions } = &mut it.seen;
            let gap = tokio::select! {
                biased;
                _ = it.subscription.changed() => None,
                _ = it.context.interests.interruptions.rise(interruptions) => Some(Gap::Interrupted),
                count = it.sink.missing().rise(missed) => Some(Gap::Missed(count)),
                count = it.lost.rise(lost) => Some(Gap::Lost(count)),
                () = it.context.system.stopped() => None,
            }?;
            let _ = it.sink.after_backlog().await;
            Some((gap, it))
        });
        Self(Mutex::new(gaps.fuse().boxed()))
    }

    /// Waits for the next gap. Returns `None` when the subscription was dropped, or the node's
    /// system has shut down.
    ///
    /// Cancel safe: no gap is lost.
    pub async fn recv(&mut self) -> Option<Gap> {
        self.0.get_mut().next().await
    }
}

impl Stream for GapWatch {
    type Item = Gap;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Gap>> {
        self.0.get_mut().poll_next_unpin(cx)
    }
}

impl fmt::Debug for GapWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GapWatch").finish_non_exhaustive()
    }
}
