//! An actor whose state lives on a thread of its own.

use std::fmt;
use std::sync::mpsc;
use std::thread;

use ractor::ActorProcessingErr;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use umbel_supervision::__private::contained::{self, Contained};

use super::{Actor, ActorResult, Context};
use crate::message::Message;

/// An actor whose state lives on a thread of its own. The state need not be `Send`, and its handler
/// may block.
///
/// It is started and supervised like any other actor. Each incarnation has a new thread, and ends
/// when that thread has dropped the state. A kill cannot interrupt the handler.
///
/// ```
/// use std::rc::Rc;
/// use umbel::actors::OnThread;
/// use umbel::{Message, Reply, System, tokio};
///
/// #[derive(Message)]
/// struct Name(Reply<String>);
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let actor = OnThread::new(
///     || Ok(Rc::<str>::from("Ada")),
///     |name, Name(reply)| Ok(reply.send(name.to_string())),
/// );
/// let actor = System::new("names").start(actor).await?;
/// assert_eq!(actor.ask(Name).await?, "Ada");
/// # Ok(())
/// # }
/// ```
pub struct OnThread<M> {
    /// The code of the thread, until it is started.
    body: Option<Box<dyn FnOnce(Done) + Send>>,
    /// Holds at most one message. Dropping it ends the thread.
    messages: mpsc::Sender<(M, Done)>,
}

/// The way back for the result of the constructor or of the handler.
type Done = oneshot::Sender<ActorResult>;

impl<M: Message> OnThread<M> {
    /// Creates an actor. `make` creates the state on the thread, and `handle` handles each message
    /// there. An error or a panic in either fails the actor.
    pub fn new<S>(
        make: impl FnOnce() -> Result<S, ActorProcessingErr> + Send + 'static,
        mut handle: impl FnMut(&mut S, M) -> ActorResult + Send + 'static,
    ) -> Self {
        let (messages, received) = mpsc::channel::<(M, Done)>();
        let body = move |started: Done| {
            let mut state = match caught(make) {
                Ok(state) => Contained::new(state),
                Err(why) => return drop(started.send(Err(why))),
            };
            // The actor may have been killed.
            let _ = started.send(Ok(()));
            for (message, done) in received {
                let _ = done.send(caught(|| handle(&mut state, message)));
            }
        };
        Self { body: Some(Box::new(body)), messages }
    }
}

impl<M: Message> Actor for OnThread<M> {
    type Message = M;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        let body = self.body.take().expect("an actor starts once");
        let (guard, runtime, (done, result)) =
            (context.task(None), Handle::current(), oneshot::channel());
        thread::Builder::new().name(M::NAME.replace('\0', "")).spawn(move || {
            let (_guard, _entered) = (guard, runtime.enter());
            body(done);
        })?;
        result.await?
    }

    async fn handle(&mut self, message: M, _: &mut Context<Self>) -> ActorResult {
        let (done, result) = oneshot::channel();
        self.messages.send((message, done)).map_err(|_| "the actor's thread has ended")?;
        result.await?
    }
}

/// Turns a panic into an error.
fn caught<R>(
    work: impl FnOnce() -> Result<R, ActorProcessingErr>,
) -> Result<R, ActorProcessingErr> {
    contained::run(work).unwrap_or_else(|panic| Err(format!("panicked: {panic}").into()))
}

impl<M> fmt::Debug for OnThread<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnThread").finish_non_exhaustive()
    }
}
