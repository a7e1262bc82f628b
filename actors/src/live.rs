//! Streams that follow actors: their events, their answers and the members of a room.

pub(crate) mod error;
mod feed;
mod origin;
pub(crate) mod position;
pub(crate) mod presence;
pub(crate) mod progress;
mod recorded;
mod remote;
mod sender;
mod source;

#[doc(no_inline)]
pub use futures_util::{Stream, StreamExt, TryStreamExt, stream};

pub use self::error::FeedError;
pub use self::feed::Feed;
pub(crate) use self::origin::Origin;
pub use self::position::{Position, Start};
pub use self::presence::{Change, Member, MemberId, Presence};
#[doc(hidden)]
pub use self::progress::Progress;
pub use self::recorded::{Item, Recorded};
pub use self::sender::FeedSender;
