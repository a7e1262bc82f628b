use ractor::{ActorProcessingErr, ActorRef, SupervisionEvent};

use super::{Actor, ActorResult, Context};
use crate::hooks::{self, Myself};
use crate::kind::Adapter;
use crate::system::discard_event;

/// An actor and its context.
///
/// The actor is boxed, because ractor moves its arguments a dozen times at the start, and its state twice for each
/// message.
pub(crate) struct Running<A: Actor> {
    actor: Box<A>,
    context: Context<A>,
}

impl<A: Actor> ractor::Actor for Adapter<A> {
    type Msg = A::Message;
    type State = Running<A>;
    type Arguments = Box<A>;

    async fn pre_start(
        &self,
        myself: ActorRef<A::Message>,
        mut actor: Box<A>,
    ) -> Result<Running<A>, ActorProcessingErr> {
        hooks::own_timers_of_all_hooks();
        let mut context = Context::new(myself.address(), myself.system(), myself.get_cell());
        actor.started(&mut context).await?;
        Ok(Running { actor, context })
    }

    /// Not an `async fn`, which would hold the message twice.
    fn handle(
        &self,
        _: ActorRef<A::Message>,
        message: A::Message,
        Running { actor, context }: &mut Running<A>,
    ) -> impl Future<Output = ActorResult> + Send {
        actor.handle(message, context)
    }

    async fn post_stop(
        &self,
        _: ActorRef<A::Message>,
        Running { actor, context }: &mut Running<A>,
    ) -> ActorResult {
        context.children.stop().await;
        actor.stopped(context).await
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<A::Message>,
        event: SupervisionEvent,
        _: &mut Running<A>,
    ) -> ActorResult {
        discard_event(event);
        Ok(())
    }
}
