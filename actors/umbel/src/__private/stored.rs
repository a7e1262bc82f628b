//! The warning about a handle in a call of a durable actor. A handle has serde's traits, but only for a link.
//!
//! Generated code calls `Stored::<T>::umbel_store()`. The compiler prefers the inherent function if its bound holds.

use std::marker::PhantomData;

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

/// The choice for all other types.
pub trait IsNoHandle {
    /// Causes no warning.
    fn umbel_store() {}
}

impl<T> IsNoHandle for Stored<T> {}
