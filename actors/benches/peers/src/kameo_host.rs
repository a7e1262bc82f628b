//! The workloads on kameo's actors, with its default mailbox.

use kameo::Actor;
use kameo::actor::{ActorRef, Spawn};
use kameo::error::Infallible;
use kameo::message::{Context, Message};

use crate::host::{Host, Next, Role};

pub(crate) struct KameoHost;

pub(crate) struct Hosted<R>(R);

impl<R: Role<KameoHost>> Actor for Hosted<R> {
    type Args = Self;
    type Error = Infallible;

    async fn on_start(actor: Self, _: ActorRef<Self>) -> Result<Self, Infallible> {
        Ok(actor)
    }
}

impl<R: Role<KameoHost>> Message<R::Message> for Hosted<R> {
    type Reply = ();

    async fn handle(&mut self, message: R::Message, context: &mut Context<Self, ()>) {
        if self.0.handle(message, &KameoHost).await == Next::Stop {
            context.stop();
        }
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

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.tell(message).await.expect("the actor is running");
    }
}
