//! The workloads on tokio's tasks, each with an unbounded channel.

use tokio::sync::{mpsc, oneshot};

use super::host::{Host, Next, Role};

pub(super) struct TokioHost;

pub(super) enum Letter<M> {
    Tell(M),
    Ask(u64, oneshot::Sender<u64>),
}

impl Host for TokioHost {
    type Address<R: Role<Self>> = mpsc::UnboundedSender<Letter<R::Message>>;

    fn new() -> Self {
        Self
    }

    async fn start<R: Role<Self>>(&self, mut role: R) -> Self::Address<R> {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(letter) = receiver.recv().await {
                match letter {
                    Letter::Tell(message) => {
                        if role.handle(message, &Self).await == Next::Stop {
                            break;
                        }
                    }
                    Letter::Ask(number, reply) => {
                        reply.send(role.answer(number)).expect("the caller waits")
                    }
                }
            }
        });
        sender
    }

    async fn ask<R: Role<Self>>(to: &Self::Address<R>, number: u64) -> u64 {
        let (reply, answer) = oneshot::channel();
        to.send(Letter::Ask(number, reply)).expect("the actor is running");
        answer.await.expect("it answers")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.send(Letter::Tell(message)).expect("the actor is running");
    }
}
