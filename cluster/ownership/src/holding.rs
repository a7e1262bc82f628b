//! One tenure of a name or shard on this node, from the start of its actor to its hand-over.
//!
//! The modules below are the third layer: the state of a node, which follows its copy of the table.

pub(crate) mod census;
pub(crate) mod database;
pub(crate) mod follower;
pub(crate) mod inbox;
pub(crate) mod jobs;
pub(crate) mod loan;
mod markers;
mod order;
pub(crate) mod report;
pub(crate) mod routes;
pub(crate) mod set;
pub(crate) mod shared;
pub(crate) mod withdrawn;

use std::any::{Any, TypeId};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::owned::Lease;
use umbel_actors::__private::task;
use umbel_cluster::protocol::NodeId;

use self::census::Census;
pub(crate) use self::order::Order;
use crate::clean_up::on_drop;
use crate::grants::{Command, Ending, Enrolment, Grants, Key, Move, Name, Row, SessionId};
use crate::holding::shared::{Shared, State};
use crate::probe::Safeguard;

/// Maximum number of loans that a node announces. Its status must fit into a packet.
const LENDING_MAX: usize = 1024;

/// Maximum number of overdue actors that the report of a leave names.
const OVERDUE_MAX: usize = 1000;

/// Delay of a start that follows a failure. It slows down an actor that can start nowhere.
const BACKOFF: Duration = Duration::from_millis(500);

/// The entities that the previous holder of a shard has sent ahead, encoded.
#[derive(Default)]
pub(crate) struct Transfer {
    pub(crate) records: Vec<Vec<u8>>,
}

/// The node that holds a name or a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The node.
    pub node: NodeId,
    /// The number of its grant. Each later holder has a higher one.
    pub epoch: u64,
}

impl Holder {
    pub(crate) fn of(table: &Grants, key: &Key) -> Option<Self> {
        table.holder(key).map(|(node, grant)| Self { node: node.clone(), epoch: grant.epoch })
    }
}

/// The routes to the entities of one name by their encoded keys, for messages of any type.
pub(crate) type AnyFamily = Arc<dyn Any + Send + Sync>;

/// The end of an actor, or the reason of its failure.
pub(crate) type Outcome = Result<Fate, String>;

/// The way in which an actor has ended without a failure.
pub(crate) enum Fate {
    /// It has stopped by itself, or has never run.
    Stopped,
    /// It has followed its order.
    Released,
}

/// The next holder of a row that moves.
pub(crate) struct Successor {
    pub(crate) session: SessionId,
    pub(crate) enrolment: Enrolment,
}

/// A grant that this node holds.
pub(crate) struct Holding {
    pub(crate) shared: Arc<Shared>,
    pub(crate) key: Key,
    pub(crate) row: Row,
    pub(crate) session: SessionId,
    pub(crate) epoch: u64,
    pub(crate) lease: Arc<Lease>,
    /// Notified at each freeze of the node.
    pub(crate) freezes: watch::Receiver<()>,
    /// Returns whether the actor now has parts that a freeze would not stop.
    pub(crate) resists_freeze: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    pub(crate) orders: watch::Receiver<Order>,
}

/// The effect of a lapse of the node's lease on a holding.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lapse {
    /// The actor waits, and goes on with its state.
    Freeze,
    /// The actor is killed, because work outside of it stops only then.
    End,
}

/// The code that runs the actor of a holding.
pub(crate) trait Runner: Any + Send + Sync {
    /// Starts the actor, calls [`Holding::serve`], and stops the actor.
    /// Dropping the future kills the actor.
    fn run<'a>(&'a self, holding: &'a Holding, transfer: Transfer) -> BoxFuture<'a, Outcome>;

    /// Returns the type of the actor's messages.
    fn messages(&self) -> TypeId;

    fn at_lapse(&self) -> Lapse {
        Lapse::Freeze
    }

    /// Returns the reader of the actor's arguments, if it has any.
    fn arguments(&self) -> Option<umbel_actors::codec::Reader> {
        None
    }

    /// Returns the routes to entities of this type by their encoded keys, if this runs entities.
    fn family(&self, _: &Arc<Shared>, _: &Name, _since: u64) -> Option<AnyFamily> {
        None
    }

    /// Returns the numbers of the entities, if this runs entities.
    fn census(&self) -> Option<Census> {
        None
    }
}

