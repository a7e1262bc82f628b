//! The workloads on actix's actors. They and their callers share one thread, which is actix's default.

use std::pin::pin;
use std::task::{self, Poll, Waker};

use actix::{Actor, ActorContext, Addr, Context, Handler, Message, System};
use anyhow::Result;
use tokio::task::JoinHandle;

use super::host::{Host, Next, Role};

pub(super) struct ActixHost;

/// A role's message, as a message of actix.
struct Letter<M>(M);

impl<M> Message for Letter<M> {
    type Result = ();
}

struct Ask(u64);

impl Message for Ask {
    type Result = u64;
}

pub(super) struct Hosted<R>(R);

// actix demands this of an actor. Nothing pins the role.
impl<R> Unpin for Hosted<R> {}

impl<R: Role<ActixHost>> Actor for Hosted<R> {
    type Context = Context<Self>;
}

impl<R: Role<ActixHost>> Handler<Letter<R::Message>> for Hosted<R> {
    type Result = ();

    fn handle(&mut self, letter: Letter<R::Message>, context: &mut Context<Self>) {
        let handling = pin!(self.0.handle(letter.0, &ActixHost));
        match handling.poll(&mut task::Context::from_waker(Waker::noop())) {
            Poll::Ready(Next::Continue) => {}
            Poll::Ready(Next::Stop) => context.stop(),
            Poll::Pending => panic!("a role awaits only starts and tells, which never wait here"),
        }
    }
}

impl<R: Role<ActixHost>> Handler<Ask> for Hosted<R> {
    type Result = u64;

    fn handle(&mut self, ask: Ask, _: &mut Context<Self>) -> u64 {
        self.0.answer(ask.0)
    }
}

impl Host for ActixHost {
    type Address<R: Role<Self>> = Addr<Hosted<R>>;

    fn run(program: impl Future<Output = Result<()>> + Send + 'static) -> Result<()> {
        System::new().block_on(async { actix::spawn(program).await })?
    }

    fn spawn(caller: impl Future<Output = u64> + Send + 'static) -> JoinHandle<u64> {
        actix::spawn(caller)
    }

    fn new() -> Self {
        Self
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        Hosted(role).start()
    }

    async fn ask<R: Role<Self>>(to: &Self::Address<R>, number: u64) -> u64 {
        to.send(Ask(number)).await.expect("it answers")
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.do_send(Letter(message));
    }
}
