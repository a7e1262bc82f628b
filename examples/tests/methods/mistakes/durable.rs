//! Mistakes in durable actors.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::durable::Turn;
use umbel::{Context, Reply};

struct Plain;
#[umbel::actor]
impl Plain {
    pub fn get(&self) {}
    pub fn put(&self, turn: &mut Turn<Self>) {} //~ write `#[umbel::actor(durable)]`
}

#[derive(Default, Serialize, Deserialize)]
struct Order;
#[umbel::actor(durable, remote)] //~ remove all other options but `name`
impl Order {
    fn started(&mut self) {} //~ a durable actor has no hooks
    pub fn get(&self) {}
    pub fn failed(&mut self, reason: String) {} //~ a durable actor has no hooks
    pub fn place(&mut self, context: &Context<Self>) {} //~ take `&mut Turn<Self>`
    pub fn pay(&mut self, reply: Reply<u8>) {} //~ return the answer
}

#[umbel::actor(durable)] //~ without parameters
trait Stock<T> {
    fn get(&self);
}

#[umbel::actor(durable, name = "till")] //~ write `name` there
trait Till {
    fn get(&self);
}

#[umbel::actor]
trait Volatile {
    fn get(&self);
}

#[derive(Default, Serialize, Deserialize)]
struct Shelf;
#[rustfmt::skip]
#[umbel::actor(durable)]
impl Volatile for Shelf { //~ and above the trait
    fn get(&self) {}
}

#[derive(Default)]
struct Unstored;
#[rustfmt::skip]
#[umbel::actor(durable)]
impl Unstored { //~ Serialize
    pub fn get(&self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Table;
#[umbel::actor(durable, service)]
impl Table {
    pub fn get(&self, key: String) {} //~ `key` is the key of the actor
}

struct Bell;
#[umbel::actor(event = u8)] //~ add the option `durable`
impl Bell {
    pub fn get(&self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Diary;
#[umbel::actor(durable, event = u8)]
impl Diary {
    pub fn events(&self) {} //~ rename this one
}

#[umbel::actor(durable)]
trait Meter {
    fn get(&self);
}

#[derive(Default, Serialize, Deserialize)]
struct Dial;
#[umbel::actor(durable, event = u8)] //~ above the trait
impl Meter for Dial {
    fn get(&self) {}
}

#[derive(Serialize)]
struct Written;
#[derive(Default, Serialize, Deserialize)]
struct Printer;
#[umbel::actor(durable, event = Written)] //~ Deserialize
impl Printer {
    pub fn get(&self) {}
}

async fn calls(plain: PlainRef, order: OrderRef) {
    let _ = plain.get().once("id"); //~ only an actor with `#[umbel::actor(durable)]` has `once`
    let _ = plain.get().with_position(); //~ is no durable actor
    order.get().after(Duration::ZERO); //~ set a reminder by `turn.remind`
}
