//! A call through a handle.

use std::fmt;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::receiver::{Receiver, not_routed};
use super::responder::Caller;
use super::returns::{AnswerOf, ErrOf, OkOf, name};
use super::route::Route;
use super::routed_ask::RoutedAsk;
use super::{Error, ErrorClass, Interface, Invocation, Method, Responder, Returns, Target};
use crate::address::{Ask, Compose};
use crate::message::ask::reply::Reply;

/// A call of the method `M` that was not sent yet. Await it for the answer, or [`tell`](Call::tell) it.
///
/// The calls of one caller to one actor or entity run in the order in which they were sent.
/// Calls that are in progress together, as in `join_all`, have no order.
#[must_use = "a call is not sent until you write `.await` for its answer, or `.tell().await`"]
pub struct Call<'a, A: Interface, M: Method<A>> {
    pub(super) target: &'a Target<A>,
    pub(super) arguments: M,
    pub(super) within: Option<Duration>,
}

/// The future of a [`Call`]. If it is dropped before the actor has taken the call, the method does not run.
#[must_use = "a call is not sent until you await it"]
pub struct CallFuture<'a, A: Interface, M: Method<A>>(Way<'a, A, M>);

enum Way<'a, A: Interface, M: Method<A>> {
    Direct(Ask<'a, Invocation<A>, AnswerOf<A, M>, Request<A, M>>),
    Unsent(&'a dyn Route<Invocation<A>>, Option<M>, Option<Duration>),
    Routed(RoutedAsk<'a, AnswerOf<A, M>>),
    Done,
}

// No field is ever pinned.
impl<A: Interface, M: Method<A>> Unpin for Way<'_, A, M> {}

/// Arguments that wait for their reply. A closure would give the future no name, and so cost a box.
struct Request<A, M>(M, PhantomData<fn(&A)>);

impl<'a, A: Interface, M: Method<A>> Call<'a, A, M> {
    /// Creates a call.
    #[inline]
    pub fn new(target: &'a Target<A>, arguments: M) -> Self {
        Self { target, arguments, within: target.deadline() }
    }

    /// Limits the time for the answer, or that for which a tell waits for room. By default an answer has
    /// [`ASK_DEADLINE`](crate::ASK_DEADLINE), a service and a durable actor have their own deadlines, and
    /// any other tell waits as long as necessary. [`Target::with_deadline`] sets another default for a handle.
    #[inline]
    pub fn within(self, deadline: Duration) -> Self {
        Self { within: Some(deadline), ..self }
    }

    /// Sends the call, and does not wait for the method. Waits for room, as
    /// [`Address::tell`](crate::Address::tell) does. An error of the method is logged as a warning.
    ///
    /// A service has no such calls, so through one this waits for the method. For a durable actor, this
    /// waits until the call is stored.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not sent.
    #[inline]
    pub fn tell(self) -> impl Future<Output = Result<(), Error>> + Send + use<'a, A, M> {
        deliver(self.target, self.within, self.message())
    }

    /// Returns the future of the answer with a clone of the handle, so that it can be spawned or collected:
    /// `tokio::spawn(rooms.get(key).len().ask_owned())`. The call is sent when the future is first polled.
    /// A spawned task is another caller, so its call has no order with those of its creator.
    ///
    /// # Errors
    /// Returns the same errors as the awaited call.
    pub fn ask_owned(
        self,
    ) -> impl Future<Output = Result<OkOf<A, M>, Error<ErrOf<A, M>>>> + Send + use<A, M> {
        let (target, arguments, within) = (self.target.clone(), self.arguments, self.within);
        async move { Call { target: &target, arguments, within }.await }
    }

    /// Returns the future of [`Call::tell`] with a clone of the handle, so that it can be spawned or collected.
    /// Tells that are in progress together have no order, even in one task.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not sent.
    pub fn tell_owned(self) -> impl Future<Output = Result<(), Error>> + Send + use<A, M> {
        let (target, within, message) = (self.target.clone(), self.within, self.message());
        async move { deliver(&target, within, message).await }
    }

    /// Sends the call as [`Call::tell`] does, if there is room for it. Never waits.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not sent, and always [`Error::Unsupported`] for a service
    /// or a durable actor.
    #[inline]
    pub fn try_tell(self) -> Result<(), Error> {
        match &self.target.0 {
            Receiver::Route(route, _) => route.try_send(self.message()),
            _ if const { A::IS_ALWAYS_ROUTED } => not_routed(),
            Receiver::Address(address, _) => Ok(address.try_tell(self.message())?),
        }
    }

    /// Sends the call as [`Call::tell`] does, and lets its method answer `reply`.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not sent. The caller of `reply` then gets an error, too.
    pub fn forward(
        self,
        reply: Reply<AnswerOf<A, M>>,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<'a, A, M> {
        deliver(self.target, self.within, self.message_for(reply))
    }

    /// Returns the call as a message that is told, for functions that take one, such as
    /// [`Context::pipe_to_self`](crate::simple::Context::pipe_to_self).
    #[inline]
    pub fn message(self) -> Invocation<A> {
        Invocation(self.arguments.call(Responder(Caller::Told)))
    }

    /// Returns the call as a message whose method answers `reply`, for example for
    /// [`Context::stash`](crate::simple::Context::stash).
    pub fn message_for(self, reply: Reply<AnswerOf<A, M>>) -> Invocation<A> {
        Request(self.arguments, PhantomData).compose(reply)
    }

    /// Returns the kind and the key of the receiver, for a call that is stored instead of sent.
    #[doc(hidden)]
    pub fn durable_receiver(&self) -> Result<(&'static str, String), String> {
        let found = self.target.0.address().err().and_then(Route::durable_receiver);
        let (kind, key) = found.ok_or_else(|| format!("{} is no durable actor", self.target))?;
        Ok((kind, key.to_owned()))
    }
}

async fn deliver<A: Interface>(
    target: &Target<A>,
    within: Option<Duration>,
    message: Invocation<A>,
) -> Result<(), Error> {
    match &target.0 {
        Receiver::Route(route, _) => route.send(message, None, within).await,
        Receiver::Address(address, _) => {
            // The code after an `await` is compiled even behind a constant, so the test is in the poll.
            let mut telling = pin!(address.tell_limited(within, message));
            let told = poll_fn(|cx| {
                if const { A::IS_ALWAYS_ROUTED } { not_routed() } else { telling.as_mut().poll(cx) }
            });
            Ok(told.await?)
        }
    }
}

/// Begins an ask through a route.
pub(super) fn ask_by<'a, A: Interface, M: Method<A>>(
    route: &'a dyn Route<Invocation<A>>,
    arguments: M,
    id: Option<&'a str>,
    within: Option<Duration>,
) -> RoutedAsk<'a, AnswerOf<A, M>> {
    let mut ask = RoutedAsk::new(if let Some(within) = within { within } else { route.deadline() });
    let message = Request(arguments, PhantomData).compose(ask.reply());
    let asking = Some(ask.asking());
    ask.sending = Some(match id {
        Some(id) => route.send_once(id, message, asking, within),
        None => route.send(message, asking, within),
    });
    ask
}

