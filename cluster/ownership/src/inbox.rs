//! The actor through which a node receives the messages of planned moves.
//!
//! They travel on the data lane. So a marker arrives after all messages that its node sent before.

use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, AskError, Message, Reply, SpawnError};
use umbel_cluster::Node;
use umbel_grants::{Changed, Enrolment, Key};
use umbel_protocol::NodeName;

use crate::holding::{Holding, States};
use crate::shared::Shared;

/// Length from which a message takes no further state.
const PART_BYTES: usize = 64 << 10;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Handoff")]
pub(crate) enum Handoff {
    Marker { key: Key, epoch: u64, from: NodeName },
    States { key: Key, epoch: u64, states: States, reply: Reply<()> },
}

struct Inbox(Weak<Shared>);

impl Actor for Inbox {
    type Message = Handoff;

    async fn handle(&mut self, message: Handoff, _: &mut Context<Self>) -> ActorResult {
        let Some(shared) = self.0.upgrade() else { return Ok(()) };
        shared.update(|state| match (&mut state.holdings, message) {
            (None, _) => Changed::NoRow,
            (Some(holdings), Handoff::Marker { key, epoch, from }) => {
                holdings.add_marker(&key, epoch, from);
                Changed::NoRow
            }
            (Some(holdings), Handoff::States { key, epoch, states, reply }) => {
                if holdings.add_states(&key, epoch, states) {
                    reply.send(());
                }
                // Drops the states if they came too late.
                Changed::Row(key)
            }
        });
        Ok(())
    }
}

pub(crate) async fn start(shared: &Arc<Shared>) -> Result<Address<Handoff>, SpawnError> {
    shared.node.system().start(Inbox(Arc::downgrade(shared))).await
}

fn of(node: &Node, session: &Enrolment) -> Option<Address<Handoff>> {
    let (path, actor) = node.import(&session.node, session.inbox);
    Address::imported(path, actor)
}

/// Notifies a holder that this node sends nothing more to an epoch. The caller limits the time.
pub(crate) async fn send_marker(node: &Node, holder: &Enrolment, key: Key, epoch: u64) {
    let Some(inbox) = of(node, holder) else { return };
    let mut marker = Handoff::Marker { key, epoch, from: node.id().name };
    while let Err(why) = inbox.tell(marker).await {
        marker = why.into_message();
        sleep(RETRY_INTERVAL).await;
    }
}

/// Sends the states of a shard to its next holder.
pub(crate) async fn send_states(
    holding: &Holding,
    next: &Enrolment,
    mut rest: States,
) -> Result<(), AskError> {
    let inbox = of(&holding.shared.node, next).ok_or(AskError::NoSuchActor)?;
    while !rest.is_empty() {
        let (mut states, mut bytes) = (States::new(), 0);
        while let Some(state) = rest.pop_if(|_| bytes < PART_BYTES) {
            bytes += state.len() + 1;
            states.push(state);
        }
        let (key, epoch) = (holding.key.clone(), holding.epoch);
        inbox.ask(|reply| Handoff::States { key, epoch, states, reply }).await?;
    }
    Ok(())
}
