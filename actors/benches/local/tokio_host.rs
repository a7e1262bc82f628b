//! The workloads on tokio's tasks, each with an unbounded channel.

use tokio::sync::mpsc;

use crate::host::{Host, Next, Role};

pub(crate) struct TokioHost;

impl Host for TokioHost {
    type Address<R: Role<Self>> = mpsc::UnboundedSender<R::Message>;

    fn new() -> Self {
        Self
    }

    async fn start<R: Role<Self>>(&self, mut role: R) -> Self::Address<R> {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(message) = receiver.recv().await {
                if role.handle(message, &Self).await == Next::Stop {
                    break;
                }
            }
        });
        sender
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.send(message).expect("the actor is running");
    }
}
