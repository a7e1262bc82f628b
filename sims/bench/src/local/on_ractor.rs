//! The workloads on ractor's actors, without Umbel.

use std::marker::PhantomData;

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

use super::host::{Host, Next, Role};

pub(super) struct RactorHost;

/// A role's message, as a message of ractor.
pub(super) enum Letter<M> {
    Tell(M),
    Ask(u64, RpcReplyPort<u64>),
}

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
        match letter {
            Letter::Tell(message) => {
                if role.handle(message, &RactorHost).await == Next::Stop {
                    myself.stop(None);
                }
            }
            Letter::Ask(number, reply) => reply.send(role.answer(number))?,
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

    async fn ask<R: Role<Self>>(to: &Self::Address<R>, number: u64) -> u64 {
        let answer = to.call(|reply| Letter::Ask(number, reply), None).await;
        answer.expect("the actor is running").expect("it answers")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.cast(Letter::Tell(message)).expect("the actor is running");
    }
}