/// Returns the value or the error of a method, or else the error of its call.
#[inline]
pub(super) fn result<A: Interface, M: Method<A>>(
    outcome: Result<AnswerOf<A, M>, Error>,
) -> Result<OkOf<A, M>, Error<ErrOf<A, M>>> {
    match outcome {
        Ok(answer) => split::<A, M>(answer),
        Err(why) => Err(widen(why)),
    }
}

/// Returns the value or the error of a method. Later code is generic, and cannot ask the error for its class.
#[inline]
fn split<A: Interface, M: Method<A>>(
    answer: AnswerOf<A, M>,
) -> Result<OkOf<A, M>, Error<ErrOf<A, M>>> {
    let class = M::error_class(&answer);
    M::Returns::split(answer).map_err(|why| match class {
        None | Some(ErrorClass::Refused) => Error::Failed(why),
        Some(class) => Error::Classified(why, class),
    })
}

pub(super) fn widen<E>(why: Error) -> Error<E> {
    why.map(|never| match never {})
}

impl<A: Interface, M: Method<A>> Compose<AnswerOf<A, M>, Invocation<A>> for Request<A, M> {
    #[inline]
    fn compose(self, reply: Reply<AnswerOf<A, M>>) -> Invocation<A> {
        Invocation(self.0.call(Responder(Caller::Asked(reply))))
    }
}

impl<'a, A: Interface, M: Method<A>> IntoFuture for Call<'a, A, M> {
    type Output = Result<OkOf<A, M>, Error<ErrOf<A, M>>>;
    type IntoFuture = CallFuture<'a, A, M>;

    #[inline]
    fn into_future(self) -> Self::IntoFuture {
        CallFuture(match &self.target.0 {
            Receiver::Route(route, _) => Way::Unsent(&**route, Some(self.arguments), self.within),
            _ if const { A::IS_ALWAYS_ROUTED } => not_routed(),
            Receiver::Address(address, _) => {
                let request = Request(self.arguments, PhantomData);
                let within =
                    if let Some(within) = self.within { within } else { address.ask_deadline() };
                Way::Direct(Ask::new(address, within, request))
            }
        })
    }
}

impl<A: Interface, M: Method<A>> Future for CallFuture<'_, A, M> {
    type Output = Result<OkOf<A, M>, Error<ErrOf<A, M>>>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.get_mut().0 {
            Way::Direct(ask) if const { !A::IS_ALWAYS_ROUTED } => {
                Poll::Ready(match ready!(Pin::new(ask).poll(cx)) {
                    Ok(answer) => split::<A, M>(answer),
                    Err(why) => {
                        #[cfg(feature = "simulation")]
                        crate::testing::simulation::failed(name::<A, M>(), &why);
                        Err(why.into())
                    }
                })
            }
            way => Poll::Ready(result::<A, M>(ready!(way.poll_routed(cx)))),
        }
    }
}

impl<A: Interface, M: Method<A>> Way<'_, A, M> {
    fn poll_routed(&mut self, cx: &mut Context<'_>) -> Poll<Result<AnswerOf<A, M>, Error>> {
        if let Self::Unsent(route, arguments, within) = self
            && let Some(arguments) = arguments.take()
        {
            *self = Self::Routed(ask_by(*route, arguments, None, *within));
        }
        let Self::Routed(ask) = self else { panic!("a call is not polled after it has completed") };
        let outcome = ready!(Pin::new(ask).poll(cx));
        *self = Self::Done;
        #[cfg(feature = "simulation")]
        if let Err(why) = &outcome {
            crate::testing::simulation::failed(name::<A, M>(), why);
        }
        Poll::Ready(outcome)
    }
}

impl<A: Interface, M: Method<A>> fmt::Debug for Call<'_, A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Call({} to {})", name::<A, M>(), self.target)
    }
}

impl<A: Interface, M: Method<A>> fmt::Debug for CallFuture<'_, A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CallFuture").field(&name::<A, M>()).finish()
    }
}
