//! The workloads on ractor's actors, without umbel.

use std::marker::PhantomData;

use ractor::{Actor, ActorProcessingErr, ActorRef};

use crate::host::{Host, Next, Role};

pub(crate) struct RactorHost;

/// A role's message, as a message of ractor.
pub(crate) struct Letter<M>(M);

impl<M: Send + 'static> ractor::Message for Letter<M> {}

struct Hosted<R>(PhantomData<fn(R)>);

impl<R: Role<RactorHost>> Actor for Hosted<R> {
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
    ) -> Result<(), ActorProcessingErr> {
        if role.handle(letter.0, &RactorHost).await == Next::Stop {
            myself.stop(None);
        }
        Ok(())
    }
}

impl Host for RactorHost {
    type Address<R: Role<Self>> = ActorRef<Letter<R::Message>>;

    fn new() -> Self {
        Self
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        Actor::spawn(None, Hosted(PhantomData), role).await.expect("it starts").0
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.cast(Letter(message)).expect("the actor is running");
    }
}
