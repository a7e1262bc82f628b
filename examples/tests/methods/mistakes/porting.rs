//! Habits from other libraries, with messages that are written by hand.

use umbel::{Actor, ActorResult, Address, Context, Message, Node, System};

#[derive(Message)]
struct Add(u8);

struct Counter;
impl Actor for Counter {
    type Message = Add;
    async fn handle(&mut self, _: Add, _: &mut Context<Self>) -> ActorResult { Ok(()) }
}

async fn not_remote(node: Node, counter: Address<Add>) {
    let _ = node.register("counter", &counter).await; //~ `#[message(remote)]`
}

struct Underived;
struct Other;
impl Actor for Other {
    type Message = Underived; //~ write `#[derive(umbel::Message)]`
    async fn handle(&mut self, _: Underived, _: &mut Context<Self>) -> ActorResult { Ok(()) }
}

async fn ask_with_a_message(counter: Address<Add>) {
    let _: Result<u8, _> = counter.ask(Add(1)).await; //~ `ask(|reply| Counter::Add(1, reply))`
}

struct Holder {
    counter: Address<Counter>, //~ an `Address` names the type of the messages
}

async fn spawn(system: System) {
    let _ = system.spawn( //~
        Counter, //~ write `system.start(actor)`
        (), //~
    ).await; //~
}
