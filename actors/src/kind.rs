//! The names of actor types, for metrics and labels.

use std::any::type_name;
use std::marker::PhantomData;

/// The ractor actor that runs a [`simple::Actor`](crate::simple::Actor).
pub(crate) struct Adapter<A>(PhantomData<fn() -> A>);

impl<A> Adapter<A> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }
}

/// Returns the name of an actor's type. The name of an [`Adapter`] is that of the actor inside.
pub(crate) fn kind_of<A>() -> &'static str {
    let (name, adapter) = (type_name::<A>(), type_name::<Adapter<()>>());
    let inner = adapter.strip_suffix("()>").and_then(|prefix| name.strip_prefix(prefix));
    inner.and_then(|inner| inner.strip_suffix('>')).unwrap_or(name)
}

/// Returns whether `A` is an [`Adapter`].
pub(crate) fn is_adapter<A>() -> bool {
    kind_of::<A>().len() < type_name::<A>().len()
}
