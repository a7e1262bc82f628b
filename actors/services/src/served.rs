//! Actors with methods behind a service, and their handles in front of it.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_actors::__private::methods::{Asking, EntityPath, Route, name_of};
use umbel_actors::System;
use umbel_actors::methods::{
    self, Call, ErrOf, Error, ErrorChain, ErrorClass, Interface, Invocation, Responder, Returns,
    ServiceError, Target,
};

use crate::call::CallContext;
use crate::class::class_of_call;
use crate::error::CallError;
use crate::failure::Failure;
use crate::host::ServiceHost;
use crate::method::Method;
use crate::payload::damage;
use crate::service::{Handle, Methods, Service};
use crate::services::{CallOptions, ServiceHandle};

/// A service that passes each call to a handle. [`serve`] creates its host.
pub struct Served<A: Interface>(Arc<Choose<A>>);

type Choose<A> = dyn Fn(&CallContext) -> Target<A> + Send + Sync;

/// An interface whose methods a service can have. `#[umbel::actor(service)]` implements it.
#[diagnostic::on_unimplemented(
    message = "a service cannot have the methods of `{Self}`",
    note = "write `#[umbel::actor(service)]`"
)]
pub trait Serve: Interface {
    /// Registers the methods of the service.
    fn methods(methods: Methods<Served<Self>>) -> Methods<Served<Self>>;

    /// Passes a call to [`Outlet::send`]. Returns `None` if its method is local.
    fn send(call: Self::Calls, service: Outlet<'_>) -> Option<Sending<'_>>;
}

/// The arguments of a method of `A` that are also the request of a service.
pub trait ServedMethod<A: Interface>:
    methods::Method<A, Returns: ServedReturns<Ok = <Self as Method>::Answer>> + Method
{
    /// Converts the answer of the method to that of a service. An error travels in the
    /// [details](Failure::details) of a failure, unless it is a [`Failure`] itself.
    ///
    /// # Errors
    /// Returns the error of the method.
    fn outcome(answer: <Self::Returns as Returns>::Answer) -> Result<Self::Answer, Failure> {
        Self::Returns::split(answer).map_err(failure::<A, Self>)
    }
}

/// The kind of answer that a service can return.
pub trait ServedReturns: Returns<Err: Serialize + DeserializeOwned> {}

impl<R: Returns<Err: Serialize + DeserializeOwned>> ServedReturns for R {}

/// A value that a service can return.
#[diagnostic::on_unimplemented(
    message = "a service returns `{Self}`, so it needs `Clone`, `Serialize` and `Deserialize`",
    note = "if the service does not need the method, mark it `#[local]`"
)]
pub trait ServedAnswer: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static> ServedAnswer for T {}

/// The way of one call from a handle into a service.
#[derive(Debug)]
pub struct Outlet<'a> {
    service: &'a ServiceHandle,
    options: CallOptions,
}

/// A call that runs through a service.
pub type Sending<'a> = BoxFuture<'a, Result<(), Error>>;

/// Returns the host of a service that passes each call to the handle that `choose` returns.
///
/// `choose` gets the call's context, so the caller's identity can select an entity. An ask whose outcome
/// is unknown is [`Executed::Unknown`](crate::Executed::Unknown) for the caller.
pub fn serve<A: Serve, H: AsRef<Target<A>>>(
    name: impl Into<Arc<str>>,
    choose: impl Fn(&CallContext) -> H + Send + Sync + 'static,
) -> ServiceHost<Served<A>> {
    let choose: Arc<Choose<A>> = Arc::new(move |call| choose(call).as_ref().clone());
    ServiceHost::new(name, move || Served(choose.clone()))
}

impl<A: Serve> Service for Served<A> {
    fn methods(mut methods: Methods<Self>) -> Methods<Self> {
        methods.are_forwarded = true;
        A::methods(methods)
    }
}

impl<A: Serve, M: ServedMethod<A>> Handle<M> for Served<A> {
    async fn handle(&self, request: M, call: &CallContext) -> Result<M::Answer, Failure> {
        let target = self.0(call);
        let within = call.remaining().min(target.deadline().unwrap_or(Duration::MAX));
        Call::new(&target, request).within(within).await.map_err(|why| match why {
            Error::Failed(why) | Error::Classified(why, _) => failure::<A, M>(why),
            why if why.was_not_handled() => Failure::unhandled(&why),
            why => Failure::unexpected(&why),
        })
    }
}

