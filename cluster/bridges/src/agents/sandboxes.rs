//! The actor through which other nodes reach the sandboxes of this node's agents.

use std::sync::Arc;

use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, SupervisorRef};
use umbel_agents::__private::ServeNode;
use umbel_agents::AgentError;
use umbel_agents::trail::__private::RESTART_AFTER;
use umbel_cluster::{HealthCheck, Node, Offer};

use crate::agents::envelope::Keyring;
use crate::agents::inbox::{Inbox, Mail, Order};

/// The beginning of a receiver's name, before that of its node. No kind has a `~`.
pub(crate) const NODE: &str = "~node/";

struct NodeSandboxes {
    receiver: String,
    keyring: Arc<Keyring>,
    serve: ServeNode,
    inbox: Inbox,
}

impl Actor for NodeSandboxes {
    type Message = Mail;

    async fn handle(&mut self, mail: Mail, context: &mut Context<Self>) -> ActorResult {
        let serve = self.serve.clone();
        let execute = |order: Result<Order, _>| async move {
            match order? {
                Order::Relay(request) => serve(request).await,
                _ => Err(AgentError::Denied("this order is for an agent".into())),
            }
        };
        if let Err(flaw) = self.inbox.accept(mail, &self.keyring, &self.receiver, execute) {
            context.system().dead_letter(flaw.dead_letter("sandboxes"));
        }
        Ok(())
    }
}

/// Starts the actor in the tree of the agents, and registers it under a name.
pub(crate) async fn offer(
    node: &Node,
    tree: &SupervisorRef,
    name: &str,
    keyring: Arc<Keyring>,
    serve: ServeNode,
) -> Result<(), String> {
    let receiver = format!("{NODE}{}", node.id().name);
    let make = move || NodeSandboxes {
        receiver: receiver.clone(),
        keyring: keyring.clone(),
        serve: serve.clone(),
        inbox: Inbox::default(),
    };
    let child = node.system().supervised(format!("{}/~sandboxes", tree.name()), make);
    let address = child.handle().clone();
    tree.start_child(child.backoff(RESTART_AFTER)).await.map_err(|why| why.reason())?;
    let offer = Offer::new().check(HealthCheck::None);
    node.register_with(name, &address, offer).await.map_err(|why| why.to_string())
}

/// Returns the actors of the other nodes, with the names of those nodes.
pub(crate) fn others(node: &Node, name: &str) -> Vec<(String, Address<Mail>)> {
    let others = node.discover::<Mail>(name).into_iter().filter(|it| it.address.node().is_some());
    others.map(|it| (it.node.name.to_string(), it.address)).collect()
}

#[cfg(test)]
mod tests;
