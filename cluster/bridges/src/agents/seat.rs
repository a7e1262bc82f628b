//! The entity that ties an agent to the holder of its shard.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::watch;
use umbel_actors::simple::ActorResult;
use umbel_agents::{AgentError, AgentRef, Agents, Grant, StoreError, Verdict};
use umbel_ownership::__private::shard_of;
use umbel_ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel_ownership::{EntityContext, Ownership};

use crate::agents::envelope::Keyring;
use crate::agents::inbox::{Inbox, Mail, Order};

/// The name of the type of entities.
pub(crate) const SEATS: &str = "umbel-agents";

/// Maximum time for which one request waits for an outcome. The caller then asks again.
pub(crate) const POLL: Duration = Duration::from_secs(5);

/// The parts that the seats of a node share.
pub(crate) struct Host {
    /// `None` after their module has stopped them.
    pub(crate) agents: watch::Receiver<Option<Agents>>,
    pub(crate) ownership: Ownership,
    pub(crate) keyring: Arc<Keyring>,
}

#[derive(Default)]
pub(crate) struct Seat {
    agent: Option<AgentRef>,
    inbox: Inbox,
}

impl AsyncEntity for Seat {
    type Key = String;
    type Message = Mail;
    type Resources = Arc<Host>;

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self::default())
    }

    async fn handle(&mut self, mail: Mail, context: &mut EntityContext<'_, Self>) -> ActorResult {
        self.serve(mail, context);
        Ok(())
    }

    /// Waits for the running tools, whose outcomes would otherwise be unknown on the next node.
    async fn stopped(&mut self, _: Parting, _: &mut EntityContext<'_, Self>) -> ActorResult {
        if let Some(agent) = &self.agent {
            agent.settle().await;
        }
        Ok(())
    }
}

impl Seat {
    fn serve(&mut self, mail: Mail, context: &EntityContext<'_, Self>) {
        let (host, name) = (context.resources().clone(), context.key());
        let grant = grant(&host.ownership, context).limited_by(context.leases());
        let agents = host.agents.borrow().clone().ok_or(AgentError::Stopped);
        let agent = agents.and_then(|it| it.named(name)).map(|it| it.under(Some(grant)));
        self.agent = agent.clone().ok().or(self.agent.take());
        // A key can be personal data, and the sender can have invented the kind.
        let kind = name.split('/').next().filter(|_| agent.is_ok()).unwrap_or_default();
        let execute = |order: Result<Order, _>| async { execute(&agent?, order?).await };
        if let Err(flaw) = self.inbox.accept(mail, &host.keyring, name, execute) {
            context.system().dead_letter(flaw.dead_letter(kind));
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.inbox.abort();
        self.agent.iter().for_each(AgentRef::release);
    }
}

/// Returns the grant of a seat's shard.
fn grant(ownership: &Ownership, context: &EntityContext<'_, Seat>) -> Grant {
    let seat = (ownership.clone(), context.entities().clone(), context.key().clone());
    let epoch = context.epoch();
    Grant::new(epoch, move || {
        let (ownership, seats, key) = seat.clone();
        async move {
            // The question for any name brings this node's whole table up to date.
            ownership.holder(SEATS).await.map_err(|why| StoreError::Failed(why.to_string()))?;
            let holders = seats.holders();
            let shard = shard_of(&key, holders.len()).ok();
            let holder = shard.and_then(|it| holders[usize::from(it)].as_ref());
            Ok(holder.is_some_and(|it| it.epoch == epoch))
        }
    })
}

async fn execute(agent: &AgentRef, order: Order) -> Result<Value, AgentError> {
    match order {
        Order::Join(id) => {
            let outcome =
                tokio::time::timeout(POLL, async { agent.join(&id).await?.outcome().await }).await;
            return Ok(json!(outcome.ok().transpose()?));
        }
        Order::Status => return Ok(json!(agent.status().await?)),
        Order::Transcript => return Ok(json!(agent.transcript().await?)),
        Order::Relay(request) => return agent.serve_relayed(request).await,
        Order::Send(prompt) => agent.begin(*prompt).await?.detach(),
        Order::Decide(id, verdict) => agent.decide_under_grant(&id, verdict, "").await?,
        Order::Refuse { id, by, reason } => {
            agent.decide_under_grant(&id, Verdict::Refuse(by), &reason).await?
        }
        Order::Expire => agent.expire().await?,
        Order::Cancel => agent.cancel().await?,
        Order::Forget => agent.forget().await?,
    }
    Ok(Value::Null)
}
