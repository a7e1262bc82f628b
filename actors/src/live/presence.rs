//! The members of rooms. `table`, `room` and `link` decide, and `hub` has the lock around them.

mod change;
mod hub;
mod link;
mod member;
mod packet;
mod reader;
mod room;
mod table;
mod value;

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::stream;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::change::{Change, MemberId};
pub use self::hub::Hub;
pub use self::member::Member;
pub use self::packet::Packet;
use self::reader::Reader;
use super::error::FeedError;
use super::feed::Feed;

/// A room whose members each have a value of type `V`. Cheap to clone.
///
/// `App::presence` and `Node::presence` return a room of the whole cluster, and
/// [`System::presence`](crate::System::presence) one of a single system. Its name is any text of at most 1,024 bytes.
///
/// A value has at most 4 KiB. It is encoded with the names of its fields, so a later version can add an optional one.
/// A reader leaves out the members whose values it cannot decode.
///
/// ```
/// use umbel::{System, tokio};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), umbel::live::FeedError> {
/// let lobby = System::new("chat").presence::<String>("lobby");
/// let ada = lobby.join("Ada".to_owned());
/// assert_eq!(lobby.members().await?[&ada.id()], "Ada");
/// drop(ada);
/// assert!(lobby.members().await?.is_empty());
/// # Ok(())
/// # }
/// ```
pub struct Presence<V> {
    hub: Arc<Hub>,
    room: Arc<str>,
    values: PhantomData<fn(V) -> V>,
}

impl<V> Presence<V> {
    #[doc(hidden)]
    #[must_use]
    pub fn new(hub: Arc<Hub>, room: &str) -> Self {
        Self { hub, room: room.into(), values: PhantomData }
    }

    /// Returns the number of all entries that this node has for any room, for tests.
    #[doc(hidden)]
    #[must_use]
    pub fn entries_of_node(&self) -> usize {
        self.hub.update(|table| table.entries())
    }
}

impl<V: DeserializeOwned + Send + Sync + 'static> Presence<V> {
    /// Adds a member at once. It stays until the result is dropped, or until its node ends.
    ///
    /// A join that exceeds a limit is refused, with a warning in the log. [`Member::check`] and the member's stream
    /// return the reason.
    pub fn join(&self, value: V) -> Member<V>
    where
        V: Serialize,
    {
        Member::new(Reader::join(&self.hub, &self.room, value::encode(&value)))
    }

    /// Returns the members, and then each change, without joining.
    ///
    /// The first item waits for the members of the linked nodes, for at most 2 s. Later ones arrive as joins.
    pub fn watch(&self) -> Feed<Change<V>> {
        let mut reader = Reader::watch(&self.hub, &self.room);
        Feed::of_results(stream::poll_fn(move |cx| reader.poll_change(cx).map(Some)))
    }

    /// Returns the current members of this node and of the linked nodes. If this node already uses the room, the
    /// members of a newly linked node are absent until they arrive.
    ///
    /// # Errors
    /// Returns a [`FeedError`] if a node that is known to use the room has not sent its members within 2 s, if the name
    /// is too long, or if this node has too many rooms or has stopped.
    pub async fn members(&self) -> Result<BTreeMap<MemberId, V>, FeedError> {
        let reader = Reader::watch(&self.hub, &self.room);
        let members = poll_fn(|cx| reader.poll_members(cx)).await?;
        Ok(reader.decode_all(members))
    }
}

impl<V> Clone for Presence<V> {
    fn clone(&self) -> Self {
        Self { hub: self.hub.clone(), room: self.room.clone(), values: PhantomData }
    }
}

impl<V> fmt::Debug for Presence<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Presence").field(&self.room).finish()
    }
}
