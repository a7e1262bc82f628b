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
use umbel_cluster::protocol::NodeName;

use crate::grants::{Changed, Enrolment, Key, Name, SessionId};
use crate::holding::set::Holdings;
use crate::holding::shared::Shared;
use crate::holding::{Holding, Successor, Transfer};

/// Length from which a message takes no further state.
const PART_BYTES: usize = 64 << 10;

/// Time in which the next holder must answer. Its application may be busy, and a move without its answer loses the states.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Pause before a message of a move is sent again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Handoff")]
pub(crate) enum Handoff {
    Marker {
        key: Key,
        epoch: u64,
        from: NodeName,
    },
    /// The hand-off records of entities, which go ahead of their shard.
    Records {
        key: Key,
        epoch: u64,
        records: Vec<Vec<u8>>,
        reply: Reply<()>,
    },
    /// Asks for a [loan](crate::holding::loan), or for its renewal. The answer is its time.
    Borrow {
        key: Key,
        epoch: u64,
        lender: SessionId,
        reply: Reply<Duration>,
    },
    Return {
        key: Key,
        epoch: u64,
    },
    /// Announces the actor of a row that has moved. The table has it only after a sync of the voters.
    Opening {
        key: Key,
        opening: Opening,
    },
    /// A request to a shard that waits for its [jobs](crate::holding::jobs).
    Call {
        name: Name,
        request: Vec<u8>,
        within: Duration,
        /// Gets `None` if the entities have no jobs on this node.
        reply: Reply<Option<Vec<u8>>>,
    },
}

/// The actor that the holder of a grant has started.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Opening {
    pub(crate) session: SessionId,
    pub(crate) epoch: u64,
    pub(crate) actor: u64,
}

struct Inbox(Weak<Shared>);

impl Actor for Inbox {
    type Message = Handoff;

    async fn handle(&mut self, message: Handoff, _: &mut Context<Self>) -> ActorResult {
        let Some(shared) = self.0.upgrade() else { return Ok(()) };
        if let Handoff::Call { name, request, within, reply } = message {
            let Some(jobs) = shared.jobs(&name) else {
                reply.send(None);
                return Ok(());
            };
            let answer = jobs.answer(&request, reply.remaining().unwrap_or(within));
            tokio::spawn(async move {
                if let Some(answer) = answer.await {
                    reply.send(Some(answer));
                }
            });
            return Ok(());
        }
        shared
            .update(|state| state.holdings.as_mut().map_or(Changed::NoRow, |it| message.apply(it)));
        Ok(())
    }
}

impl Handoff {
    fn apply(self, holdings: &mut Holdings) -> Changed {
        match self {
            Self::Marker { key, epoch, from } => {
                holdings.add_marker(&key, epoch, from);
                Changed::NoRow
            }
            Self::Records { key, epoch, records, reply } => {
                if holdings.add_transfer(&key, epoch, Transfer { records }) {
                    reply.send(());
                }
                // Drops the transfer if it came too late.
                Changed::Row(key)
            }
            Self::Borrow { key, epoch, lender, reply } => {
                if lender == holdings.session
                    && let Some(time) = holdings.lend(&key, epoch)
                {
                    reply.send(time);
                }
                Changed::NoRow
            }
            Self::Return { key, epoch } => {
                holdings.loans.take_back(&key, epoch);
                Changed::NoRow
            }
            Self::Opening { key, opening } => {
                holdings.add_opening(&key, opening);
                Changed::Row(key)
            }
            Self::Call { .. } => Changed::NoRow,
        }
    }
}

pub(crate) async fn start(shared: &Arc<Shared>) -> Result<Address<Handoff>, SpawnError> {
    shared.node.system().start(Inbox(Arc::downgrade(shared))).await
}

pub(crate) fn of(node: &Node, session: &Enrolment) -> Option<Address<Handoff>> {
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

/// Lets the other nodes send to an actor that has moved here. A node that misses this waits for the table.
pub(crate) fn send_opening(holding: &Holding, actor: u64) {
    let Holding { shared, key, session, epoch, .. } = holding;
    let opening = Opening { session: *session, epoch: *epoch, actor };
    let inboxes: Vec<_> = (shared.state.lock().table.sessions().values())
        .filter(|it| shared.links.has(&it.enrolment.node))
        .filter_map(|it| of(&shared.node, &it.enrolment))
        .collect();
    for inbox in inboxes {
        let _ = inbox.try_tell(Handoff::Opening { key: key.clone(), opening });
    }
}

/// Sends the hand-off records of a shard to its next holder.
pub(crate) async fn send_records(
    holding: &Holding,
    next: &Successor,
    records: Vec<Vec<u8>>,
) -> Result<(), AskError> {
    let inbox = of(&holding.shared.node, &next.enrolment).ok_or(AskError::NoSuchActor)?;
    let mut rest = records.into_iter().peekable();
    while rest.peek().is_some() {
        let (mut records, mut bytes) = (Vec::new(), 0);
        while let Some(record) = rest.next_if(|_| bytes < PART_BYTES) {
            bytes += record.len() + 1;
            records.push(record);
        }
        let (key, epoch) = (holding.key.clone(), holding.epoch);
        let ask = inbox.ask_within(ANSWER_TIMEOUT, |reply| Handoff::Records {
            key,
            epoch,
            records,
            reply,
        });
        while_enrolled(&holding.shared, next.session, ask).await?;
    }
    Ok(())
}

/// Waits for an answer of the next holder, until its session ends.
pub(crate) async fn while_enrolled(
    shared: &Shared,
    next: SessionId,
    ask: impl Future<Output = Result<(), AskError>>,
) -> Result<(), AskError> {
    let ended = shared.until(|it| (!it.table.sessions().contains_key(&next)).then_some(()));
    tokio::select! {
        biased;
        answer = ask => answer,
        () = ended => Err(AskError::NoSuchActor),
    }
}
