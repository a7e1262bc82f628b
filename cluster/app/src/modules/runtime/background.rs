//! The children that supervise the parts that a module owns across its reloads.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, ChildSpec, Message, Myself};
use umbel_services::Failure;

use super::lifecycle::InstanceStatus;
use crate::modules::context::ModuleContext;
use crate::modules::part::Part;

/// The time for which the restart of a module waits for the stored work of a part.
const PAUSE_WITHIN: Duration = Duration::from_secs(1);

#[derive(Message)]
pub(super) struct Failed(pub(super) Failure);

/// Starts a part, and fails when the part does.
#[derive(Clone)]
pub(super) struct PartOwner {
    pub(super) part: Arc<dyn Part>,
    pub(super) status: Arc<InstanceStatus>,
}

impl PartOwner {
    pub(super) fn child(self, context: &ModuleContext) -> ChildSpec<()> {
        let name = context.actor_name(&self.part.name());
        context.system().child(name, move || (self.clone(), ())).with_handle(())
    }
}

impl Actor for PartOwner {
    type Msg = Failed;
    type State = JoinSet<()>;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Failed>,
        (): (),
    ) -> Result<JoinSet<()>, ActorProcessingErr> {
        let part = self.part.clone();
        part.start().await.map_err(|why| format!("{}: {why}", part.name()))?;
        if self.status.is_serving() && self.status.is_up() {
            part.serve().await;
        }
        Ok(fail_with(&myself, async move { Err(part.failed().await) }))
    }

    async fn handle(
        &self,
        _: ActorRef<Failed>,
        Failed(why): Failed,
        _: &mut JoinSet<()>,
    ) -> Result<(), ActorProcessingErr> {
        Err(why.to_string().into())
    }

    async fn post_stop(
        &self,
        _: ActorRef<Failed>,
        _: &mut JoinSet<()>,
    ) -> Result<(), ActorProcessingErr> {
        // The module has failed. Its jobs would use up their attempts while its services are down.
        if self.status.is_serving() {
            let _ = timeout(PAUSE_WITHIN, self.part.pause()).await;
        }
        Ok(())
    }
}

/// Spawns `work`, whose error fails the actor.
pub(super) fn fail_with(
    actor: &ActorRef<Failed>,
    work: impl Future<Output = Result<(), Failure>> + Send + 'static,
) -> JoinSet<()> {
    let (actor, mut tasks) = (actor.address(), JoinSet::new());
    tasks.spawn(async move {
        if let Err(why) = work.await {
            // If this fails, the actor has already ended.
            let _ = actor.tell(Failed(why)).await;
        }
    });
    tasks
}
