//! The warning about a handle in a call of a durable actor. A handle has serde's traits, but only for a link.
//! The same test finds a feed, which is an error.
//!
//! Generated code calls `Stored::<T>::umbel_store()`. The compiler prefers the inherent function if its bound holds.

use std::marker::PhantomData;

use umbel_actors::live::Feed;
use umbel_actors::{Address, Message, Recipient};

/// An argument or an answer of a durable actor.
pub struct Stored<T>(PhantomData<T>);

/// A handle or an address, or a usual container of one.
pub trait IsHandle {}

impl<M: Message> IsHandle for Address<M> {}
impl<M: Message> IsHandle for Recipient<M> {}
impl<T: IsHandle> IsHandle for Option<T> {}
impl<T: IsHandle> IsHandle for Vec<T> {}
impl<T: IsHandle, E> IsHandle for Result<T, E> {}

impl<T: IsHandle> Stored<T> {
    /// Causes the warning.
    #[deprecated = "a handle cannot be stored, so this call of a durable actor fails: pass a key or a name, \
                    and find its actor through `turn.resource`"]
    pub fn umbel_store() {}
}

/// A feed, or a usual container of one.
pub trait IsFeed {}

impl<T> IsFeed for Feed<T> {}
impl<T: IsFeed> IsFeed for Option<T> {}
impl<T: IsFeed, E> IsFeed for Result<T, E> {}

impl<T: IsFeed> Stored<T> {
    /// True for a feed.
    pub const UMBEL_IS_FEED: bool = true;
}

/// The choice for all other types.
pub trait IsNoHandle {
    /// True for a feed.
    const UMBEL_IS_FEED: bool = false;

    /// Causes no warning.
    fn umbel_store() {}
}

impl<T> IsNoHandle for Stored<T> {}
