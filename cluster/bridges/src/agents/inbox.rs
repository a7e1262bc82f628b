//! The receiver's side of the requests to agents and to nodes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;
use umbel_actors::{Message, Reply};
use umbel_agents::__private::digest;
use umbel_agents::{AgentError, Approver, Prompt, Verdict};

use crate::agents::envelope::{Flaw, Keyring, Purpose, is_sealed};
use crate::agents::replays::Tickets;

/// The body of a sealed request for a ticket. That of a sealed order is the ticket, a space and the order.
pub(crate) const TICKET: &str = "ticket";

/// Maximum number of orders in progress for one receiver.
const ORDERS_MAX: usize = 256;

/// The orders in progress for one receiver, and its tickets.
#[derive(Default)]
pub(crate) struct Inbox {
    orders: JoinSet<()>,
    tickets: Tickets,
}

/// An [`Order`] and its result in JSON, because the codec of links cannot carry a schema or arguments.
/// Both may be in envelopes.
///
/// A node whose sandboxes stop refuses it like a service: the caller gets an error, and the shutdown counts no loss.
#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AgentMail", __addressee = Service)]
pub(crate) struct Mail(pub(crate) String, pub(crate) Reply<String>);

/// A request to an agent. Other nodes read it, so a variant changes only with the protocol version.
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
    /// Only the agents of modules get this one, and they have seats of their own. So do the sandboxes of a node.
    Relay(Value),
}

impl Order {
    /// Returns the agent that signs the order, or an empty name for the program.
    pub(crate) fn sender(&self) -> &str {
        if let Self::Send(prompt) = self { prompt.sent_by().unwrap_or_default() } else { "" }
    }
}

/// The content of a [`Mail`].
enum Request {
    Ticket,
    Order(serde_json::Result<Order>),
}

impl Inbox {
    /// Answers a mail to the receiver with this name. An order runs in a task of its own.
    pub(crate) fn accept<F>(
        &mut self,
        Mail(text, reply): Mail,
        keyring: &Arc<Keyring>,
        name: &str,
        execute: impl FnOnce(Result<Order, AgentError>) -> F,
    ) -> Result<(), Flaw>
    where
        F: Future<Output = Result<Value, AgentError>> + Send + 'static,
    {
        let request = match self.read(keyring, name, &text) {
            Ok(request) => request,
            Err(flaw) => {
                reply.send(refusal(flaw));
                return Err(flaw);
            }
        };
        let digest = is_sealed(&text).then(|| digest::plain(&text));
        let (keyring, name) = (keyring.clone(), name.to_owned());
        let answer = move |body: String| match digest {
            Some(digest) => reply.send(keyring.seal(Purpose::Answer(&digest), &name, &body)),
            None => reply.send(body),
        };
        while self.orders.try_join_next().is_some() {}
        match (request, self.orders.len()) {
            (Request::Ticket, _) => answer(self.tickets.issue(Instant::now())),
            (_, waiting @ ORDERS_MAX..) => {
                answer(json!(Err::<(), _>(AgentError::Busy { waiting })).to_string());
            }
            (Request::Order(order), _) => {
                let result = execute(order.map_err(|why| AgentError::Interrupted(why.to_string())));
                let answered = async move { answer(json!(result.await).to_string()) };
                self.orders.spawn(answered.in_current_span());
            }
        }
        Ok(())
    }

    pub(crate) fn abort(&mut self) {
        self.orders.abort_all();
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
