//! One tenure of a name or shard on this node, from the start of its actor to its hand-over.

use std::any::TypeId;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::owned::Lease;
use umbel_grants::{Command, Ending, Key, Move, Row, SessionId};

use crate::entities::Census;
use crate::inbox;
use crate::probe::Safeguard;
use crate::shared::Shared;

/// Maximum time for which a move waits for the last messages of the other nodes.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(3);

/// Time from the start of a move after which work that still runs is killed.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay of a start that follows a failure. It slows down an actor that can start nowhere.
const BACKOFF: Duration = Duration::from_millis(500);

/// The encoded states of entities, each with its key.
pub(crate) type States = Vec<Vec<u8>>;

/// The states for the next holder, `None` if the actor has stopped by itself, or the reason of a failure.
pub(crate) type Outcome = Result<Option<States>, String>;

/// A grant that this node holds.
pub(crate) struct Holding {
    pub(crate) shared: Arc<Shared>,
    pub(crate) key: Key,
    pub(crate) row: Row,
    pub(crate) session: SessionId,
    pub(crate) epoch: u64,
    pub(crate) lease: Arc<Lease>,
    pub(crate) orders: watch::Receiver<Order>,
}

/// The instruction for a holding.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Run,
    Move(Move),
    Stop,
    /// Stop, because the session is about to close.
    Close,
}

/// The code that runs the actor of a holding.
pub(crate) trait Runner: Send + Sync {
    /// Starts the actor, calls [`Holding::serve`], and stops the actor.
    /// Dropping the future kills the actor.
    fn run<'a>(&'a self, holding: &'a Holding, states: States) -> BoxFuture<'a, Outcome>;

    /// Returns the type of the actor's messages.
    fn messages(&self) -> TypeId;

    /// Returns the numbers of the entities, if this runs entities.
    #[allow(dead_code)]
    fn census(&self) -> Option<Census> {
        None
    }
}

impl Holding {
    /// Runs the actor and reports its end. There is no runner if the caller of a claim has given up.
    pub(crate) async fn run(self, runner: Option<Arc<dyn Runner>>, states: States) {
        let (key, epoch) = (self.key.clone(), self.epoch);
        if self.row.failed_on.is_some() {
            sleep(BACKOFF).await;
        }
        let outcome = match runner {
            Some(runner) => runner.run(&self, states).await,
            None => Ok(None),
        };
        // The end of the node or of its lease is not the actor's. A lapse aborts this task.
        while !self.lease.is_valid() {
            sleep(BACKOFF).await;
        }
        let (system, order) = (self.shared.node.system(), *self.orders.borrow());
        let command = match (outcome, order) {
            _ if order == Order::Close || system.is_stopping() => return,
            (Ok(Some(states)), Order::Move(moving)) => {
                self.send_ahead(moving, states).await;
                Command::Yield { key, epoch }
            }
            (Ok(_), _) => Command::Ended { key, epoch, ending: Ending::Stopped },
            (Err(why), _) => {
                tracing::error!(target: "umbel", name = %key, why, "an owned actor has failed on this node");
                Command::Ended { key, epoch, ending: Ending::Failed { at: system.clock().now() } }
            }
        };
        // A refusal means that the grant has ended in another way.
        let _ = self.shared.links.decide(command).await;
    }

    /// Lets all nodes send to an exported actor. Returns when the actor must handle the rest of its
    /// mailbox and stop, with the deadline for that.
    pub(crate) async fn serve(&self, actor: u64) -> Instant {
        let opened = Command::Opened { key: self.key.clone(), epoch: self.epoch, actor };
        let _ = self.shared.links.decide(opened).await;
        let order = self.next_order().await;
        let deadline = Instant::now() + MOVE_TIMEOUT;
        if let Order::Move(moving) = order
            && !self.shared.omits(Safeguard::Markers)
        {
            let _ = timeout(MARKERS_TIMEOUT, self.wait_for_markers(moving)).await;
        }
        deadline
    }

    /// Waits until the actor must end.
    pub(crate) async fn next_order(&self) -> Order {
        let mut orders = self.orders.clone();
        orders.wait_for(|order| *order != Order::Run).await.map_or(Order::Close, |order| *order)
    }

    /// Waits until each node that is present has sent its last message to this epoch.
    async fn wait_for_markers(&self, moving: Move) {
        let marked = self.shared.until(|state| {
            let holdings = state.holdings.as_ref()?;
            let senders = state.table.sessions().range(..SessionId(moving.index));
            let mut senders = senders.map(|(_, session)| &session.enrolment.node.name);
            let is_absent = |node| self.shared.links.status(node).is_none();
            senders
                .all(|node| holdings.is_marked_by(&self.key, node) || is_absent(node))
                .then_some(())
        });
        marked.await;
    }

    async fn send_ahead(&self, moving: Move, states: States) {
        let next = self.shared.state.lock().table.sessions().get(&moving.to).cloned();
        let Some(next) = next else { return };
        if let Err(why) = inbox::send_states(self, &next.enrolment, states).await {
            tracing::warn!(target: "umbel", shard = %self.key, %why, "entities lose their states in a move");
        }
    }
}
