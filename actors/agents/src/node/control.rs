//! The start, the reload and the stop of a node's agents.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use umbel_actors::Supervisor;
use umbel_actors::ractor::ActorStatus;
use umbel_actors::storage::Storage;

use crate::definition::setup::Setup;
use crate::node::maintenance;
use crate::policy::spelling::Spelling;
use crate::runtime::Runtime;
use crate::shell::parent;
use crate::store::SessionAnchor;
use crate::store::tally::Tally;
use crate::{Agents, Policy, PolicyError, Sealing, StartError};

/// Time for the actors to stop, and then for the trail to be written.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// The owner of running agents. Its drop stops them, so a start that fails or is cancelled leaves no writer.
pub struct Control {
    agents: Agents,
    pub(crate) fixed: Fixed,
    /// The kinds that have an actor in the tree.
    parents: Mutex<BTreeSet<String>>,
    stops_at_drop: AtomicBool,
}

/// Valid definitions that are not in force yet.
pub struct Plan {
    pub(crate) setup: Arc<Setup>,
    pub(crate) policy: Arc<dyn Policy>,
    pub(crate) spelling: Spelling,
}

/// The settings that a reload cannot change.
pub(crate) struct Fixed {
    pub(crate) storage: Option<Arc<dyn Storage>>,
    pub(crate) anchors: usize,
    pub(crate) sealing: Option<Sealing>,
}

impl Control {
    /// Starts the supervision tree.
    pub(crate) async fn start(
        runtime: Arc<Runtime>,
        tree: Supervisor,
        fixed: Fixed,
    ) -> Result<Self, StartError> {
        let agents = Agents(runtime.clone(), Some(runtime.handles.subscribe()));
        let control = Self { agents, fixed, parents: Mutex::default(), stops_at_drop: true.into() };
        let tree = runtime.system.supervise(tree.child(maintenance::declare(&runtime))).await;
        let _ = runtime.tree.set(tree.map_err(|why| StartError::Invalid(why.reason()))?);
        control.add_kinds(&runtime.setup()).await.map_err(StartError::Invalid)?;
        runtime.system.publish_view("agents", Arc::downgrade(&runtime) as _);
        runtime.system.add_staged(Arc::downgrade(&runtime) as _);
        Ok(control)
    }

    /// Returns the agents.
    pub fn agents(&self) -> &Agents {
        &self.agents
    }

    /// Leaves the agents to their system.
    pub fn detach(self) -> Agents {
        self.stops_at_drop.store(false, Ordering::SeqCst);
        self.agents.clone()
    }

    /// Returns the names of the kinds that are in force.
    pub fn kinds(&self) -> Vec<String> {
        self.agents.0.setup().kinds.keys().cloned().collect()
    }