impl<'a> Outlet<'a> {
    /// Calls the service, and answers the caller with the value or the error of the method.
    pub fn send<A: Interface, M: ServedMethod<A>>(
        self,
        request: M,
        responder: Responder<A, M>,
    ) -> Sending<'a> {
        Box::pin(async move {
            let result = match self.service.call_with(self.options, request).await {
                Ok(answer) => Ok(answer),
                Err(why) => Err(own_error(&why).ok_or_else(|| error(why))?),
            };
            responder.send_result(result);
            Ok(())
        })
    }
}

impl ServiceHandle {
    /// Returns a target whose calls go to this service. `AccountRef::service` wraps it in a handle.
    #[must_use]
    pub fn target<A: Serve>(&self) -> Target<A> {
        self.target_with(CallOptions::new())
    }

    /// Returns a target whose calls all have these options, such as the header of a tenant.
    /// `AccountRef::from` wraps it in a handle. With [`CallOptions::id`], use it for one call only.
    #[must_use]
    pub fn target_with<A: Serve>(&self, options: CallOptions) -> Target<A> {
        Target::routed(Arc::new(Through(self.clone(), options)))
    }
}

/// The route through a service.
struct Through(ServiceHandle, CallOptions);

impl<A: Serve> Route<Invocation<A>> for Through {
    fn send(
        &self,
        call: Invocation<A>,
        _: Option<Asking>,
        within: Option<Duration>,
    ) -> Sending<'_> {
        let name = name_of(&call);
        let options = within.into_iter().fold(self.1.clone(), CallOptions::deadline);
        A::send(call.0, Outlet { service: &self.0, options }).unwrap_or_else(|| {
            Box::pin(async move { Err(Error::Unsupported(format!("{name} is `#[local]`"))) })
        })
    }

    fn try_send(&self, _: Invocation<A>) -> Result<(), Error> {
        Err(Error::Unsupported("a call of a service has to wait: use `tell`".to_owned()))
    }

    fn system(&self) -> &System {
        self.0.system()
    }

    fn path(&self) -> Result<EntityPath, String> {
        Err(format!("the handle of {self} has middleware, and stays on its node: send the name"))
    }
}

/// Converts the error of a method. One that may be an outage has the same effect as after `?` into a [`Failure`].
pub(crate) fn failure<A: Interface, M: methods::Method<A, Returns: ServedReturns>>(
    why: ErrOf<A, M>,
) -> Failure {
    let any: &dyn Any = &why;
    if let Some(failure) = any.downcast_ref::<Failure>() {
        return failure.clone();
    }
    let answer = Failure::new(why.to_string()).with_details(&why);
    // The details stay, because a caller may read them as JSON.
    if let Some(json) = &answer.details
        && let Some(why) = damage(&why, json.as_bytes())
    {
        tracing::warn!(
            target: "umbel::service", interface = A::NAME, why,
            "an error changes on its way to the caller, unless that reads it as JSON",
        );
    }
    if !any.downcast_ref().is_none_or(ErrorChain::is_unexpected) {
        return answer;
    }
    match M::error_in(M::Returns::join(Err(why))) {
        Some(report) => answer.classified(report),
        None => answer,
    }
}

/// Returns the error that the method has returned, if the call has failed because of one.
fn own_error<E: DeserializeOwned + 'static>(why: &CallError) -> Option<E> {
    let CallError::Failed(failure) = why else { return None };
    let is_answer = !failure.is_transient && !failure.is_unexpected();
    let own: Box<dyn Any> = Box::new(is_answer.then(|| failure.clone()));
    own.downcast::<Option<E>>().map_or_else(|_| failure.details(), |own| *own)
}

fn error(why: CallError) -> Error {
    match why {
        CallError::NoSuchMethod { .. } | CallError::BadRequest { .. } => {
            Error::Unsupported(why.to_string())
        }
        _ if class_of_call(&why) == ErrorClass::NotExecuted => {
            Error::Service(ServiceError::unhandled(why))
        }
        _ => Error::Service(ServiceError::new(why)),
    }
}

impl fmt::Display for Through {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "service {}", self.0.name())
    }
}

impl<A: Interface> fmt::Debug for Served<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Served").field(&A::NAME).finish()
    }
}
