//! The calls that store an event.

use futures_util::future::BoxFuture;
use umbel_actors::__private::rendezvous::place;
use umbel_database::sqlx::{self, AnyConnection, PgConnection};
use umbel_durable::__private::Publication;
use umbel_durable::{Durable, Letter, Turn};

use super::entry::{Body, NO_KEY, encode};
use super::event::StoredEvent;
use super::topic::{Recorder, Topic};
use crate::app::App;

/// The call with which the [`Turn`] of a durable actor publishes a [`StoredEvent`].
pub trait Publish {
    /// Stores an event with the commit of this turn. The turn fails if the event or its key cannot be stored.
    ///
    /// After a [purge](umbel_durable::Actors::purge) of this actor, the subscribers still get the event. It is then
    /// erased, also from their dead letters.
    fn publish<E: StoredEvent>(&mut self, event: E);
}

impl<A: Durable> Publish for Turn<A> {
    fn publish<E: StoredEvent>(&mut self, event: E) {
        // Outside an application, the mail waits until a subscriber runs the topic.
        if let Ok(app) = self.resource::<App>() {
            Topic::of::<E>().run(&app);
        }
        Publication::send(self, letter(&event), E::KEEP);
    }
}

impl App {
    /// Stores an event on a connection to the application's database, so that it commits with the caller's
    /// transaction. It does not wait for subscribers. The event belongs to no actor, so no purge erases it.
    ///
    /// # Errors
    /// Returns the error of the statement, or [`sqlx::Error::Encode`] if the event or its key cannot be stored.
    pub fn publish_in<'a, E: StoredEvent>(
        &self,
        connection: &'a mut AnyConnection,
        event: E,
    ) -> BoxFuture<'a, Result<(), sqlx::Error>> {
        Topic::of::<E>().run(self);
        self.store().tell_in(connection, letter(&event))
    }

    /// Stores an event as [`publish_in`](Self::publish_in) does, on a connection of sqlx's native driver for
    /// PostgreSQL.
    ///
    /// # Errors
    /// Also returns [`sqlx::Error::Configuration`] if the connection leads to another database or schema.
    pub fn publish_in_pg<'a, E: StoredEvent>(
        &self,
        connection: &'a mut PgConnection,
        event: E,
    ) -> BoxFuture<'a, Result<(), sqlx::Error>> {
        Topic::of::<E>().run(self);
        self.store().tell_in_pg(connection, letter(&event))
    }
}

fn letter<E: StoredEvent>(event: &E) -> Letter {
    match encode(event) {
        Ok(json) => {
            let hash = || format!("{NO_KEY}{:016x}", place(json.as_bytes()));
            let key = event.key().unwrap_or_else(hash);
            Letter::to::<Recorder<E>>(&key, &Body::Event(json))
        }
        Err(why) => Letter::invalid(format!("cannot publish to `{}`: {why}", E::TOPIC)),
    }
}
