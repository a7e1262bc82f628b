//! Streams that follow actors: their events, their answers and the members of a room.
//!
//! A [`Feed`] is such a stream, and a [`Position`] lets its reader continue after an interruption.
//! [`Presence`] lists who is in a room.
//!
//! The guide is `docs/guides/web.md` in the repository.

pub use umbel_actors::live::{
    Change, Feed, FeedError, FeedSender, Item, Member, MemberId, Position, Presence, Recorded,
    Start,
};
#[doc(no_inline)]
pub use umbel_actors::live::{Stream, StreamExt, TryStreamExt, stream};
