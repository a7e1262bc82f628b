//! The actors of these tests.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Message, Reply};
use umbel_ownership::{Entity, EntityContext, Kind};

/// The argument is true for an actor that fails at each start.
pub(crate) const SCOUT: Kind<bool, Order> = Kind::new("scout");

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(crate) enum Order {
    /// Asks for the node and the epoch.
    Where(Reply<(String, u64)>),
    /// Passes a `Where` on.
    Forward(Address<Order>, Reply<(String, u64)>),
    Hang(Reply<()>),
    Fail,
    Work(Duration),
    Stop,
}

#[derive(Default)]
pub(crate) struct Scout(pub(crate) bool);

impl Actor for Scout {
    type Message = Order;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        if self.0 { Err("no map".into()) } else { Ok(()) }
    }

    async fn handle(&mut self, order: Order, context: &mut Context<Self>) -> ActorResult {
        match order {
            Order::Where(reply) => {
                reply.send((context.system().name().to_owned(), context.epoch().unwrap_or(0)))
            }
            Order::Forward(other, reply) => drop(other.tell(Order::Where(reply)).await),
            Order::Hang(_reply) => std::future::pending().await,
            Order::Work(time) => tokio::time::sleep(time).await,
            Order::Fail => return Err("as ordered".into()),
            Order::Stop => context.stop(),
        }
        Ok(())
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(crate) enum Note {
    /// Appends a number. The text only makes the message larger.
    Add(u64, String),
    AddAfter(Duration, u64),
    Read(Reply<Vec<u64>>),
    Panic(Reply<()>),
    Stop,
}

pub(crate) fn add(number: u64) -> Note {
    Note::Add(number, String::new())
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct List(Vec<u64>);

impl Entity for List {
    type Key = u64;
    type Message = Note;

    fn handle(&mut self, note: Note, context: &mut EntityContext<'_, Self>) {
        match note {
            Note::Add(number, _) => self.0.push(number),
            Note::AddAfter(delay, number) => {
                context.wait(tokio::time::sleep(delay), move |list, (), _| list.0.push(number))
            }
            Note::Read(reply) => reply.send(self.0.clone()),
            Note::Panic(_reply) => panic!("as ordered"),
            Note::Stop => context.stop(),
        }
    }
}
