use std::{future::Future, pin::Pin, sync::Arc};

use ractor::{
    Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, Message, SpawnErr, SupervisionEvent,
};
use tokio::{sync::oneshot, task::JoinHandle, time::Instant};

use super::{Ancestors, End, Shell, waiter::Reply};
use crate::{
    ChildError, ChildExit, ChildSnapshot, StartError, Supervisor, SupervisorRef,
    SupervisorSnapshot,
    contained::{Contained, discard},
    engine::{ChildId, Ending, Input},
    inspect::Outline,
    spec::Spec,
};

/// The actor that runs a [`Shell`].
struct Hooks;

/// A message to a supervisor, from a [`SupervisorRef`] or from one of its own tasks.
pub(crate) enum Request {
    /// A task has sent a report.
    Report,
    /// A back-off has expired.
    Tick,
    Stop,
    /// Asks whether the supervisor responds.
    Ping(oneshot::Sender<()>),
    /// A probed child did not answer in time.
    Unresponsive(ChildId, ActorId),
    StartChild(Contained<Arc<Spec>>, oneshot::Sender<Result<ActorCell, ChildError>>),
    RestartChild(Arc<str>, oneshot::Sender<Result<ActorCell, ChildError>>),
    StopAndStartChild(Arc<str>, oneshot::Sender<Result<ActorCell, ChildError>>),
    TerminateChild(Arc<str>, oneshot::Sender<Result<(), ChildError>>),
    DeleteChild(Arc<str>, oneshot::Sender<Result<(), ChildError>>),
    WhichChildren(oneshot::Sender<Vec<ChildSnapshot>>),
    Snapshot {
        deadline: Instant,
        reply: oneshot::Sender<SupervisorSnapshot>,
    },
    Outline(usize, Box<str>, oneshot::Sender<Outline>),
    FindSupervisor(Arc<str>, oneshot::Sender<Option<SupervisorRef>>),
}

impl Message for Request {}

type Launching = Pin<Box<dyn Future<Output = Result<SupervisorRef, StartError>> + Send>>;

/// Spawns a supervisor. It is linked if it has a parent, and inherits the context of a parent that
/// is a supervisor.
///
/// The future is boxed, because the start of a supervisor contains the starts of nested
/// supervisors.
pub(crate) fn launch(
    declaration: Supervisor,
    parent: Option<(ActorCell, Option<Ancestors>)>,
) -> Launching {
    Box::pin(async move {
        let name = declaration.name.clone();
        let (parent, ancestors) = match parent {
            Some((parent, ancestors)) => (Some(parent), ancestors),
            None => (None, None),
        };
        let ancestors = ancestors
            .unwrap_or_else(|| Ancestors::root(declaration.name.clone(), declaration.events_kept));
        declaration.subscribers.attach(&ancestors.events, &ancestors.path);
        let reference = |cell| SupervisorRef::new(name.clone(), cell, &ancestors);
        let arguments = (declaration, ancestors.clone());
        let spawned = match parent {
            None => Actor::spawn(None, Hooks, arguments).await,
            Some(parent) => Actor::spawn_linked(None, Hooks, arguments, parent).await,
        };
        match spawned {
            Ok((actor, _)) => Ok(reference(actor.get_cell())),
            Err(SpawnErr::StartupFailed(error)) => Err(match error.downcast::<StartError>() {
                Ok(error) => *error,
                Err(error) => {
                    StartError::Spawn { supervisor: name, source: SpawnErr::StartupFailed(error) }
                }
            }),
            Err(source) => Err(StartError::Spawn { supervisor: name, source }),
        }
    })
}

impl Actor for Hooks {
    type Msg = Request;
    type State = Shell;
    type Arguments = (Supervisor, Ancestors);

    async fn pre_start(
        &self,
        myself: ActorRef<Request>,
        (declaration, ancestors): (Supervisor, Ancestors),
    ) -> Result<Shell, ActorProcessingErr> {
        let mut shell = Shell::new(declaration, ancestors, myself)?;
        shell.boot().await?;
        Ok(shell)
    }

