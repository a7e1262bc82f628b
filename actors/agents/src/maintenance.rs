//! The actor that continues unfinished turns, removes old data, and flushes the trail at a shutdown.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;
use umbel_actors::Message;
use umbel_actors::simple::{Actor, ActorResult, Context};

use crate::{AgentError, AgentRef, Agents, StartError, StoreError};

const SECOND: Duration = Duration::from_secs(1);

/// Maximum time after which a failed sweep is repeated, and can clear its problem from the health.
const RETRY_AFTER: Duration = Duration::from_secs(60);

pub(crate) struct Maintenance(Agents);

#[derive(Message)]
pub(crate) enum Chore {
    /// These agents have had no room yet.
    Resume(Vec<AgentRef>),
    Sweep,
}

impl Maintenance {
    /// Starts the actor, and wakes the busy agents.
    pub(crate) async fn start(agents: &Agents, busy: &[String]) -> Result<(), StartError> {
        let maintenance = agents.0.system.start(Self(agents.clone())).await;
        let maintenance = maintenance.map_err(|why| StartError::Invalid(why.to_string()))?;
        for chore in [Chore::Resume(resume(agents.roots(busy)).await), Chore::Sweep] {
            let _ = maintenance.tell(chore).await;
        }
        Ok(())
    }
}

impl Actor for Maintenance {
    type Message = Chore;

    async fn handle(&mut self, chore: Chore, context: &mut Context<Self>) -> ActorResult {
        match chore {
            Chore::Resume(agents) if agents.is_empty() => {}
            Chore::Resume(agents) => {
                let later = async {
                    sleep(SECOND).await;
                    resume(agents).await
                };
                context.pipe_in_background(later, Chore::Resume);
            }
            Chore::Sweep => {
                let ages = [least_age(&self.0), self.0.0.config.memory_keep];
                if let Some(age) = ages.into_iter().flatten().min() {
                    let pause = (age / 10).clamp(SECOND, 3600 * SECOND);
                    context.pipe_in_background(sweep(self.0.clone(), pause), |()| Chore::Sweep);
                }
            }
        }
        Ok(())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        if let Err(why) = self.0.trail().anchor().await {
            tracing::warn!(target: "umbel::agent", %why, "the end of the trail is not anchored");
        }
        Ok(())
    }
}

/// Wakes agents, and returns those for which there is no room yet. One that fails retries by itself.
async fn resume(agents: Vec<AgentRef>) -> Vec<AgentRef> {
    let wake = |agent: AgentRef| async move {
        matches!(agent.status().await, Err(AgentError::Busy { .. })).then_some(agent)
    };
    stream::iter(agents).map(wake).buffered(16).filter_map(std::future::ready).collect().await
}

fn least_age(agents: &Agents) -> Option<Duration> {
    agents.0.kinds.values().filter_map(|it| it.agent.expire_after).min()
}

async fn sweep(agents: Agents, pause: Duration) {
    let mut swept = expire_sessions(&agents).await;
    if let Some((memory, age)) = agents.0.memory.as_ref().zip(agents.0.config.memory_keep) {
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
