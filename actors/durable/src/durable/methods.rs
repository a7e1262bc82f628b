//! Durable actors with methods: the items behind `#[umbel::actor(durable)]`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::__private::methods::{Asking, EntityPath, Route};
use umbel_actors::System;
use umbel_actors::methods::{Call, Deduplicates, Error, Invocation, Method, Target};

use super::Durable;
use super::answer::{Answerer, Json};
use super::letter::Letter;
use crate::client::{Client, Draft};
use crate::limits::REQUEST_DEADLINE;
use crate::{DurableError, json};

/// A durable actor whose messages are its methods. `#[umbel::actor(durable)]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no durable actor with methods",
    note = "write `#[umbel::actor(durable)]` above its `impl` block"
)]
pub trait DurableMethods: Durable<Answer = Json> + Deduplicates {
    /// Separates a call into its stored message and the way back to its caller.
    fn split(call: Self::Calls) -> (Self::Message, Answerer);
}

/// The route to one durable actor. In a turn it has no client, and only addresses letters.
pub(crate) struct Reference {
    client: Option<Client>,
    system: System,
    kind: &'static str,
    key: Box<str>,
    within: Duration,
}

/// A call of any type.
struct Encoded {
    message: Result<Arc<str>, String>,
    answerer: Answerer,
}

impl Encoded {
    fn new<A: DurableMethods>(call: Invocation<A>) -> Self {
        let (message, answerer) = A::split(call.0);
        Self { message: json::encode("message", &message), answerer }
    }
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

impl Reference {
    pub(crate) fn new(client: &Client, key: &str, within: Duration) -> Self {
        let addressee = Self::in_turn(&client.shared.system, client.kind, key);
        Self { client: Some(client.clone()), within, ..addressee }
    }

    pub(super) fn in_turn(system: &System, kind: &'static str, key: &str) -> Self {
        Self {
            client: None,
            system: system.clone(),
            kind,
            key: key.into(),
            within: REQUEST_DEADLINE,
        }
    }

    pub(crate) fn handle<A: DurableMethods>(self) -> A::Handle {
        Target::<A>::routed(Arc::new(self)).into()
    }

    fn request<'a>(
        &'a self,
        id: Option<&'a str>,
        Encoded { message, answerer: Answerer(deliver) }: Encoded,
        within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        let draft = Draft { key: &self.key, id, message, is_tell: deliver.is_none() };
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

impl<A: DurableMethods> Route<Invocation<A>> for Reference {
    fn send(
        &self,
        call: Invocation<A>,
        _: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        self.request(None, Encoded::new(call), within)
    }

    fn send_once<'a>(
        &'a self,
        id: &'a str,
        call: Invocation<A>,
        _: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        self.request(Some(id), Encoded::new(call), within)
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
        Ok(EntityPath { name: self.kind.into(), key: self.key.as_bytes().into() })
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.key)
    }
}
