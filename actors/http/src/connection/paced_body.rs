//! The body of a response in HTTP/2, where a client can stop reading one response while its
//! connection stays healthy.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Bytes, HttpBody};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::{Buf, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep};

use crate::tracker::TrackedBody;

/// Maximum size of a piece. hyper takes the next piece when the client has room for the last one.
const PIECE_BYTES_MAX: usize = 16 << 10;

/// Maximum size of a response that is expected to leave the kernel's buffer at once.
const SMALL_BYTES_MAX: usize = 64 << 10;

tokio::task_local! {
    /// The time since which a piece of this task's response waits for the client. It is task-local
    /// because hyper's executor is not told which request a task has.
    static WAITING_SINCE: Cell<Option<Instant>>;

    /// The early end of this task's response.
    static END: RefCell<End>;
}

enum End {
    Never,
    At(BoxFuture<'static, ()>),
    Now,
}

/// Ends this task's response when a future resolves. If the client is behind, its stream is reset.
pub(super) fn end_at(end: BoxFuture<'static, ()>) {
    END.with(|it| it.replace(End::At(end)));
}

fn has_ended(context: &mut Context<'_>) -> bool {
    END.with(|end| {
        let end = &mut *end.borrow_mut();
        if let End::At(future) = end
            && unconstrained(future).poll_unpin(context).is_ready()
        {
            *end = End::Now;
        }
        matches!(end, End::Now)
    })
}

/// A body that hyper gets in small pieces, so that the client's progress can be seen.
pub(super) struct PacedBody {
    body: TrackedBody,
    rest: Bytes,
    unsent: Unsent,
    sent_bytes: usize,
}

/// A count of the bodies and pieces that a connection has not sent yet. Each of them has a clone.
/// The value is the time of the latest piece of a large response.
#[derive(Clone, Default)]
pub(super) struct Unsent(Arc<Mutex<Option<Instant>>>);

impl Unsent {
    pub(super) fn has_any(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(super) fn has_sent_much_within(&self, time: Duration) -> bool {
        self.0.lock().is_some_and(|latest| latest.elapsed() < time)
    }
}

/// A part of a body, which may stay in hyper's queue after its request's task has ended.
pub(super) struct Piece {
    bytes: Bytes,
    _unsent: Unsent,
}

/// Runs hyper's task for a request. Drops it, which resets the stream, if its client reads nothing
/// for `stall`.
pub(super) async fn unless_stalled(mut request: BoxFuture<'static, ()>, stall: Duration) {
    let mut timer = pin!(sleep(stall));
    let mut timed = None;
    let watched = poll_fn(|context| {
        if request.as_mut().poll(context).is_ready() {
            return Poll::Ready(());
        }
        let Some(since) = WAITING_SINCE.with(Cell::get) else { return Poll::Pending };
        if has_ended(context) {
            return Poll::Ready(());
        }
        if timed.replace(since) != Some(since) {
            timer.set(sleep(stall));
        }
        timer.as_mut().poll(context)
    });
    WAITING_SINCE.scope(Cell::new(None), END.scope(RefCell::new(End::Never), watched)).await;
}

impl PacedBody {
    pub(super) fn new(body: TrackedBody, unsent: Unsent) -> Self {
        Self { body, rest: Bytes::new(), unsent, sent_bytes: 0 }
    }

    fn piece(&mut self, mut data: Bytes) -> Piece {
        WAITING_SINCE.with(|since| since.set(Some(Instant::now())));
        self.rest = data.split_off(data.len().min(PIECE_BYTES_MAX));
        self.sent_bytes = self.sent_bytes.saturating_add(data.len());
        if self.sent_bytes > SMALL_BYTES_MAX {
            *self.unsent.0.lock() = Some(Instant::now());
        }
        Piece { bytes: data, _unsent: self.unsent.clone() }
    }
}

impl HttpBody for PacedBody {
    type Data = Piece;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Piece>, axum::Error>>> {
        WAITING_SINCE.with(|since| since.set(None));
        let frame = match self.rest.is_empty() {
            true if has_ended(context) => None,
            true => ready!(Pin::new(&mut self.body).poll_frame(context)),
            false => Some(Ok(Frame::data(std::mem::take(&mut self.rest)))),
        };
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(|data| self.piece(data)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.body.size_hint().exact();
        length.map(|it| SizeHint::with_exact(it + self.rest.len() as u64)).unwrap_or_default()
    }
}

impl Buf for Piece {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}
