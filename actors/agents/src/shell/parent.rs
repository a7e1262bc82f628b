//! The supervised actor of a kind. The agents of that kind are its children.

use std::sync::Arc;

use tokio::sync::oneshot;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, ChildSpec, Message, SpawnOptions};

use super::Shell;
use crate::definition::setup::Setup;
use crate::runtime::Runtime;
use crate::runtime::mail::Mail;
use crate::trail::RESTART_AFTER;
use crate::{AgentRef, BoxFuture, Grant};

struct Parent {
    runtime: Arc<Runtime>,
    name: String,
    started: u64,
}

#[derive(Message)]
struct Start(Box<Shell>, oneshot::Sender<Address<Mail>>);

impl Actor for Parent {
    type Message = Start;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        // A restart has ended the children, so the maintenance must continue their turns.
        self.runtime.is_serving.send_modify(|_| ());
        Ok(())
    }

    async fn handle(
        &mut self,
        Start(shell, reply): Start,
        context: &mut Context<Self>,
    ) -> ActorResult {
        self.started += 1;
        // The name appears in logs and traces, and a key can be personal data.
        let name = Some(format!("{}/{}", self.name, self.started));
        if let Ok(address) =
            context.start_with(SpawnOptions { name, ..SpawnOptions::default() }, *shell).await
        {
            let _ = reply.send(address);
        }
        Ok(())
    }
}

/// Returns the name of a kind's actor.
pub(crate) fn name(runtime: &Runtime, kind: &str) -> String {
    let is_taken = ["trail", "maintenance"].contains(&kind);
    format!("{}/{kind}{}", runtime.name, if is_taken { "~" } else { "" })
}

/// Declares the actor of a kind.
pub(crate) fn declare(runtime: &Arc<Runtime>, kind: &str) -> ChildSpec {
    let (name, shared) = (name(runtime, kind), runtime.clone());
    let parent = runtime.system.supervised(name.clone(), move || Parent {
        runtime: shared.clone(),
        name: name.clone(),
        started: 0,
    });
    parent.backoff(RESTART_AFTER).with_handle(())
}

/// Starts the actor of an agent. The result is `None` if its parent has stopped.
pub(crate) fn start(
    runtime: &Arc<Runtime>,
    setup: &Arc<Setup>,
    agent: &str,
    grant: Option<Grant>,
) -> BoxFuture<'static, Option<Address<Mail>>> {
    let agent =
        AgentRef::defined_by(runtime, setup.clone(), agent).expect("an active agent has a kind");
    let parent = runtime.system.whereis::<Start>(&name(runtime, &agent.kind.agent.name));
    let shell = Box::new(Shell::new(agent.under(grant)));
    Box::pin(async move {
        let (reply, started) = oneshot::channel();
        parent?.tell(Start(shell, reply)).await.ok()?;
        started.await.ok()
    })
}
