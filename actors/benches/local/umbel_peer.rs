//! umbel's actors, of both traits.

use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::simple::{self, ActorResult, Context};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Message, Reply, System};

use crate::harness::Latencies;
use crate::peer::{Peer, Tally};

/// An actor of `umbel_actors::simple::Actor`.
#[derive(Clone)]
pub(crate) struct Umbel(umbel_actors::Address<Note>);

/// A managed actor of ractor's trait.
#[derive(Clone)]
pub(crate) struct OfRactor(Umbel);

/// The messages of both actors.
#[derive(Message)]
pub(crate) enum Note {
    Tell(Option<Instant>),
    Ask(u64, Reply<u64>),
    Report(Reply<Latencies>),
}

impl Tally {
    fn take(&mut self, note: Note) {
        match note {
            Note::Tell(timed) => self.count(timed),
            Note::Ask(number, reply) => reply.send(number + 1),
            Note::Report(reply) => reply.send(self.report()),
        }
    }
}

impl simple::Actor for Tally {
    type Message = Note;

    async fn handle(&mut self, note: Note, _: &mut Context<Self>) -> ActorResult {
        self.take(note);
        Ok(())
    }
}

struct Counter;

impl Actor for Counter {
    type Msg = Note;
    type State = Tally;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Note>, (): ()) -> Result<Tally, ActorProcessingErr> {
        Ok(Tally::default())
    }

    async fn handle(
        &self,
        _: ActorRef<Note>,
        note: Note,
        tally: &mut Tally,
    ) -> Result<(), ActorProcessingErr> {
        tally.take(note);
        Ok(())
    }
}

impl Peer for Umbel {
    type Environment = System;

    fn environment() -> System {
        System::builder("bench").seed(1).start()
    }

    async fn start(system: &System) -> Self {
        Self(system.start(Tally::default()).await.expect("it starts"))
    }

    async fn tell(&self, timed: Option<Instant>) {
        self.0.tell(Note::Tell(timed)).await.expect("the actor is running");
    }

    async fn ask(&self, number: u64) -> u64 {
        self.0.ask(|reply| Note::Ask(number, reply)).await.expect("it answers")
    }

    async fn report(&self) -> Latencies {
        self.0.ask_within(Duration::MAX, Note::Report).await.expect("it answers")
    }

    async fn end(system: System, _: Vec<Self>) {
        system.shutdown(Duration::from_secs(60)).await;
    }
}

impl Peer for OfRactor {
    type Environment = System;

    fn environment() -> System {
        Umbel::environment()
    }

    async fn start(system: &System) -> Self {
        Self(Umbel(system.spawn(Counter, ()).await.expect("it starts")))
    }

    async fn tell(&self, timed: Option<Instant>) {
        self.0.tell(timed).await;
    }

    async fn ask(&self, number: u64) -> u64 {
        self.0.ask(number).await
    }

    async fn report(&self) -> Latencies {
        self.0.report().await
    }

    async fn end(system: System, _: Vec<Self>) {
        Umbel::end(system, Vec::new()).await;
    }
}
