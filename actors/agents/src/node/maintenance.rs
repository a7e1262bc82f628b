//! The actor that continues unfinished turns, removes old data, and flushes the trail at a shutdown.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use futures_util::{StreamExt, stream};
use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{ChildSpec, Message};

use crate::runtime::Runtime;
use crate::trail::RESTART_AFTER;
use crate::{AgentError, AgentRef, Agents, StoreError};

const SECOND: Duration = Duration::from_secs(1);

/// Maximum time after which a failed sweep is repeated, and can clear its problem from the health.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// Interval at which each node of a cluster wakes the agents that have unfinished turns.
const WAKE_EVERY: Duration = Duration::from_secs(5);

struct Maintenance(Agents);

/// The runtime was paused, reloaded or restarted.
#[derive(Message)]
struct Changed;

/// Declares the actor.
pub(crate) fn declare(runtime: &Arc<Runtime>) -> ChildSpec {
    let agents = Agents(runtime.clone(), None);
    let name = format!("{}/maintenance", runtime.name);
    runtime
        .system
        .supervised(name, move || Maintenance(agents.clone()))
        .backoff(RESTART_AFTER)
        .with_handle(())
}

impl Actor for Maintenance {
    type Message = Changed;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.handle(Changed, context).await
    }

    async fn handle(&mut self, _: Changed, context: &mut Context<Self>) -> ActorResult {
        context.pipe_in_background(maintain(self.0.clone()), |()| Changed);
        Ok(())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        if let Err(why) = self.0.trail().anchor().await {
            tracing::warn!(target: "umbel::agent", %why, "the end of the trail is not anchored");
        }
        Ok(())
    }
}

/// Does all chores until the runtime changes.
async fn maintain(agents: Agents) {
    let mut changes = agents.0.is_serving.subscribe();
    let is_serving = *changes.borrow_and_update();
    let sweeps = async {
        let age =
            [least_age(&agents), agents.0.setup().config.memory_keep].into_iter().flatten().min();
        let Some(age) = age else { return };
        loop {
            sweep(&agents, (age / 10).clamp(SECOND, 3600 * SECOND)).await;
        }
    };
    let chores = async {
        let turns = continue_turns(&agents);
        #[cfg(all(feature = "sandboxes", target_os = "linux"))]
        let turns = join(turns, sweep_sandboxes(&agents));
        join(turns, sweeps).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        _ = changes.changed() => {}
        () = chores, if is_serving => {}
    }
}

async fn continue_turns(agents: &Agents) {
    if let Some(router) = &agents.0.router {
        loop {
            let busy = agents.roots(&busy(agents).await);
            stream::iter(busy)
                .for_each_concurrent(64, |it| async move { router.wake(it.name()).await })
                .await;
            sleep(WAKE_EVERY).await;
        }
    }
    let unresumed = agents.0.unresumed.lock().take();
    let mut left = match unresumed {
        Some(left) => left,
        None => resume(agents, &busy(agents).await).await,
    };
    while !left.is_empty() {
        sleep(SECOND).await;
        left = resume(agents, &left).await;
    }
}

/// Removes the sandboxes of the agents that were forgotten while this node was away.
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
async fn sweep_sandboxes(agents: &Agents) {
    let sandboxes = agents.0.setup().sandboxes.clone();
    let Some(sandboxes) = sandboxes.filter(|_| agents.0.router.is_some()) else { return };
    loop {
        let swept = agents.0.sandboxing.sweep(&sandboxes).await;
        if let Err(why) = &swept {
            tracing::warn!(target: "umbel::agent", %why, "the sandboxes of forgotten agents were not removed");
        }
        sleep(if swept.is_ok() { 3600 * SECOND } else { RETRY_AFTER }).await;
    }
}

async fn busy(agents: &Agents) -> Vec<String> {
    loop {
        match agents.0.store.busy().await {
            Ok(names) => return names,
            Err(why) => {
                tracing::warn!(target: "umbel::agent", %why, "cannot list the unfinished turns")
            }
        }
        sleep(WAKE_EVERY).await;
    }
}

/// Wakes agents, and returns those for which there is no room yet. One that fails retries by itself.
pub(crate) async fn resume(agents: &Agents, names: &[String]) -> Vec<String> {
    let wake = |agent: AgentRef| async move {
        matches!(agent.status().await, Err(AgentError::Busy { .. }))
            .then(|| agent.name().to_owned())
    };
    stream::iter(agents.roots(names))
        .map(wake)
        .buffered(16)
        .filter_map(std::future::ready)
        .collect()
        .await
}

fn least_age(agents: &Agents) -> Option<Duration> {
    agents.0.setup().kinds.values().filter_map(|it| it.agent.expire_after).min()
}

async fn sweep(agents: &Agents, pause: Duration) {
    let mut swept = expire_sessions(agents).await;
    let setup = agents.0.setup();
    if let Some((memory, age)) = setup.memory.as_ref().zip(setup.config.memory_keep) {
        swept = swept.and(memory.expire(age).await);
    }
    if let Err(why) = &swept {
        tracing::warn!(target: "umbel::agent", %why, "old sessions or notes were not removed");
    }
    let pause = if swept.is_ok() { pause } else { pause.min(RETRY_AFTER) };
    *agents.0.sweep_error.lock() = swept.err().map(|why| why.to_string());
    sleep(pause).await;
}

/// Asks each agent with an old date to remove itself. Only the agent knows whether it has worked since.
async fn expire_sessions(agents: &Agents) -> Result<(), StoreError> {
    let Some(age) = least_age(agents) else { return Ok(()) };
    let (now, mut all) = (agents.0.system.clock().now(), Ok(()));
    for (name, ms) in agents.0.store.dated(now.saturating_sub(age).as_millis() as u64).await? {
        if let Ok(agent) = agents.named(&name)
            && agent.kind.agent.is_too_old(ms, now.as_millis() as u64)
        {
            all = all.and(match &agents.0.router {
                Some(router) => router.expire(&name).await,
                None => agent.expire().await,
            });
        }
    }
    all.map_err(|why| StoreError::Failed(why.to_string()))
}
