//! The way from a handle to its durable actor.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use serde::de::DeserializeOwned;
use umbel_actors::__private::methods::{Asking, EntityPath, Route};
use umbel_actors::System;
use umbel_actors::live::{Feed, FeedError, Position, Recorded, Start};
use umbel_actors::methods::{Call, Error, Invocation, Method, Target};

use super::answer::Answerer;
use super::letter::Letter;
use super::methods::DurableInterface;
use crate::DurableError;
use crate::client::{Client, Draft};
use crate::data::json;
use crate::data::limits::REQUEST_DEADLINE;
use crate::feeds::Untyped;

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
    fn new<A: DurableInterface>(call: Invocation<A>) -> Self {
        let (message, answerer) = A::split_call(call.0);
        Self { message: json::encode_message(&message), answerer }
    }
}

impl<A: DurableInterface, M: Method<A>> From<Call<'_, A, M>> for Letter {
    fn from(call: Call<'_, A, M>) -> Self {
        match call.durable_receiver() {
            Ok((kind, key)) => Self::new(kind, &key, Encoded::new(call.message()).message),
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

    pub(crate) fn handle<A: DurableInterface>(self) -> A::Handle {
        Target::<A>::routed(Arc::new(self)).into()
    }

    fn request<'a>(
        &'a self,
        id: Option<&'a str>,
        Encoded { message, answerer: Answerer { deliver, is_pure_read } }: Encoded,
        within: Option<Duration>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        let draft = Draft {
            key: &self.key,
            id,
            message,
            is_tell: deliver.is_none(),
            is_pure_read,
            position: None,
        };
        Box::pin(async move {
            let answer = self.client()?.call(draft, within.unwrap_or(self.within)).await?;
            Ok(deliver.map_or(Ok(()), |deliver| deliver(&answer))?)
        })
    }

    fn request_with_position(
        &self,
        Encoded { message, answerer: Answerer { deliver, .. } }: Encoded,
        within: Duration,
    ) -> BoxFuture<'_, Result<Position, Error>> {
        Box::pin(async move {
            let (answer, position) =
                self.client()?.ask_with_position(&self.key, message, within).await?;
            if let Some(deliver) = deliver {
                deliver(&answer)?;
            }
            Ok(position)
        })
    }

    fn client(&self) -> Result<&Client, DurableError> {
        self.client.as_ref().ok_or_else(|| {
            DurableError::Invalid(format!(
                "a turn cannot wait for {self}: pass the call to `turn.send`"
            ))
        })
    }
}

impl<A: DurableInterface> Route<Invocation<A>> for Reference {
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

    fn ask_with_position(
        &self,
        call: Invocation<A>,
        within: Duration,
    ) -> BoxFuture<'_, Result<Position, Error>> {
        self.request_with_position(Encoded::new(call), within)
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

    fn durable_receiver(&self) -> Option<(&'static str, &str)> {
        Some((self.kind, &self.key))
    }

    fn changes(&self) -> Option<BoxStream<'static, ()>> {
        Some(self.client.as_ref()?.changes(&self.key))
    }

    fn scope(&self) -> usize {
        self.client.as_ref().map_or(0, |it| Arc::as_ptr(&it.shared).addr())
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn path(&self) -> Result<EntityPath, String> {
        Ok(EntityPath { name: self.kind.into(), key: self.key.as_bytes().into() })
    }
}

/// Returns the events of the actor at the end of a handle's route.
#[doc(hidden)]
pub fn events_by<E: DeserializeOwned + 'static>(
    route: Option<&dyn Any>,
    from: Start,
) -> Feed<Recorded<E>> {
    events(route, from).decode()
}

fn events(route: Option<&dyn Any>, from: Start) -> Untyped {
    let why = match route.and_then(|it| it.downcast_ref::<Reference>()) {
        Some(Reference { client: Some(client), key, .. }) => return client.events(key, from),
        Some(actor) => format!("a turn cannot wait for the events of {actor}"),
        None => "only a durable actor has events".into(),
    };
    Untyped::failed(FeedError::Failed(why))
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.key)
    }
}
