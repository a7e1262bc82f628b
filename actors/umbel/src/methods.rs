//! Calls to the methods of an [`#[umbel::actor]`](crate::actor), and their errors.
//!
//! The methods of a handle return a [`Call`], which fails with an [`Error`].
//! A test calls [`assert_compatible`] to check that old and new nodes still understand each other.
//!
//! [`advanced::methods`](crate::advanced::methods) has all names of this module.

mod signatures;

#[doc(hidden)]
pub use umbel_actors::methods::*;
#[doc(inline)]
pub use umbel_actors::methods::{Call, Classify, DurableError, Error, ErrorClass};

pub use self::signatures::assert_compatible;

/// Reads the target of a handle in a message. `Deserialize` for a handle calls it.
///
/// # Errors
/// Returns an error outside a message to an actor, and for an entity if the node has no `Ownership`.
pub fn read_target<'de, A: Remote, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<Target<A>, D::Error> {
    #[cfg(feature = "ownership")]
    let locate = umbel_ownership::__private::locate;
    #[cfg(not(feature = "ownership"))]
    let locate = |_| Err("the handle of an entity needs the feature `ownership`".to_owned());
    Target::read(from, locate)
}
