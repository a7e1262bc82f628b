//! ractor's actors, without umbel.

use std::time::Duration;

use ractor::rpc::CallResult;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, ActorRuntime, RpcReplyPort};
use tokio::time::Instant;

use crate::harness::Latencies;
use crate::peer::{Peer, Tally};

#[derive(Clone)]
pub(crate) struct Ractor(ractor::ActorRef<Note>);

/// A ractor actor that is called with a timeout.
#[derive(Clone)]
pub(crate) struct RactorWithTimeout(Ractor);

/// A ractor actor that has a parent, as each of umbel's actors has.
#[derive(Clone)]
pub(crate) struct RactorLinked(Ractor);

enum Note {
    Tell(Option<Instant>),
    Ask(u64, RpcReplyPort<u64>),
    Report(RpcReplyPort<Latencies>),
}

impl ractor::Message for Note {}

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
        match note {
            Note::Tell(timed) => tally.count(timed),
            Note::Ask(number, reply) => reply.send(number + 1)?,
            Note::Report(reply) => {
                let _ = reply.send(tally.report());
            }
        }
        Ok(())
    }
}

impl Ractor {
    async fn call(&self, number: u64, timeout: Option<Duration>) -> u64 {
        match self
            .0
            .call(|reply| Note::Ask(number, reply), timeout)
            .await
            .expect("the actor is running")
        {
            CallResult::Success(answer) => answer,
            CallResult::Timeout | CallResult::SenderError => panic!("it answers"),
        }
    }
}

impl Peer for Ractor {
    type Environment = ();

    fn environment() {}

    async fn start((): &()) -> Self {
        Self(Actor::spawn(None, Counter, ()).await.expect("it starts").0)
    }

    async fn tell(&self, timed: Option<Instant>) {
        self.0.cast(Note::Tell(timed)).expect("the actor is running");
    }

    async fn ask(&self, number: u64) -> u64 {
        self.call(number, None).await
    }

    async fn report(&self) -> Latencies {
        self.0.call(Note::Report, None).await.expect("the actor is running").expect("it answers")
    }

    async fn end((): (), all: Vec<Self>) {
        for actor in all {
            actor.0.stop_and_wait(None, None).await.expect("it stops");
        }
    }
}

impl Peer for RactorWithTimeout {
    type Environment = ();

    fn environment() {}

    async fn start((): &()) -> Self {
        Self(Ractor::start(&()).await)
    }

    async fn tell(&self, timed: Option<Instant>) {
        self.0.tell(timed).await;
    }

    async fn ask(&self, number: u64) -> u64 {
        self.0.call(number, Some(umbel_actors::ASK_DEADLINE)).await
    }

    async fn report(&self) -> Latencies {
        self.0.report().await
    }

    async fn end((): (), all: Vec<Self>) {
        Ractor::end((), all.into_iter().map(|peer| peer.0).collect()).await;
    }
}

impl Peer for RactorLinked {
    type Environment = ActorCell;

    fn environment() -> ActorCell {
        ActorRuntime::spawn_instant(None, Counter, ()).expect("it starts").0.get_cell()
    }

    async fn start(parent: &ActorCell) -> Self {
        let started = Actor::spawn_linked(None, Counter, (), parent.clone()).await;
        Self(Ractor(started.expect("it starts").0))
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

    async fn end(parent: ActorCell, _: Vec<Self>) {
        parent.stop_and_wait(None, None).await.expect("it stops");
    }
}
