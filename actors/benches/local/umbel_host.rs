//! The workloads on umbel's actors, of both traits.

use std::marker::PhantomData;

use umbel_actors::simple::{self, ActorResult, Context};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message, System};

use crate::host::{Host, Next, Role};

/// A role's message, as a message of umbel.
#[derive(Message)]
pub(crate) struct Letter<M: Send + 'static>(M);

/// An actor of `umbel_actors::simple::Actor`.
struct Simple<R>(R);

impl<R: Role<System>> simple::Actor for Simple<R> {
    type Message = Letter<R::Message>;

    async fn handle(&mut self, letter: Self::Message, context: &mut Context<Self>) -> ActorResult {
        if self.0.handle(letter.0, context.system()).await == Next::Stop {
            context.stop();
        }
        Ok(())
    }
}

impl Host for System {
    type Address<R: Role<Self>> = Address<Letter<R::Message>>;

    fn new() -> Self {
        System::new("bench")
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        System::start(self, Simple(role)).await.expect("it starts")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.tell(Letter(message)).await.expect("the actor is running");
    }
}

/// A system that starts managed actors of ractor's trait.
pub(crate) struct OfRactorHost(System);

struct Managed<R>(OfRactorHost, PhantomData<fn(R)>);

impl<R: Role<OfRactorHost>> Actor for Managed<R> {
    type Msg = Letter<R::Message>;
    type State = R;
    type Arguments = R;

    async fn pre_start(&self, _: ActorRef<Self::Msg>, role: R) -> Result<R, ActorProcessingErr> {
        Ok(role)
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        letter: Self::Msg,
        role: &mut R,
    ) -> ActorResult {
        if role.handle(letter.0, &self.0).await == Next::Stop {
            myself.stop(None);
        }
        Ok(())
    }
}

impl Host for OfRactorHost {
    type Address<R: Role<Self>> = Address<Letter<R::Message>>;

    fn new() -> Self {
        Self(System::new("bench"))
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        let actor = Managed(Self(self.0.clone()), PhantomData);
        self.0.spawn(actor, role).await.expect("it starts")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.tell(Letter(message)).await.expect("the actor is running");
    }
}
