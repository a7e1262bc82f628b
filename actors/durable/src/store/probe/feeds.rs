//! The observations by which a simulation compares feeds with the committed events.

use std::borrow::Borrow;
use std::sync::Arc;
use std::task::{Context, Waker, ready};

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, poll_fn};
use umbel_actors::live::FeedError;

use crate::data::rows::{EventRow, Sweep};

/// An observer of the events in one database, and of their readers in all processes.
pub trait FeedProbe: Send + Sync {
    /// Notes events that the database has confirmed or returned. They can come again, and in any order.
    fn stored(&self, kind: &str, events: &[EventRow]);

    /// Notes a sweep before it takes effect.
    fn sweeps(&self, sweep: &Sweep);

    /// Notes a purge of a key's events before it takes effect.
    fn purges(&self, kind: &str, key: &str);

    /// Returns the observer of a new feed.
    fn reader(&self, kind: &str, key: &str, origin: Origin) -> Box<dyn ReaderProbe>;
}

/// An observer of one feed. It is dropped with the feed.
pub trait ReaderProbe: Send {
    /// Notes that the reader asks for an item. Returns the waker for that poll.
    fn polls(&self, waker: &Waker) -> Waker;

    /// Notes an item, or the end.
    fn gets(&self, item: Option<Result<&EventRow, &FeedError>>);
}

/// The place at which a feed begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// At the oldest stored event.
    Oldest,
    /// With up to this many of the newest events.
    Latest(usize),
    /// After the event with this number.
    After(u64),
}

/// Returns the same rows, and shows each of them to the probe.
pub fn observed<T: Borrow<EventRow> + 'static>(
    probe: Option<Arc<dyn FeedProbe>>,
    kind: &str,
    key: &str,
    origin: Origin,
    mut rows: BoxStream<'static, Result<T, FeedError>>,
) -> BoxStream<'static, Result<T, FeedError>> {
    let Some(probe) = probe else { return rows };
    let reader = probe.reader(kind, key, origin);
    Box::pin(poll_fn(move |cx| {
        let waker = reader.polls(cx.waker());
        let item = ready!(rows.poll_next_unpin(&mut Context::from_waker(&waker)));
        reader.gets(item.as_ref().map(|it| it.as_ref().map(T::borrow)));
        item.into()
    }))
}
