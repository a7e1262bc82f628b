//! The workloads on actix's actors. All of them share one thread, which is actix's default.

use std::pin::pin;
use std::task::{self, Poll, Waker};

use actix::{Actor, ActorContext, Addr, Context, Handler, Message, System};

use crate::harness::Sample;
use crate::host::{Host, Next, Role};

pub(crate) struct ActixHost;

/// A role's message, as a message of actix.
struct Letter<M>(M);

impl<M> Message for Letter<M> {
    type Result = ();
}

pub(crate) struct Hosted<R>(R);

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

impl Host for ActixHost {
    type Address<R: Role<Self>> = Addr<Hosted<R>>;

    fn run(round: impl Future<Output = Sample> + Send + 'static) -> Sample {
        System::new().block_on(round)
    }

    fn new() -> Self {
        Self
    }

    async fn start<R: Role<Self>>(&self, role: R) -> Self::Address<R> {
        Hosted(role).start()
    }

    async fn tell<R: Role<Self>>(to: &Self::Address<R>, message: R::Message) {
        to.do_send(Letter(message));
    }
}
