//! The entity that ties an agent to the holder of its shard.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::Instrument;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Message, Reply};
use umbel_agents::__private::digest;
use umbel_agents::{AgentError, AgentRef, Agents, Approver, Grant, Prompt, StoreError, Verdict};
use umbel_ownership::__private::shard_of;
use umbel_ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel_ownership::{EntityContext, Ownership};

use crate::envelope::{Flaw, Keyring, Purpose, is_sealed};
use crate::replays::Tickets;

/// The name of the type of entities.
pub(crate) const SEATS: &str = "umbel-agents";

/// The body of a sealed request for a ticket. That of a sealed order is the ticket, a space and the order.
pub(crate) const TICKET: &str = "ticket";

/// Maximum number of orders in progress for one agent.
const ORDERS_MAX: usize = 256;

/// Maximum time for which one request waits for an outcome. The caller then asks again.
pub(crate) const POLL: Duration = Duration::from_secs(5);

/// An [`Order`] and its result in JSON, because the codec of links cannot carry a schema or arguments.
/// Both may be in envelopes.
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
    Refuse {
        id: String,
        by: Approver,
        reason: String,
    },
    Transcript,
    /// Only the agents of modules get this one, and they have seats of their own.
    Relay(Value),
}

impl Order {
    /// Returns the agent that signs the order, or an empty name for the program.
    pub(crate) fn sender(&self) -> &str {
        if let Self::Send(prompt) = self { prompt.sent_by().unwrap_or_default() } else { "" }
    }
}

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
    orders: tokio::task::JoinSet<()>,
    tickets: Tickets,
}

/// The content of a [`Mail`].
enum Request {
    Ticket,
    Order(serde_json::Result<Order>),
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
    fn serve(&mut self, Mail(text, reply): Mail, context: &EntityContext<'_, Self>) {
        let (host, name) = (context.resources().clone(), context.key());
        let grant = grant(&host.ownership, context).limited_by(context.leases());
        let agents = host.agents.borrow().clone().ok_or(AgentError::Stopped);
        let agent = agents.and_then(|it| it.named(name)).map(|it| it.under(Some(grant)));
        self.agent = agent.clone().ok().or(self.agent.take());
        let request = match self.read(&host.keyring, name, &text) {
            Ok(request) => request,
            Err(flaw) => {
                // A key can be personal data, and the sender can have invented the kind.
                let kind = name.split('/').next().filter(|_| agent.is_ok());
                context.system().dead_letter(flaw.dead_letter(kind.unwrap_or_default()));
                return reply.send(refusal(flaw));
            }
        };
        let (digest, name) = (is_sealed(&text).then(|| digest::plain(&text)), name.clone());
        let answer = move |body: String| match digest {
            Some(digest) => reply.send(host.keyring.seal(Purpose::Answer(&digest), &name, &body)),
            None => reply.send(body),
        };
        let Request::Order(order) = request else {
            return answer(self.tickets.issue(Instant::now()));
        };
        while self.orders.try_join_next().is_some() {}
        if let waiting @ ORDERS_MAX.. = self.orders.len() {
            return answer(json!(Err::<(), _>(AgentError::Busy { waiting })).to_string());
        }
        let order = order.map_err(|why| AgentError::Interrupted(why.to_string()));
        self.orders.spawn(
            async move {
                let result = async { execute(&agent?, order?).await }.await;
                answer(json!(result).to_string());
            }
            .in_current_span(),
        );
    }

    fn read(&mut self, keyring: &Keyring, name: &str, text: &str) -> Result<Request, Flaw> {
        if !is_sealed(text) {
            return keyring.admit_plain().map(|()| Request::Order(serde_json::from_str(text)));
        }
        let letter = keyring.open(Purpose::Order(name), text)?;
        let Some((ticket, order)) = letter.body.split_once(' ') else { return Ok(Request::Ticket) };
        self.tickets.redeem(ticket, Instant::now())?;
        match serde_json::from_str::<Order>(order) {
            Ok(order) if order.sender() != letter.from => Err(Flaw::WrongSender),
            order => Ok(Request::Order(order)),
        }
    }
}

/// Returns the answer to a refused message. It has no seal, because its sender may lack the secret.
pub(crate) fn refusal(flaw: Flaw) -> String {
    json!(Err::<(), _>(AgentError::Denied(flaw.to_string()))).to_string()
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
