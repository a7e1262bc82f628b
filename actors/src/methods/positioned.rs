//! A read of a durable actor, together with its place among that actor's events.

use futures_util::future::BoxFuture;

use super::call::{result, widen};
use super::returns::{ErrOf, OkOf};
use super::route::no_position;
use super::routed_ask::RoutedAsk;
use super::{Call, Deduplicates, Error, Interface, Method};
use crate::live::Position;

impl<'a, A: Interface, M: Method<A>> Call<'a, A, M> {
    /// Returns the answer of a durable actor's `&self` method, together with its position. A feed that begins at
    /// that position yields exactly the events of the turns that the answer does not include.
    ///
    /// A page loads `let (cards, position) = board.cards().with_position().await?`, and then follows
    /// `board.events(position)` on any node. As JSON, the pair is an array of the answer and a string.
    ///
    /// The method must return a value, and take no `&mut Turn`. Any other call fails to build. The method may run
    /// more than once, for example if its holder dies.
    ///
    /// The actor starts no other turn while its earlier turns commit and its holder reads the position. So this call
    /// costs up to two round trips to the database more than a plain one.
    ///
    /// A holder whose database takes more than a second reports no position. The call is then repeated until the
    /// actor records no event during it.
    ///
    /// # Errors
    /// Returns the same errors as the awaited call. Returns [`Error::Unsupported`] if the handle of a durable trait
    /// leads to another sort of actor, or through a service.
    #[allow(clippy::type_complexity, reason = "an alias would hide the pair")]
    pub fn with_position(self) -> BoxFuture<'a, Result<(OkOf<A, M>, Position), Error<ErrOf<A, M>>>>
    where
        A: Deduplicates,
    {
        const {
            assert!(
                M::ONLY_READS,
                "`with_position` needs a method that takes `&self` and no `&mut Turn`, and returns a value"
            );
        }
        Box::pin(async move {
            let target = self.target;
            let Err(route) = target.0.address() else { return Err(widen(no_position(target))) };
            let within = self.within.unwrap_or_else(|| route.deadline());
            let ask = RoutedAsk::new(within);
            let message = self.message_for(ask.reply());
            match route.ask_with_position(message, within).await {
                Ok(position) => result::<A, M>(ask.await).map(|answer| (answer, position)),
                Err(why) => Err(widen(why)),
            }
        })
    }
}
