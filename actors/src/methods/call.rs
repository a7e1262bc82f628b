//! A call through a handle.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::responder::Caller;
use super::returns::{AnswerOf, ErrOf, OkOf, name};
use super::route::{Asking, EntityPath, Route};
use super::target::Receiver;
use super::{Error, Interface, Invocation, Method, Responder, Returns, Target};
use crate::address::{Ask, Compose};
use crate::ask::reply::{Answer, Reply};

/// A call of the method `M` that was not sent yet. Await it for the answer, or [`tell`](Call::tell) it.
///
/// The calls of one caller to one actor or entity run in the order in which they were sent.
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
    Routed(BoxFuture<'a, Result<AnswerOf<A, M>, Error>>),
}

/// Arguments that wait for their reply. A closure would give the future no name, and so cost a box.
struct Request<A, M>(M, PhantomData<fn(&A)>);

impl<'a, A: Interface, M: Method<A>> Call<'a, A, M> {
    /// Creates a call.
    #[inline]
    pub fn new(target: &'a Target<A>, arguments: M) -> Self {
        Self { target, arguments, within: None }
    }

    /// Limits the time for the answer, or that for which a tell waits for room. By default an answer has
    /// [`ASK_DEADLINE`](crate::ASK_DEADLINE), a service and a durable actor have their own deadlines, and
    /// any other tell waits as long as necessary.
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

    /// Sends the call as [`Call::tell`] does, if there is room for it. Never waits.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call was not sent, and always [`Error::Unsupported`] for a service
    /// or a durable actor.
    #[inline]
    pub fn try_tell(self) -> Result<(), Error> {
        match &self.target.0 {
            Receiver::Address(address) => Ok(address.try_tell(self.message())?),
            Receiver::Route(route) => route.try_send(self.message()),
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

    /// Returns the path of the receiver, for a call that is stored instead of sent.
    #[doc(hidden)]
    pub fn path(&self) -> Result<EntityPath, String> {
        match &self.target.0 {
            Receiver::Address(address) => Err(format!("{address} has no key")),
            Receiver::Route(route) => route.path(),
        }
    }
}

async fn deliver<A: Interface>(
    target: &Target<A>,
    within: Option<Duration>,
    message: Invocation<A>,
) -> Result<(), Error> {
    match &target.0 {
        Receiver::Address(address) => Ok(address.tell_limited(within, message).await?),
        Receiver::Route(route) => route.send(message, None, within).await,
    }
}

pub(super) async fn ask_by<A: Interface, M: Method<A>>(
    route: &dyn Route<Invocation<A>>,
    (arguments, id): (M, Option<&str>),
    within: Option<Duration>,
) -> Result<AnswerOf<A, M>, Error> {
    let timeout = within.unwrap_or_else(|| route.deadline());
    let (reply, answer) = Answer::within(timeout);
    let ask = Some(Asking { ask: answer.ask(), within: timeout });
    let message = Request(arguments, PhantomData).compose(reply);
    match id {
        Some(id) => route.send_once(id, message, ask, within).await?,
        None => route.send(message, ask, within).await?,
    }
    Ok(answer.wait(None).await?)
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
            Receiver::Address(address) => {
                let request = Request(self.arguments, PhantomData);
                let within = self.within.unwrap_or_else(|| address.ask_deadline());
                Way::Direct(Ask::new(address, within, request))
            }
            Receiver::Route(route) => {
                Way::Routed(Box::pin(ask_by(&**route, (self.arguments, None), self.within)))
            }
        })
    }
}

impl<A: Interface, M: Method<A>> Future for CallFuture<'_, A, M> {
    type Output = Result<OkOf<A, M>, Error<ErrOf<A, M>>>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let answered = |answer| M::Returns::split(answer).map_err(Error::Failed);
        match &mut self.get_mut().0 {
            Way::Direct(ask) => Pin::new(ask).poll(cx).map(|outcome| answered(outcome?)),
            Way::Routed(ask) => ask
                .as_mut()
                .poll(cx)
                .map(|outcome| answered(outcome.map_err(|why| why.map(|never| match never {}))?)),
        }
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