impl Holding {
    /// Runs the actor and reports its end. There is no runner if the caller of a claim has given up.
    pub(crate) async fn run(self, runner: Option<Arc<dyn Runner>>, transfer: Transfer) {
        let (key, epoch) = (self.key.clone(), self.epoch);
        if self.row.failed_on.is_some() {
            sleep(BACKOFF).await;
        }
        let outcome = match runner {
            Some(runner) => tokio::select! {
                biased;
                outcome = self.lease.run(runner.run(&self, transfer)) => outcome,
                Some(why) = self.failed_freeze() => Some(Err(why.to_owned())),
            },
            None => Some(Ok(Fate::Stopped)),
        };
        if outcome.is_none() {
            // A hook may still be running on another thread. An expiry would not wait longer for it.
            let _ = timeout(self.shared.lease, self.lease.unused()).await;
        }
        let outcome = outcome.unwrap_or(Ok(Fate::Stopped));
        self.loan_ended().await;
        // The end of the session is not the actor's. It aborts this task.
        self.shared.until(|state| state.lease().filter(|it| *it == self.session)).await;
        let (system, order) = (self.shared.node.system(), *self.orders.borrow());
        let command = match (outcome, order) {
            _ if order == Order::Close || system.is_stopping() => return,
            (Ok(Fate::Released), Order::Move(_)) => Command::Yield { key, epoch },
            (Ok(_), _) => Command::Ended { key, epoch, ending: Ending::Stopped },
            (Err(why), _) => {
                tracing::error!(target: "umbel", name = %key, why, "an owned actor has failed on this node");
                Command::Ended { key, epoch, ending: Ending::Failed { at: system.clock().now() } }
            }
        };
        // A refusal means that the grant has ended in another way.
        let _ = self.shared.links.report(command).await;
    }

    /// Waits for a freeze that the actor cannot follow, and returns the reason.
    async fn failed_freeze(&self) -> Option<&'static str> {
        let mut freezes = self.freezes.clone();
        loop {
            freezes.changed().await.ok()?;
            if self.resists_freeze.get().is_some_and(|resists| resists()) {
                return Some("the lease has lapsed, and its linked children cannot be frozen");
            }
        }
    }

    /// Lets all nodes send to an exported actor. Returns when the actor must handle the rest of its
    /// mailbox and stop, with the deadline for that.
    pub(crate) async fn serve(&self, actor: u64) -> Instant {
        if self.row.grant.is_some_and(|grant| grant.follows.is_some()) {
            inbox::send_opening(self, actor);
        }
        let opened = Command::Opened { key: self.key.clone(), epoch: self.epoch, actor };
        let _ = self.shared.links.report(opened).await;
        let since = match self.next_order().await {
            Order::Move(moving) if !self.shared.omits(Safeguard::Markers) => {
                markers::wait(self, moving).await
            }
            _ => Instant::now(),
        };
        since + self.shared.move_within
    }

    /// Waits until the actor must end.
    pub(crate) async fn next_order(&self) -> Order {
        Order::next(self.orders.clone()).await
    }

    /// Returns the next holder, unless its session has ended. Waits until the deadline for one that is
    /// not present: a node that has just started can be linked with the leader long before all others.
    pub(crate) async fn successor(&self, moving: Move, deadline: Instant) -> Option<Successor> {
        let is_known = self.shared.until(|state| {
            let session = state.table.sessions().get(&moving.to);
            session.is_none_or(|it| self.shared.links.has(&it.enrolment.node)).then_some(())
        });
        let _ = timeout_at(deadline, is_known).await;
        let enrolment =
            self.shared.state.lock().table.sessions().get(&moving.to)?.enrolment.clone();
        Some(Successor { session: moving.to, enrolment })
    }

    /// Waits until the previous holder can run no entity of this shard any more, and announces the loan
    /// meanwhile.
    pub(crate) async fn loan_ended(&self) {
        let (links, epoch) = (&self.shared.links, self.epoch);
        let end_in = |state: &State| state.holdings.as_ref()?.loans.end(&self.key);
        let current_end = || {
            let mut state = self.shared.state.lock();
            state.holdings.as_mut()?.loans.forget_ended();
            end_in(&state)
        };
        if current_end().is_none() {
            return;
        }
        links.update(|status| {
            let lending = &mut status.lending;
            lending.extend((lending.len() < LENDING_MAX).then_some(epoch));
        });
        let _end = on_drop(|| links.update(|it| it.lending.retain(|it| *it != epoch)));
        while let Some(end) = current_end() {
            let is_changed = self.shared.until(|state| (end_in(state) != Some(end)).then_some(()));
            let _ = timeout_at(end, is_changed).await;
        }
    }

    /// Runs work that outlasts this grant, but not the session. A node that leaves waits for it.
    pub(crate) fn linger(&self, work: BoxFuture<'static, ()>) {
        let lease = self.lease.clone();
        let work = async move { lease.run(work).await.unwrap_or_default() };
        let task = AbortOnDropHandle::new(task::spawn(Box::pin(work)));
        let mut state = self.shared.state.lock();
        if let Some(holdings) = state.holdings.as_mut().filter(|it| it.session == self.session) {
            holdings.linger(self.key.clone(), task);
        }
    }

    /// Reports that the move of an actor has lost work.
    pub(crate) fn report_loss(&self, why: &str) {
        let name = &self.key;
        tracing::error!(target: "umbel", %name, why, "an owned actor has not finished its work in a move");
        let overdue = &mut self.shared.state.lock().overdue;
        if overdue.len() < OVERDUE_MAX {
            overdue.push((name.clone(), format!("{name} ({why})")));
        }
    }
}
