//! A reply that an actor has passed on to another node never says that its request was not handled.

use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, AskError, Message, Reply};
use umbel_testkit::cluster::Cluster;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Pay(Reply<()>);

/// An actor that passes each reply on, if it has a next one.
struct Till(Option<Address<Pay>>);

impl Actor for Till {
    type Message = Pay;

    async fn handle(&mut self, pay: Pay, _: &mut Context<Self>) -> ActorResult {
        Ok(self.0.as_ref().ok_or("there is no next actor")?.tell(pay).await?)
    }
}

#[tokio::test]
async fn when_the_next_actor_has_ended_the_caller_on_either_node_gets_dropped() {
    let cluster = Cluster::new();
    let a = cluster.node("a", None).await;
    let b = cluster.node("b", Some(&a)).await;
    let printer = b.system().start(Till(None)).await.unwrap();
    b.register("printer", &printer).await.unwrap();
    let printer_from_a = a.resolve::<Pay>("printer").await.unwrap();
    let till = a.system().start(Till(Some(printer_from_a.clone()))).await.unwrap();
    a.register("till", &till).await.unwrap();
    let ended = printer.watch();
    printer.stop();
    ended.await;
    assert_eq!(printer_from_a.ask(Pay).await, Err(AskError::NoSuchActor), "it was not passed on");
    for till in [till, b.resolve("till").await.unwrap()] {
        assert_eq!(till.ask(Pay).await, Err(AskError::Dropped), "{till}");
    }
}
