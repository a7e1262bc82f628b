//! The ractor actor that stands for a simple actor under a supervisor.
//!
//! The loop runs on its own task. Inside a hook of ractor it would not see a stop or a drain of the
//! cell while it waits for a message. The cell passes those on, and ends as the loop has ended.

use std::any::Any;
use std::future::pending;
use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ractor::{ActorCell, ActorProcessingErr, ActorRef, ActorRuntime, SpawnErr};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use umbel_supervision::__private::contained::{self, Contained};
use umbel_supervision::__private::{SHUTDOWN, chain};

use super::ActorResult;
use super::running::{Abnormal, Outcome};
use crate::address::slot::Incarnation;
use crate::lifecycle::{AnyIncarnation, Event, Request};
use crate::message::Message;

/// An incarnation that has started, and its loop.
pub(super) type Started = (Arc<dyn AnyIncarnation>, BoxFuture<'static, Outcome>);

/// A function that starts an incarnation with this cell.
pub(super) type Start =
    Box<dyn FnOnce(ActorCell) -> BoxFuture<'static, Result<Started, ActorProcessingErr>> + Send>;

/// A cell that has started, and the task of its loop.
type Spawned = Result<(ActorCell, JoinHandle<()>), SpawnErr>;

/// The message of a cell that takes no raw casts.
#[derive(umbel_derive::Message)]
struct NoCast;

/// Starts an incarnation and its cell.
///
/// ractor checks the type of a raw cast, and compiles its loop for each type. So the actors to which no
/// program can cast share one.
pub(super) fn spawn<M: Message>(
    start: Start,
    supervisor: ActorCell,
) -> BoxFuture<'static, Spawned> {
    if const { M::IS_PRIVATE } {
        spawn_private(start, supervisor)
    } else {
        spawn_as::<M>(start, supervisor).boxed()
    }
}

#[inline(never)]
fn spawn_private(start: Start, supervisor: ActorCell) -> BoxFuture<'static, Spawned> {
    spawn_as::<NoCast>(start, supervisor).boxed()
}

async fn spawn_as<M: Message>(start: Start, supervisor: ActorCell) -> Spawned {
    let (sender, mut task) = oneshot::channel();
    let cell = Cell::<M> { incarnation: OnceLock::new(), casts: PhantomData };
    let (cell, _) = ActorRuntime::spawn_linked(None, cell, (start, sender), supervisor).await?;
    Ok((cell.get_cell(), task.try_recv().expect("a cell that has started has spawned its loop")))
}

struct Cell<M: Message> {
    incarnation: OnceLock<Arc<dyn AnyIncarnation>>,
    casts: PhantomData<fn(M)>,
}

impl<M: Message> Cell<M> {
    fn incarnation(&self) -> &dyn AnyIncarnation {
        &**self.incarnation.get().expect("ractor calls pre_start before every other hook")
    }
}

impl<M: Message> ractor::Actor for Cell<M> {
    type Msg = M;
    /// The result of the loop. Its sender is dropped after a kill.
    type State = oneshot::Receiver<Result<(), String>>;
    type Arguments = (Start, oneshot::Sender<JoinHandle<()>>);

    async fn pre_start(
        &self,
        myself: ActorRef<M>,
        (start, task): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let (incarnation, run) = start(myself.get_cell()).await?;
        let incarnation = self.incarnation.get_or_init(|| incarnation).clone();
        let (ended, result) = oneshot::channel();
        let run = async move {
            let result = match run.await {
                Ok(()) => Ok(()),
                Err(Abnormal::Failed(why)) => Err(chain(&**Contained::new(why))),
                Err(Abnormal::Killed) => return myself.kill(),
            };
            let _ = ended.send(result);
            let is_dismissed = incarnation.lifecycle().state().has(Event::Dismissed);
            myself.stop(is_dismissed.then(|| SHUTDOWN.to_owned()));
        };
        let _ = task.send(crate::runtime::task::spawn(Box::pin(run)));
        Ok(result)
    }

    /// Passes a raw cast on.
    async fn handle(&self, _: ActorRef<M>, message: M, _: &mut Self::State) -> ActorResult {
        if let Some(incarnation) = (self.incarnation() as &dyn Any).downcast_ref::<Incarnation<M>>()
        {
            incarnation.send_or_lose(message);
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<M>,
        event: ractor::SupervisionEvent,
        _: &mut Self::State,
    ) -> ActorResult {
        contained::discard(event);
        Ok(())
    }

    async fn post_stop(&self, myself: ActorRef<M>, result: &mut Self::State) -> ActorResult {
        // ractor does not say why it calls this hook. It refuses a second stop, so if it accepts
        // this one, the cell was drained.
        let is_stop = myself.stop_and_wait(None, None).now_or_never().is_some();
        self.incarnation().request(if is_stop { Request::Stop } else { Request::Drain });
        match result.await {
            Ok(result) => Ok(result?),
            Err(_) => {
                myself.kill();
                pending().await
            }
        }
    }
}

impl<M: Message> Drop for Cell<M> {
    /// Passes a kill on, for which ractor calls no hook.
    fn drop(&mut self) {
        self.incarnation.get().iter().for_each(|incarnation| incarnation.request(Request::Kill));
    }
}
