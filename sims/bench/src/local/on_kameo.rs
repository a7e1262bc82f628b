//! The workloads on kameo's actors, with its default mailbox.

use kameo::Actor;
use kameo::actor::{ActorRef, Spawn};
use kameo::error::Infallible;
use kameo::message::{Context, Message};

use super::host::{Host, Next, Role};

pub(super) struct KameoHost;

pub(super) struct Hosted<R>(R);

struct Tell<M>(M);

struct Ask(u64);

impl<R: Role<KameoHost>> Actor for Hosted<R> {
    type Args = Self;
    type Error = Infallible;

    async fn on_start(actor: Self, _: ActorRef<Self>) -> Result<Self, Infallible> {
        Ok(actor)
    }
}

impl<R: Role<KameoHost>> Message<Tell<R::Message>> for Hosted<R> {
    type Reply = ();

    async fn handle(&mut self, tell: Tell<R::Message>, context: &mut Context<Self, ()>) {
        if self.0.handle(tell.0, &KameoHost).await == Next::Stop {
            context.stop();
        }
    }
}

impl<R: Role<KameoHost>> Message<Ask> for Hosted<R> {
    type Reply = u64;

    async fn handle(&mut self, ask: Ask, _: &mut Context<Self, u64>) -> u64 {
        self.0.answer(ask.0)
    }
}

impl Host for KameoHost {
    type Address<R: Role<Self>> = ActorRef<Hosted<R>>;

    fn new() -> Self {
        Self
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        Hosted::spawn(Hosted(role))
    }

    async fn ask<R: Role<Self>>(to: &Self::Address<R>, number: u64) -> u64 {
        to.ask(Ask(number)).await.expect("it answers")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.tell(Tell(message)).await.expect("the actor is running");
    }
}
