//! Durable actors behind a service. A request has the key of its actor, and takes effect once for each id.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::methods::{self, Call, Deduplicates, DurableError, Error, Interface, Target};

use crate::call::CallContext;
use crate::error::CallError;
use crate::failure::Failure;
use crate::host::{HostOptions, ServiceHost};
use crate::method::Method;
use crate::payload::Payload;
use crate::served::{ServedReturns, failure};
use crate::service::{Entry, Execute, Methods, Outcome, Service, bad_request};

/// The default number of workers. They only wait, and the turns of many actors share one commit.
const WORKERS: usize = 128;

/// A service that passes each request to the durable actor with its key. `umbel::durable::serve` creates its host.
pub struct Keyed<A: Interface>(Arc<Find<A>>);

type Find<A> = dyn Fn(&str) -> Target<A> + Send + Sync;

/// A durable interface whose methods a service can have. `#[umbel::actor(durable, service)]` implements it.
#[diagnostic::on_unimplemented(
    message = "a service cannot have the methods of `{Self}`",
    note = "write `#[umbel::actor(durable, service)]`"
)]
pub trait ServeKeyed: Deduplicates {
    /// Registers the methods of the service.
    fn methods(methods: Methods<Keyed<Self>>) -> Methods<Keyed<Self>>;
}

/// A request with a key and the arguments of a method of `A`.
pub trait KeyedMethod<A: Interface>: Method {
    /// False if the method can only read the state. Its answer is then not stored.
    const HAS_EFFECTS: bool;

    /// The request without its key.
    type Arguments: methods::Method<A, Returns: ServedReturns<Ok = <Self as Method>::Answer>>;

    /// Returns the key and the arguments.
    fn split(self) -> (String, Self::Arguments);
}

impl<A: ServeKeyed> Keyed<A> {
    /// Returns the host of the service. `find` returns the actor with a key.
    #[doc(hidden)]
    pub fn host(
        name: Arc<str>,
        find: impl Fn(&str) -> Target<A> + Send + Sync + 'static,
    ) -> ServiceHost<Self> {
        let find: Arc<Find<A>> = Arc::new(find);
        ServiceHost::new(name, move || Self(find.clone()))
            .options(HostOptions { workers: WORKERS, ..HostOptions::default() })
    }
}

impl<A: ServeKeyed> Service for Keyed<A> {
    fn methods(mut methods: Methods<Self>) -> Methods<Self> {
        methods.are_forwarded = true;
        A::methods(methods)
    }
}

impl<A: ServeKeyed> Methods<Keyed<A>> {
    /// Adds a method. Unlike one of [`Methods::on`], it can report that a request was not executed.
    #[doc(hidden)]
    #[must_use]
    pub fn on_keyed<M: KeyedMethod<A>>(self) -> Self {
        self.add(Entry { name: M::NAME, execute: Execute::One(execute::<A, M>) })
    }
}

fn execute<A: ServeKeyed, M: KeyedMethod<A>>(
    service: &Keyed<A>,
    context: CallContext,
    request: Payload,
) -> BoxFuture<'_, Outcome> {
    Box::pin(async move {
        let (key, arguments) = request.take::<M>().map_err(bad_request::<M>)?.split();
        let target = service.0(&key);
        let call = Call::new(&target, arguments).within(context.remaining());
        let answer = if M::HAS_EFFECTS { call.once(context.id).await } else { call.await };
        answer
            .map(Payload::answer)
            .map_err(|why| call_error(why.map(failure::<A, M::Arguments>), &context))
    })
}

/// Converts an error, and keeps what it says about the effect of the request.
fn call_error(why: Error<Failure>, context: &CallContext) -> CallError {
    let CallContext { service, method, begun, .. } = context;
    match why {
        Error::Failed(failure) | Error::Classified(failure, _) => CallError::Failed(failure),
        _ if !why.was_not_handled() => match why {
            Error::Durable(DurableError::Unknown(why)) => CallError::Lost { why },
            _ => CallError::Lost { why: why.to_string() },
        },
        Error::Durable(DurableError::Failed(_)) => CallError::Failed(Failure::unhandled(&why)),
        Error::Durable(DurableError::NotUnique) => {
            CallError::Failed(Failure::new(why.to_string()).code("not_unique"))
        }
        Error::Durable(DurableError::Invalid(_) | DurableError::IdReused) => {
            CallError::BadRequest { method: method.to_string(), why: why.to_string() }
        }
        Error::Durable(DurableError::Unavailable(_)) | Error::Ask(_) => {
            tracing::debug!(target: "umbel::service", %service, %method, %why, "a durable actor is unavailable");
            CallError::Expired { waited: begun.elapsed() }
        }
        _ => {
            CallError::Rejected { by: service.to_string(), why: why.to_string(), again_after: None }
        }
    }
}

impl<A: Interface> fmt::Debug for Keyed<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Keyed").field(&A::NAME).finish()
    }
}
