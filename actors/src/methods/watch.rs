//! The reader's side of watches. Only this file knows the types of a method.

mod driver;
mod latest;
mod permits;
mod source;
mod table;

use std::any::{Any, TypeId};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, unfold};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use self::latest::{AnyAnswer, Cursor};
use self::source::{Host, Source};
pub(crate) use self::table::Table;
use super::receiver::{Receiver, not_routed};
use super::responder::{Caller, Evaluation, Watcher};
use super::routed_ask::RoutedAsk;
use super::watchers::Signal;
use super::{AnswerOf, Call, Error, Interface, Invocation, Method, Responder, Target};
use crate::address::Address;
use crate::live::{Feed, FeedError, Progress};
use crate::system::System;

const WATCHES_ITSELF: &str =
    "an actor cannot answer while it waits for a watch of itself: read the feed in a task";

/// The arguments of a method that has [`Call::watch`].
#[diagnostic::on_unimplemented(
    message = "this method cannot be watched",
    note = "a watched method takes `&self`, returns a value, and takes no `Reply` and no `&mut` context",
    note = "its arguments and its answer need `Clone` and `PartialEq`"
)]
pub trait Watchable {
    /// Returns whether two calls have equal arguments, so that they can share a watch.
    fn is_same_call(&self, other: &Self) -> bool;
}

/// A watched call. The mutex makes its arguments `Sync`.
struct Watched<A: Interface, M> {
    target: Target<A>,
    arguments: Mutex<M>,
    within: Option<Duration>,
}

impl<A: Interface, M: Method<A>> Call<'_, A, M> {
    /// Returns the answer of a `&self` method as a feed: now, and after each change. The watch begins with the
    /// first read.
    ///
    /// The feed may skip values, but reaches the newest one, and never yields equal values in a row. It goes on
    /// after restarts, moves and failovers. If the method returns a `Result`, its errors are values, too.
    ///
    /// The method runs again after a call that can change the state, and only while a reader waits. Its answer
    /// should therefore depend only on that state. All readers of an equal call on one node share these runs.
    /// [`Call::within`] limits each run, and one that is too late is repeated. Calls with distinct arguments
    /// run a few at a time, so each is updated later when there are many.
    ///
    /// The feed ends with [`FeedError::Interrupted`] if the actor has ended for good, or this system stops. It ends
    /// with [`FeedError::Failed`] for a service or a pool, if the actor begins to read it in its own turn, and if
    /// the method panics. That panic does not fail the actor. A durable actor's wait for itself is recognized only
    /// through its turn's handle.
    pub fn watch(self) -> Feed<AnswerOf<A, M>>
    where
        M: Watchable + Clone,
        AnswerOf<A, M>: Clone + PartialEq,
    {
        let Self { target, arguments, within } = self;
        let call = Watched { target: target.clone(), arguments: Mutex::new(arguments), within };
        Feed::of_results(answers(Arc::new(call)).map_ok(|it| it.typed::<AnswerOf<A, M>>()))
    }
}

/// Returns the answers for one reader.
fn answers(source: Arc<dyn Source>) -> BoxStream<'static, Result<Arc<dyn AnyAnswer>, FeedError>> {
    let joined = futures_util::stream::once(async move { table::join(source) });
    let read = joined.map_ok(|watch| {
        unfold((watch, Cursor::default()), |(watch, mut cursor)| async move {
            let answer = watch.latest.next(&mut cursor).await;
            Some((answer, (watch, cursor)))
        })
    });
    read.try_flatten().inspect_ok(|_| Progress::report_state()).boxed()
}

impl<A: Interface, M: Method<A> + Watchable + Clone> Source for Watched<A, M>
where
    AnswerOf<A, M>: Clone + PartialEq,
{
    fn method(&self) -> TypeId {
        TypeId::of::<Self>()
    }

    fn is_same_call(&self, other: &dyn Source) -> bool {
        <dyn Any>::downcast_ref::<Self>(other).is_some_and(|other| {
            self.within == other.within
                && self.arguments.lock().is_same_call(&other.arguments.lock())
        })
    }

    fn locate(&self) -> Result<(System, Host), FeedError> {
        let target = &self.target;
        if target.0.address().map_or_else(|route| route.is_own(), Address::runs_this_hook) {
            return Err(FeedError::Failed(WATCHES_ITSELF.into()));
        }
        match target.0.address() {
            Ok(address) => match address.system() {
                Some(system) => Ok((system, Host::Actor(address.key()))),
                None => Err(FeedError::Interrupted(format!("{target} has ended"))),
            },
            Err(route) => {
                let path = route.path().map_err(|_| {
                    FeedError::Failed(format!(
                        "{target} has no single state, so it cannot be watched"
                    ))
                })?;
                let host = match route.durable_receiver() {
                    Some(_) => Host::Durable(route.scope(), path.name, path.key),
                    None => Host::Entity(path.name, path.key),
                };
                Ok((route.system().clone(), host))
            }
        }
    }

    fn is_gone(&self) -> bool {
        self.target.address().is_some_and(|address| address.is_gone())
    }

    fn changes(&self) -> Option<BoxStream<'static, ()>> {
        self.target.0.address().err()?.changes()
    }

    fn until_moved(&self) -> BoxFuture<'static, ()> {
        match self.target.0.address() {
            Ok(address) => address.until_moved(),
            Err(route) => route.until_moved(),
        }
    }

    fn ask(
        &self,
        signal: Option<Signal>,
        default: Duration,
    ) -> BoxFuture<'_, Result<Arc<dyn AnyAnswer>, Error>> {
        let mut ask = RoutedAsk::new(self.within.unwrap_or(default));
        let reply = ask.reply();
        let caller = match signal {
            Some(signal) => Caller::Watching(Evaluation::new(Watcher::Same(reply), signal)),
            None => Caller::Asked(reply),
        };
        let call = Invocation(self.arguments.lock().clone().call(Responder(caller)));
        let asking = ask.asking();
        ask.sending = Some(match &self.target.0 {
            Receiver::Route(route, _) => route.send(call, Some(asking), self.within),
            _ if const { A::IS_ALWAYS_ROUTED } => not_routed(),
            Receiver::Address(address, _) => {
                Box::pin(async move { Ok(asking.send(&**address, call).await?) })
            }
        });
        Box::pin(async move { Ok(Arc::new(Mutex::new(ask.await?)) as Arc<dyn AnyAnswer>) })
    }
}
