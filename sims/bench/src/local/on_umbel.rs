//! The workloads on Umbel's actors.

use umbel::{Context, System};

use super::host::{Host, Next, Role};

pub(super) struct Hosted<R>(R);

#[umbel::actor]
impl<R: Role<System>> Hosted<R> {
    pub async fn take(&mut self, message: R::Message, context: &mut Context<Self>) {
        if self.0.handle(message, context.system()).await == Next::Stop {
            context.stop();
        }
    }

    pub fn answer(&mut self, number: u64) -> u64 {
        self.0.answer(number)
    }
}

impl Host for System {
    type Address<R: Role<Self>> = HostedRef<R>;

    fn new() -> Self {
        System::new("bench")
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        HostedRef::start(self, Hosted(role)).await.expect("it starts")
    }

    async fn ask<R: Role<Self>>(to: &Self::Address<R>, number: u64) -> u64 {
        to.answer(number).await.expect("it answers")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.take(message).tell().await.expect("the actor is running");
    }
}
