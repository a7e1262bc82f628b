//! The order of a large and a small message of one sender, if different tasks pass them to the link.

use tokio::time::sleep;
use umbel_actors::Address;
use umbel_actors::simple::{Actor, ActorResult, Context};

use crate::actors::{Note, add};
use crate::cluster::{Cluster, SECOND};

#[derive(Default)]
struct Receiver(Vec<u64>);

impl Actor for Receiver {
    type Message = Note;

    async fn handle(&mut self, note: Note, _: &mut Context<Self>) -> ActorResult {
        match note {
            Note::Add(number, _) => self.0.push(number),
            Note::AddAfter(delay, _) => sleep(delay).await,
            Note::Read(reply) => reply.send(std::mem::take(&mut self.0)),
            Note::Panic(_) | Note::Stop => {}
        }
        Ok(())
    }
}

/// An actor that tells a large message in `started`, and then passes all messages on.
struct Relay(Address<Note>);

impl Actor for Relay {
    type Message = Note;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        Ok(self.0.tell(large(0)).await?)
    }

    async fn handle(&mut self, note: Note, _: &mut Context<Self>) -> ActorResult {
        Ok(self.0.tell(note).await?)
    }
}

fn large(number: u64) -> Note {
    Note::Add(number, "x".repeat(1 << 20))
}

#[tokio::test(start_paused = true)]
async fn a_large_tell_that_was_held_back_during_a_move_is_not_overtaken() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    let on_b = b.owned.singleton("receiver", Receiver::default).await.unwrap();
    on_b.ask(Note::Read).await.unwrap();
    a.owned.singleton("receiver", Receiver::default).await.unwrap();
    let receiver = c.owned.find::<Note>("receiver").await.unwrap().unwrap();
    on_b.tell(Note::AddAfter(3 * SECOND, 0)).await.unwrap();
    let send = async {
        sleep(SECOND).await;
        receiver.tell(large(1)).await.unwrap();
        // A request is not held back, so its own task sends it.
        receiver.ask(Note::Read).await.unwrap()
    };
    let ((), numbers) = tokio::join!(b.leave(), send);
    assert_eq!(numbers, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_large_tell_from_started_is_overtaken_neither_by_its_actor_nor_by_the_starting_task() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    a.owned.singleton("receiver", Receiver::default).await.unwrap();
    let receiver = b.owned.find::<Note>("receiver").await.unwrap().unwrap();
    receiver.ask(Note::Read).await.unwrap();
    for is_relayed in [false, true] {
        let relay = b.node.system().start(Relay(receiver.clone())).await.unwrap();
        let next = if is_relayed { &relay } else { &receiver };
        next.tell(add(1)).await.unwrap();
        assert_eq!(next.ask(Note::Read).await, Ok(vec![0, 1]), "relayed: {is_relayed}");
    }
}
