//! Durable actors with methods: the items behind `#[umbel::actor(durable)]`.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::__private::methods::{Asking, EntityPath, ErrorReport, Route};
use umbel_actors::System;
use umbel_actors::methods::{
    Call, Deduplicates, Error, Interface, Invocation, Method, RemoteReturns, Responder, Target,
};

use crate::DurableError;
use crate::actors::{Actors, decode_answer};
use crate::client::{Client, Draft};
use crate::durable::{Durable, Failure};
use crate::json::{self, Json};
use crate::letter::Letter;
use crate::limits::REQUEST_DEADLINE;
use crate::turn::Turn;

/// A durable actor whose messages are its methods. `#[umbel::actor(durable)]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no durable actor with methods",
    note = "write `#[umbel::actor(durable)]` above its `impl` block"
)]
pub trait DurableMethods: Durable<Answer = Json> + Deduplicates {
    /// Separates a call into its stored message and the way back to its caller.
    fn split(call: Self::Calls) -> (Self::Message, Answerer);
}

/// The way from a stored answer to the caller of a method.
pub struct Answerer(Option<Box<Deliver>>);

type Deliver = dyn FnOnce(&str) -> Result<(), DurableError> + Send;

/// The route to one durable actor. In a turn it has no client, and only addresses letters.
struct Reference<A> {
    client: Option<Client>,
    system: System,
    key: Box<str>,
    within: Duration,
    actor: PhantomData<fn(A)>,
}

impl Answerer {
    /// Creates the way to the caller of the method `M`.
    #[must_use]
    pub fn new<A: Interface, M: Method<A, Returns: RemoteReturns>>(
        responder: Responder<A, M>,
    ) -> Self {
        if responder.is_told() {
            return Self(None);
        }
        Self(Some(Box::new(|json| decode_answer(json).map(|result| responder.send_result(result)))))
    }
}

/// Converts the value that a method has returned to the answer of its turn.
///
/// Any `Err` undoes the turn. A [`Failure`] fails it, and any other error is the answer: see [`Turn::refuse`].
/// Unlike the attribute, this function does not look into a [`Value`](umbel_actors::methods::Value), and does
/// not know the failures of services.
///
/// # Errors
/// Returns the method's [`Failure`], and fails if JSON cannot hold the value.
pub fn answer<R: RemoteReturns, A: Durable>(
    value: R::Answer,
    turn: &mut Turn<A>,
) -> Result<Json, Failure> {
    answer_by::<R, A>(value, turn, |answer| {
        let why = R::split(answer).err()?;
        Some(match (&why as &dyn Any).downcast_ref::<Failure>() {
            Some(failure) => ErrorReport::of_retryable(failure),
            None => ErrorReport::new(&why),
        })
    })
}

/// Converts a value as [`answer`] does. `error_in` finds its error, and any retryable one fails the turn.
#[doc(hidden)]
pub fn answer_by<R: RemoteReturns, A: Durable>(
    value: R::Answer,
    turn: &mut Turn<A>,
    error_in: fn(R::Answer) -> Option<ErrorReport>,
) -> Result<Json, Failure> {
    // A method that cannot fail also stores a `Result`, so that a later version of it may fail.
    let result = R::split(value);
    let json = Json::new(&result);
    match error_in(R::join(result)) {
        Some(why) if why.is_retryable => return Err(Failure::new(why)),
        Some(why) => turn.refuse(why),
        None => {}
    }
    json.map_err(|why| Failure::new(format!("the answer cannot be stored: {why}")))
}

pub(crate) fn handle<A: DurableMethods>(actors: &Actors<A>, key: &str) -> A::Handle {
    let (system, client) = (actors.client.shared.system.clone(), Some(actors.client.clone()));
    Reference::<A> { client, system, key: key.into(), within: actors.within, actor: PhantomData }
        .handle()
}

pub(crate) fn addressee<A: DurableMethods>(system: &System, key: &str) -> A::Handle {
    let (system, within) = (system.clone(), REQUEST_DEADLINE);
    Reference::<A> { client: None, system, key: key.into(), within, actor: PhantomData }.handle()
}

impl<A: DurableMethods, M: Method<A>> From<Call<'_, A, M>> for Letter {
    fn from(call: Call<'_, A, M>) -> Self {
        match call.path() {
            Ok(path) => {
                Self::to::<A>(&String::from_utf8_lossy(&path.key), &A::split(call.message().0).0)
            }
            Err(why) => Self(Err(why)),
        }
    }
}

impl<A: DurableMethods> Reference<A> {
    fn handle(self) -> A::Handle {
        Target::routed(Arc::new(self)).into()
    }

    fn request<'a>(
        &'a self,
        id: Option<&'a str>,
        call: Invocation<A>,
        within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        let (message, Answerer(deliver)) = A::split(call.0);
        let is_tell = deliver.is_none();
        let draft =
            Draft { key: &self.key, id, message: json::encode("message", &message), is_tell };
        Box::pin(async move {
            let client = self.client.as_ref().ok_or_else(|| {
                DurableError::Invalid(format!(
                    "a turn cannot wait for {self}: pass the call to `turn.send`"
                ))
            })?;
            let answer = client.call(draft, within.unwrap_or(self.within)).await?;
            Ok(deliver.map_or(Ok(()), |deliver| deliver(&answer))?)
        })
    }
}

impl<A: DurableMethods> Route<Invocation<A>> for Reference<A> {
    fn send(
        &self,
        call: Invocation<A>,
        _: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        self.request(None, call, within)
    }

    fn send_once<'a>(
        &'a self,
        id: &'a str,
        call: Invocation<A>,
        _: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        self.request(Some(id), call, within)
    }

    fn deadline(&self) -> Duration {
        self.within
    }

    fn try_send(&self, _: Invocation<A>) -> Result<(), Error> {
        Err(Error::Unsupported(format!(
            "a call to the durable actor {self} is stored, which needs `tell`"
        )))
    }

    fn system(&self) -> &System {
        &self.system
    }

    fn path(&self) -> Result<EntityPath, String> {
        Ok(EntityPath { name: A::KIND.into(), key: self.key.as_bytes().into() })
    }
}

impl<A: Durable> fmt::Display for Reference<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", A::KIND, self.key)
    }
}

impl fmt::Debug for Answerer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answerer")
    }
}