    /// Waits for the services of a plan, or else for those of the current definitions.
    pub fn check(&self, plan: Option<&Plan>) -> crate::BoxFuture<'static, Result<(), StartError>> {
        let setup = plan.map_or_else(|| self.agents.0.setup(), |it| it.setup.clone());
        Box::pin(async move { setup.find_services().await })
    }

    /// Puts a plan in force. The policy applies at once, and all else from each agent's next step.
    pub async fn apply(&self, Plan { setup, policy, spelling }: Plan) {
        let runtime = &self.agents.0;
        if let Err(why) = self.add_kinds(&setup).await {
            tracing::error!(target: "umbel::agent", %why, "a new kind has not started");
        }
        let replaced = runtime.enforcer.replace(policy, spelling);
        *runtime.policy_error.lock() = replaced.err().map(|why| PolicyError(why.to_string()));
        for pool in setup.pools.values() {
            // The plan may have replaced a server that has failed.
            (0..pool.servers()).for_each(|server| pool.places.avoid(server, Duration::ZERO));
        }
        let former = std::mem::replace(&mut *runtime.setup.lock(), setup);
        drop(former);
    }

    /// Continues the unfinished turns, also after a pause.
    pub fn serve(&self) {
        *self.agents.0.defers_until.lock() = None;
        self.agents.0.is_serving.send_replace(true);
        self.agents.0.alarm_all();
    }

    /// Waits for the steps that began under former definitions, and stops the agents of removed kinds.
    pub async fn retire(&self) {
        let runtime = &self.agents.0;
        runtime.wait_for(|_, it| !Arc::ptr_eq(&it.setup, &runtime.setup())).await;
        let removed = &*self.parents.lock() - &BTreeSet::from_iter(self.kinds());
        let Some(tree) = runtime.tree.get() else { return };
        for kind in removed {
            self.parents.lock().remove(&kind);
            let name = parent::name(runtime, &kind);
            // These fail only if the tree has stopped.
            let _ = tree.terminate_child(&*name).await;
            let _ = tree.delete_child(name).await;
        }
    }

    /// Continues no more stored turns, and waits for the running ones.
    pub async fn pause(&self) {
        self.agents.0.pause().await;
    }

    /// Anchors the trail among the sessions, so that its loss is reported. No other trail may have this name.
    pub fn anchor_in_sessions(&self, trail: &str) {
        let runtime = &self.agents.0;
        runtime.trail().add_anchor(SessionAnchor::new(runtime.store.clone(), trail));
    }

    /// Lets the stop save the sandboxes also on the last node, because they end with the agents.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub fn expect_end_of_sandboxes(&self) {
        self.agents.0.sandboxing.expect_end();
    }

    /// Returns whether the supervision tree has ended.
    pub fn has_ended(&self) -> bool {
        self.agents.0.tree.get().is_some_and(|it| it.cell().get_status() >= ActorStatus::Stopping)
    }

    /// Waits until the supervision tree has ended.
    pub async fn ended(&self) {
        if let Some(tree) = self.agents.0.tree.get() {
            tree.ended().await;
        }
    }

    /// Lets turns run until a time, saves the sandboxes, stops all actors, and closes the trail. Returns a line for each loss.
    pub async fn stop(&self, until: Instant, saves_until: Instant) -> Vec<String> {
        let runtime = &self.agents.0;
        let finished = async {
            runtime.pause().await;
            runtime.is_draining.store(true, Ordering::SeqCst);
            if runtime.has_next_node() {
                self.settle().await;
            } else {
                runtime.wait_for(|_, _| true).await;
            }
        };
        let halting = runtime.halt_before(until).then(|()| std::future::pending::<()>());
        let _ = timeout_at(until, select(pin!(finished), pin!(halting))).await;
        runtime.is_draining.store(true, Ordering::SeqCst);
        let mut losses = runtime.cut_off();
        losses.extend(runtime.save_sandboxes(saves_until).await);
        losses.extend(close(runtime.clone()).await);
        self.stops_at_drop.store(false, Ordering::SeqCst);
        losses
    }

    /// Waits for the running tools, as before any move. The next node repeats a call of a model.
    async fn settle(&self) {
        let names: Vec<_> = {
            let actors = self.agents.0.active.lock();
            actors.iter().filter(|it| !it.1.is_overdue).map(|it| it.0.to_string()).collect()
        };
        for agent in self.agents.roots(&names) {
            agent.settle().await;
        }
    }

    async fn add_kinds(&self, setup: &Setup) -> Result<(), String> {
        let runtime = &self.agents.0;
        let tree = runtime.tree.get().expect("the tree starts before its kinds");
        for kind in setup.kinds.keys() {
            let tally = || Arc::new(Tally::new(&runtime.system, runtime.store.clone(), kind));
            runtime.enforcer.tallies.lock().entry(kind.clone()).or_insert_with(tally);
        }
        #[cfg(all(feature = "sandboxes", target_os = "linux"))]
        if let Some(router) = runtime.router.as_ref().filter(|_| setup.has_sandboxes()) {
            let runtime = runtime.clone();
            let serve = move |request| {
                let runtime = runtime.clone();
                let served = async move {
                    // A reload may have removed the tool.
                    let sandboxes = runtime.setup().sandboxes.clone();
                    runtime.sandboxing.serve(sandboxes.as_ref(), request).await
                };
                served.boxed()
            };
            router.offer_sandboxes(tree, Arc::new(serve)).await?;
        }
        for kind in setup.kinds.keys() {
            if self.parents.lock().insert(kind.clone()) {
                // A cancelled removal leaves its declaration.
                let _ = tree.delete_child(parent::name(runtime, kind)).await;
                tree.start_child(parent::declare(runtime, kind))
                    .await
                    .map_err(|why| why.reason())?;
            }
        }
        Ok(())
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        if *self.stops_at_drop.get_mut()
            && let Ok(tokio) = tokio::runtime::Handle::try_current()
        {
            tokio.spawn(close(self.agents.0.clone()));
        }
    }
}

async fn close(runtime: Arc<Runtime>) -> Vec<String> {
    runtime.is_stopped.store(true, Ordering::SeqCst);
    let mut losses = Vec::new();
    if let Some(tree) = runtime.tree.get()
        && !tree.stop_within(STOP_WITHIN).await.is_clean()
    {
        losses.push(format!("{} (some of its actors were killed)", runtime.name));
    }
    if !matches!(tokio::time::timeout(STOP_WITHIN, runtime.trail().sync()).await, Ok(Ok(()))) {
        losses.push(format!("{}/trail (its last records were not written)", runtime.name));
    }
    runtime.trail().close().await;
    losses
}
