//! Items that generated code refers to. They can change in any release.

/// An entity that starts as its `Default`. It is a trait of its own, so that the compiler can explain it.
#[diagnostic::on_unimplemented(
    message = "the entity `{Self}` starts as its `Default`, which it does not have",
    note = "derive `Default`, or write `async fn start(context: &mut EntityContext<'_, Self>) -> \
            Result<Self, EntityError>` in this block"
)]
pub trait NewEntity: Default {}

#[diagnostic::do_not_recommend]
impl<E: Default> NewEntity for E {}

/// Creates an entity that has no constructor.
#[must_use]
pub fn new_entity<E: NewEntity>() -> E {
    E::default()
}

/// Keeps items only if the feature `cluster` is on. A crate with an interface does not need it.
#[cfg(feature = "cluster")]
#[doc(hidden)]
#[macro_export]
macro_rules! __with_cluster {
    ($($items:tt)*) => { $($items)* };
}

/// Keeps items only if the feature `cluster` is on. A crate with an interface does not need it.
#[cfg(not(feature = "cluster"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __with_cluster {
    ($($items:tt)*) => {};
}
