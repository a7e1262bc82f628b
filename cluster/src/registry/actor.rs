//! The supervised actor that checks the health of this node's registered actors, and publishes their loads.
//!
//! The registrations are in the node's context. So a look-up waits for no actor, and a restart loses none of them.

use std::sync::Arc;
use std::time::Duration;

use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::supervision::StartError;
use umbel_actors::{Backoff, Message, Strategy, Supervisor, SupervisorRef};

use super::health::run_health_checks;
use crate::context::NodeContext;

/// The delay before a restart. It keeps the restarts below the limit, so the supervisor never gives up.
const RESTART_AFTER: Backoff =
    Backoff::exponential(Duration::from_millis(10), Duration::from_secs(1));

struct Registry(Arc<NodeContext>);

/// The end of the checks, which only a fault of ours can cause.
#[derive(Message)]
struct Ended;

impl Actor for Registry {
    type Message = Ended;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.pipe_in_background(run_health_checks(self.0.clone()), |()| Ended);
        Ok(())
    }

    async fn handle(&mut self, Ended: Ended, context: &mut Context<Self>) -> ActorResult {
        context.fail("the health checks have ended");
        Ok(())
    }
}

/// The supervisor of the registry's actor. Its drop stops that actor.
pub(crate) struct RegistryTree(SupervisorRef);

impl RegistryTree {
    /// Starts the supervisor and its actor on the current runtime.
    pub(crate) async fn start(context: Arc<NodeContext>) -> Result<Self, StartError> {
        let system = context.system.clone();
        let actor = system.supervised("umbel.registry", move || Registry(context.clone()));
        let tree = Supervisor::new("umbel.node", Strategy::OneForOne)
            .intensity(1000, Duration::from_secs(1));
        system.supervise(tree.child(actor.backoff(RESTART_AFTER))).await.map(Self)
    }
}

impl Drop for RegistryTree {
    fn drop(&mut self) {
        self.0.cell().stop(None);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use crate::protocol::Identity;
    use serde::{Deserialize, Serialize};
    use tokio::time::sleep;

    use super::*;
    use crate::{HealthCheck, MemoryNetwork, Node, Offer};

    struct Worker;

    #[derive(Message, Serialize, Deserialize)]
    #[message(remote)]
    struct Job;

    impl Actor for Worker {
        type Message = Job;

        async fn handle(&mut self, Job: Job, _: &mut Context<Self>) -> ActorResult {
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn when_the_actor_is_killed_no_registration_is_lost_and_the_checks_go_on() {
        let identity = Identity::new("house".parse().unwrap(), "a".parse().unwrap());
        let node = Node::builder()
            .transport(MemoryNetwork::new().transport(identity))
            .start()
            .await
            .unwrap();
        let (worker, is_well) =
            (node.system().start(Worker).await.unwrap(), Arc::new(AtomicBool::new(true)));
        let checked = is_well.clone();
        let check = HealthCheck::custom(move || std::future::ready(checked.load(Ordering::SeqCst)));
        node.register_with("worker", &worker, Offer::new().check(check)).await.unwrap();
        node.resolve::<Job>("worker").await.unwrap();

        let registry = node.system().whereis::<Ended>("umbel.registry").unwrap();
        for _ in 0..20 {
            let end = registry.watch();
            registry.kill();
            assert!(!end.await.is_normal());
            assert_eq!(node.discover::<Job>("worker").len(), 1);
            sleep(Duration::from_secs(3)).await;
        }
        is_well.store(false, Ordering::SeqCst);
        sleep(Duration::from_secs(30)).await;
        assert!(node.discover::<Job>("worker").is_empty());
    }
}
