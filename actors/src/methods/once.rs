//! A call with an id, which takes effect once however often it is sent.

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::call::{ask_by, result, widen};
use super::returns::{ErrOf, OkOf};
use super::route::{Route, no_ids};
use super::{Call, Error, Interface, Invocation, Method};

/// A [`Call`] with an id that was not sent yet. Await it for the answer, or [`tell`](Once::tell) it.
#[must_use = "a call is not sent until you write `.await` for its answer, or `.tell().await`"]
pub struct Once<'a, A: Interface, M: Method<A>> {
    call: Call<'a, A, M>,
    id: String,
}

/// An interface whose calls have [`Call::once`] and [`Call::with_position`]: that of a durable actor.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no durable actor, so it keeps no ids and no events",
    note = "only an actor with `#[umbel::actor(durable)]` has `once` and `with_position`"
)]
pub trait Deduplicates: Interface {}

impl<'a, A: Interface, M: Method<A>> Call<'a, A, M> {
    /// Gives the call to a durable actor an id of at most 256 bytes. Calls with the same key and id take
    /// effect once, and get the same answer. The hash at the end of a `turn.id()` does not count toward that length.
    ///
    /// Umbel repeats such a call until its deadline, so it survives the death of a node. It gives up after two
    /// holders have died with the call, which may be the cause. The caller may repeat it, too, for as long as the
    /// actor keeps its answers: by default for 24 hours.
    pub fn once(self, id: impl fmt::Display) -> Once<'a, A, M>
    where
        A: Deduplicates,
    {
        Once { call: self, id: id.to_string() }
    }
}

impl<'a, A: Interface, M: Method<A>> Once<'a, A, M> {
    /// Limits the time for all attempts, as [`Call::within`] does.
    pub fn within(self, deadline: Duration) -> Self {
        Self { call: self.call.within(deadline), ..self }
    }

    /// Stores the call once, and does not wait for the method.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not stored, or if that is unknown.
    pub async fn tell(self) -> Result<(), Error> {
        let (route, within) = (self.route()?, self.call.within);
        route.send_once(&self.id, self.call.message(), None, within).await
    }

    /// Returns the future of the answer with a clone of the handle, as [`Call::ask_owned`] does.
    ///
    /// # Errors
    /// Returns the same errors as the awaited call.
    pub fn ask_owned(
        self,
    ) -> impl Future<Output = Result<OkOf<A, M>, Error<ErrOf<A, M>>>> + Send + use<A, M> {
        let Self { call: Call { target, arguments, within }, id } = self;
        let target = target.clone();
        async move { Once { call: Call { target: &target, arguments, within }, id }.await }
    }

    /// Returns the future of [`Once::tell`] with a clone of the handle, as [`Call::tell_owned`] does.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not stored, or if that is unknown.
    pub fn tell_owned(self) -> impl Future<Output = Result<(), Error>> + Send + use<A, M> {
        let Self { call: Call { target, arguments, within }, id } = self;
        let target = target.clone();
        async move { Once { call: Call { target: &target, arguments, within }, id }.tell().await }
    }

    fn route(&self) -> Result<&'a dyn Route<Invocation<A>>, Error> {
        match self.call.target.0.address() {
            Ok(address) => Err(no_ids(address)),
            Err(route) => Ok(route),
        }
    }
}

impl<'a, A: Interface, M: Method<A>> IntoFuture for Once<'a, A, M> {
    type Output = Result<OkOf<A, M>, Error<ErrOf<A, M>>>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (route, Call { arguments, within, .. }) = (self.route().map_err(widen)?, self.call);
            result::<A, M>(ask_by(route, arguments, Some(&self.id), within).await)
        })
    }
}

impl<A: Interface, M: Method<A>> fmt::Debug for Once<'_, A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Once").field(&self.call).field(&self.id).finish()
    }
}