    async fn handle(
        &self,
        _: ActorRef<Request>,
        request: Request,
        shell: &mut Shell,
    ) -> Result<(), ActorProcessingErr> {
        shell.serve(request).await;
        shell.check_ended()
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Request>,
        event: SupervisionEvent,
        shell: &mut Shell,
    ) -> Result<(), ActorProcessingErr> {
        let ended = event.actor_id().zip(ChildExit::from_event(&event));
        let state = drop_separately(event);
        if let Some((actor, exit)) = ended {
            shell.actor_ended(actor, End { exit, state }).await;
        }
        shell.check_ended()
    }

    async fn post_stop(
        &self,
        _: ActorRef<Request>,
        shell: &mut Shell,
    ) -> Result<(), ActorProcessingErr> {
        shell.end().await;
        match shell.gave_up.take() {
            Some(gave_up) => Err(gave_up.into()),
            None => Ok(()),
        }
    }
}

/// Drops an event with everything that an actor left in it. The state of a stopped actor may take
/// long to drop and must not delay the other children. It is dropped in a task, which is returned.
fn drop_separately(mut event: SupervisionEvent) -> Option<JoinHandle<()>> {
    let state = match &mut event {
        SupervisionEvent::ActorTerminated(_, state, _) => state.take().and_then(|state| state.msg),
        _ => None,
    };
    discard(event);
    // Drop the state of a supervisor at once, which aborts its tasks.
    if state.as_ref().is_none_or(|state| state.is::<Shell>()) {
        discard(state);
        return None;
    }
    Some(tokio::spawn(async move { discard(state) }))
}

impl Shell {
    async fn serve(&mut self, request: Request) {
        match request {
            Request::Report => self.take_next_report().await,
            Request::Tick => {
                self.alarm.fired();
                self.run(Input::Tick).await;
            }
            Request::Stop => self.run(Input::End).await,
            Request::Ping(reply) => {
                let _ = reply.send(());
            }
            Request::Unresponsive(child, actor) => self.unresponsive(child, actor),
            Request::StartChild(spec, reply) => {
                if let Some(why) = spec.invalid_reason() {
                    let (supervisor, child) = (self.name.clone(), spec.name.clone());
                    let _ = reply.send(Err(ChildError::Declaration { supervisor, child, why }));
                    return;
                }
                let ticket = self.ticket(spec.name.clone(), Reply::Actor(reply));
                let commands = self.add(spec, ticket);
                self.execute_all(commands).await;
            }
            Request::RestartChild(name, reply) => {
                let ticket = self.ticket(name.clone(), Reply::Actor(reply));
                self.run(Input::Restart { name, ticket }).await;
            }
            Request::StopAndStartChild(name, reply) => {
                let ticket = self.ticket(name.clone(), Reply::Actor(reply));
                self.run(Input::StopAndStart { name, ticket }).await;
            }
            Request::TerminateChild(name, reply) => {
                let ticket = self.ticket(name.clone(), Reply::Done(reply));
                self.run(Input::Terminate { name, ticket }).await;
            }
            Request::DeleteChild(name, reply) => {
                let ticket = self.ticket(name.clone(), Reply::Done(reply));
                self.run(Input::Delete { name, ticket }).await;
            }
            Request::WhichChildren(reply) => {
                let _ = reply.send(self.snapshot().children);
            }
            Request::Snapshot { deadline, reply } => self.snapshot_tree(deadline, reply),
            Request::Outline(children_max, focus, reply) => {
                let _ = reply.send(self.outline(children_max, &focus));
            }
            Request::FindSupervisor(name, reply) => {
                let _ = reply.send(self.find_supervisor(&name));
            }
        }
    }

    /// Stops the actor if its children have ended for good. Returns an error if the supervisor gave
    /// up.
    fn check_ended(&mut self) -> Result<(), ActorProcessingErr> {
        match self.ended {
            None => Ok(()),
            Some(Ending::GaveUp(_)) => {
                Err(self.gave_up.take().expect("a supervisor that gave up has an error").into())
            }
            Some(_) => {
                self.myself.stop(Some("shutdown".to_owned()));
                Ok(())
            }
        }
    }
}
