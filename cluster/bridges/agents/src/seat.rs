//! The entity that ties an agent to the holder of its shard.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use umbel_actors::{Message, Reply};
use umbel_agents::{AgentError, AgentRef, Agents, Approver, Grant, Prompt, StoreError, Verdict};
use umbel_ownership::__private::shard_of;
use umbel_ownership::{Entity, EntityContext, Ownership};

/// The name of the type of entities.
pub(crate) const SEATS: &str = "umbel-agents";

/// Maximum time for which one request waits for an outcome. The caller then asks again.
pub(crate) const POLL: Duration = Duration::from_secs(5);

/// An [`Order`] and its result in JSON, because the codec of links cannot carry a schema or arguments.
#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AgentMail")]
pub(crate) struct Mail(pub(crate) String, pub(crate) Reply<String>);

/// A request to an agent. Nodes of earlier releases read it, so a variant never changes.
#[derive(Serialize, Deserialize)]
pub(crate) enum Order {
    Send(Box<Prompt>),
    Join(String),
    Decide(String, Verdict),
    Status,
    Cancel,
    Forget,
    Expire,
    Refuse { id: String, by: Approver, reason: String },
}

#[derive(Default)]
pub(crate) struct Seat {
    pub(crate) node: Option<(Agents, Ownership)>,
    agent: Option<AgentRef>,
    orders: tokio::task::JoinSet<()>,
}

impl Entity for Seat {
    type Key = String;
    type Message = Mail;

    fn handle(&mut self, Mail(order, reply): Mail, context: &mut EntityContext<'_, Self>) {
        /// Maximum number of orders in progress for one agent.
        const ORDERS_MAX: usize = 256;
        let (agents, ownership) = self.node.as_ref().expect("each seat is prepared");
        let grant = grant(ownership, context);
        let agent = agents.named(context.key()).map(|it| it.under(Some(grant)));
        self.agent = agent.clone().ok();
        while self.orders.try_join_next().is_some() {}
        if let waiting @ ORDERS_MAX.. = self.orders.len() {
            return reply.send(json!(Err::<(), _>(AgentError::Busy { waiting })).to_string());
        }
        self.orders.spawn(async move {
            let result = async { execute(&agent?, &order).await }.await;
            reply.send(json!(result).to_string());
        });
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.orders.abort_all();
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

async fn execute(agent: &AgentRef, order: &str) -> Result<Value, AgentError> {
    match serde_json::from_str(order).map_err(|why| AgentError::Interrupted(why.to_string()))? {
        Order::Join(id) => {
            let outcome =
                tokio::time::timeout(POLL, async { agent.join(&id).await?.outcome().await }).await;
            return Ok(json!(outcome.ok().transpose()?));
        }
        Order::Status => return Ok(json!(agent.status().await?)),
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
