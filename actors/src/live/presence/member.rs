//! The guard of a member.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::{Stream, StreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::change::{Change, MemberId};
use super::reader::Reader;
use super::value;
use crate::live::error::FeedError;
use crate::live::progress::Progress;

/// A member of a room. It leaves when this is dropped.
///
/// It is also a stream with the items of [`Presence::watch`](super::Presence::watch), which include the member itself.
/// You need not read it: nothing is queued for a member.
#[must_use = "the member leaves when this is dropped"]
pub struct Member<V> {
    reader: Reader,
    has_ended: bool,
    values: PhantomData<fn(V) -> V>,
}

impl<V> Member<V> {
    pub(super) fn new(reader: Reader) -> Self {
        Self { reader, has_ended: false, values: PhantomData }
    }

    /// Returns the member's id. That of a refused member is in no list.
    #[must_use]
    pub fn id(&self) -> MemberId {
        self.reader.id()
    }

    /// Checks that the member is in its room.
    ///
    /// # Errors
    /// Returns a [`FeedError`] if the join was refused, or the system has stopped.
    pub fn check(&self) -> Result<(), FeedError> {
        self.reader.check().map(drop)
    }
}

impl<V: DeserializeOwned + Send + Sync + 'static> Member<V> {
    /// Replaces the member's value. Readers get the last value, and may skip earlier ones.
    ///
    /// # Errors
    /// Returns a [`FeedError`] if the value is too large or cannot be encoded, or if [`Self::check`] fails. Nothing changes then.
    pub fn set(&self, value: V) -> Result<(), FeedError>
    where
        V: Serialize,
    {
        self.reader.set(value::encode(&value)?)
    }

    /// Waits for the next change. Returns `None` after an error. This method is cancel safe: no change is lost.
    ///
    /// # Errors
    /// Returns a [`FeedError`] if the join was refused, or the system has stopped.
    pub async fn recv(&mut self) -> Result<Option<Change<V>>, FeedError> {
        self.next().await.transpose()
    }
}

impl<V: DeserializeOwned + Send + Sync + 'static> Stream for Member<V> {
    type Item = Result<Change<V>, FeedError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        Progress::report_member();
        let item = ready!(self.reader.poll_change(cx));
        self.has_ended = item.is_err();
        Poll::Ready(Some(item))
    }
}

impl<V> fmt::Debug for Member<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Member").field(&self.id()).finish()
    }
}
