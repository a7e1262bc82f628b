//! The departure of the entities of a shard from its holder.
//!
//! An entity that is between two turns goes ahead of the shard. A *late* one finishes its turn here,
//! under a [loan](crate::holding::loan), and follows with its queue. So no entity waits for another one.

use std::future::pending;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep};
use umbel_actors::__private::methods::Asking;
use umbel_actors::__private::owned::Lease;
use umbel_actors::__private::{TimeSlice, after};
use umbel_actors::wire::Unanswered;
use umbel_actors::{AskError, DeadLetterReason, Exit};

use super::host::Host;
use super::instance::{Hook, Instance, Outcome, Parting, Turn};
use super::key::{AnyKey, SharedKey};
use super::losses::Losses;
use super::method::Method;
use super::migration::{Migration, Step, Way};
use super::queue::Queue;
use super::router::{HeldShard, Request};
use super::shard::{Activity, Migrating, Shard};
use super::snapshot::{Record, Snapshot};
use super::timers::{Timer, TimerChange};
use super::turn::{self, Parked, Polled, Subject};
use crate::holding::inbox;
use crate::holding::loan::Loan;
use crate::holding::{Holding, Successor};
use crate::probe::Safeguard;

/// Maximum number of late entities of one shard that are in transfer at once.
const TRANSFERS_MAX: usize = 256;

/// Time in which the next holder must confirm the late entities, after the time for their turns.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

const TOO_SLOW: &str = "its turn did not end in the time for a move";

/// A shard that has left its worker. Dropping it cancels its turns, and reports what it has lost.
pub(super) struct Departure {
    host: Arc<Host>,
    permit: Arc<Lease>,
    shard: u16,
    losses: Losses,
}

/// An entity after its last turn on this node.
struct Parted {
    entity: Option<Box<dyn Instance>>,
    snapshot: Snapshot,
}

/// An entity whose last turn on this node may still run.
struct Late {
    key: SharedKey,
    parted: BoxFuture<'static, Parted>,
    queue: Option<Queue>,
}

impl Departure {
    pub(super) fn new(host: Arc<Host>, shard: &Shard) -> Arc<Self> {
        let losses = Losses::new(&host, shard.number);
        Arc::new(Self { host, permit: shard.permit.clone(), shard: shard.number, losses })
    }

    /// Hands the entities to the next holder. The late ones follow in the background. `unsaved`
    /// has the starts and stops that the store of keys lacks. Returns whether that node has them now.
    pub(super) async fn hand_over(
        self: Arc<Self>,
        holding: &Holding,
        next: &Successor,
        entities: Vec<Migrating>,
        unsaved: Vec<(SharedKey, bool)>,
    ) -> bool {
        let mut migration = Migration::new(self.host.codec);
        for (key, runs) in unsaved {
            migration.add_unsaved(&*key, runs);
        }
        self.losses.expect(entities.len());
        let mut late = Vec::new();
        let mut slice = TimeSlice::default();
        for entity in entities {
            consume_budget().await;
            slice.next_turn().await;
            late.extend(self.add(&mut migration, entity));
        }
        let mut step = migration.first_step();
        loop {
            let has_succeeded = match step {
                Step::SendRecords { records, entities } => {
                    self.confirm(entities, inbox::send_records(holding, next, records).await)
                }
                Step::Borrow => match Loan::take(holding, next, self.permit.clone()).await {
                    Some(loan) => {
                        holding.linger(Box::pin(self.clone().follow(take(&mut late), loan)));
                        true
                    }
                    None => false,
                },
                Step::Abandon => {
                    self.losses.explain(None, "the next holder does not answer");
                    self.finish(take(&mut late), after(holding.shared.move_within)).await;
                    true
                }
                Step::Release { has_records } => return has_records,
            };
            step = migration.next_step(has_succeeded);
        }
    }

    /// Adds an entity to a migration. Returns it if it is late.
    fn add(&self, migration: &mut Migration, entity: Migrating) -> Option<Late> {
        let mut late = self.part(entity, Parting::Moving);
        let has_queue = late.queue.as_ref().is_some_and(|queue| queue.len() > 0);
        let parted = if has_queue { None } else { (&mut late.parted).now_or_never() };
        let Some(parted) = parted else {
            migration.add_late(&*late.key);
            return Some(late);
        };
        let snapshot = self.snapshot(&*late.key, parted);
        match migration.add(&*late.key, &snapshot) {
            Way::Nothing => self.losses.spare(1),
            Way::Ahead => {}
            Way::Late => {
                late.parted = Box::pin(async { Parted { entity: None, snapshot } });
                return Some(late);
            }
        }
        None
    }

    /// Ends the entities before their shard is released. Their states go to `next`, if its link has come up by then.
    pub(super) async fn end(
        self: Arc<Self>,
        holding: &Holding,
        why: Parting,
        next: Option<&Successor>,
        entities: Vec<Migrating>,
        deadline: Instant,
    ) {
        self.losses.expect(entities.len());
        let late = entities.into_iter().map(|entity| self.part(entity, why)).collect();
        let mut records = Vec::new();
        let mut slice = TimeSlice::default();
        for (key, Parted { entity, snapshot }) in self.finish(late, deadline).await {
            slice.next_turn().await;
            let why = DeadLetterReason::Timer("no node can take the timers of its entity");
            self.host.report(&*key, snapshot.timers.len(), why);
            let snapshot = self.snapshot(&*key, Parted::new(entity, Vec::new()));
            if snapshot.is_empty() {
                self.losses.spare(1);
            } else if let Some(record) = self.host.codec.encode(Record::Entity(&*key, &snapshot)) {
                records.push(record);
            } else {
                self.losses.explain(Some(&*key), "its key or its state cannot be encoded");
            }
        }
        let Some(next) = next else {
            return self.losses.explain(None, "the next holder has ended");
        };
        self.confirm(records.len(), inbox::send_records(holding, next, records).await);
    }

    /// Returns the entities whose last turns end before the deadline. Their time begins anew at a thaw.
    async fn finish(&self, late: Vec<Late>, deadline: Instant) -> Vec<(SharedKey, Parted)> {
        let finish = async |Late { key, parted, queue: _queue }| {
            let within = deadline.saturating_duration_since(Instant::now());
            let parted = self.host.lease.timeout(within, parted).await;
            if parted.is_none() {
                self.losses.explain(Some(&*key), TOO_SLOW);
            }
            Some((key, parted?))
        };
        // The first poll runs the hook of an idle entity, and `join_all` would run all of them without a yield.
        let mut slice = TimeSlice::default();
        let mut finished = Vec::new();
        let mut waiting = Vec::new();
        for mut late in late {
            slice.next_turn().await;
            match (&mut late.parted).now_or_never() {
                Some(parted) => finished.push((late.key, parted)),
                None => waiting.push(finish(late)),
            }
        }
        finished.extend(join_all(waiting).await.into_iter().flatten());
        finished
    }

    /// Accounts for entities that were sent. Returns whether the next holder has them.
    fn confirm(&self, count: usize, sent: Result<(), AskError>) -> bool {
        match &sent {
            Ok(()) => {
                self.losses.spare(count);
                self.host.totals().moved += count as u64;
            }
            Err(why) => self.losses.explain(None, why),
        }
        sent.is_ok()
    }

    /// Sends each late entity when its turn has ended, as long as the loan lasts.
    async fn follow(self: Arc<Self>, late: Vec<Late>, loan: Loan) {
        let deadline = self.host.settings().finish_by(&self.host.router.shared);
        let (loan, opened) = (&loan, &loan.worker().map(drop).shared());
        let transfers = &Semaphore::new(TRANSFERS_MAX);
        let (this, within) = (&*self, deadline.saturating_duration_since(Instant::now()));
        let out_of_time = &self.host.router.shared.state.lock().out_of_time.clone();
        let send = |Late { key, parted, queue }| async move {
            let snapshot =
                match this.permit.timeout(within, out_of_time.run_until_cancelled(parted)).await {
                    Some(Some(parted)) => this.snapshot(&*key, parted),
                    Some(None) | None => {
                        this.losses.add(Some(&*key), TOO_SLOW);
                        Snapshot::default()
                    }
                };
            opened.clone().await;
            let _transfer = transfers.acquire().await;
            this.send_late(loan, &*key, snapshot, queue).await;
        };
        tokio::select! {
            biased;
            () = loan.keep() => self.losses.explain(None, "the next holder does not answer"),
            _ = self.permit.timeout(within + TRANSFER_TIMEOUT, pending::<()>()) => {}
            _ = late.into_iter().map(send).collect::<FuturesUnordered<_>>().count() => {}
        }
        loan.give_back().await;
    }

    /// Sends a late entity, and sends it again if a link breaks. The next holder takes only the first copy.
    async fn send_late(
        &self,
        loan: &Loan,
        key: &dyn AnyKey,
        mut snapshot: Snapshot,
        mut queue: Option<Queue>,
    ) {
        let (codec, router) = (self.host.codec, &self.host.router);
        let copy =
            if snapshot.is_empty() { None } else { codec.encode(Record::Entity(key, &snapshot)) };
        let connect = |(path, actor, epoch)| (router.connect)(path, actor, self.shard, epoch);
        while let Some(next) = loan.worker().await.and_then(connect) {
            let sent = self.transfer(&*next, key, snapshot, queue.take()).await;
            let may_repeat = |why: &AskError| {
                matches!(why, AskError::LinkLost(_) | AskError::Unreachable(_) | AskError::Closed)
            };
            let copy = copy.as_ref().filter(|_| sent.as_ref().is_err_and(may_repeat));
            let Some(Ok(Record::Entity(_, again))) = copy.map(|it| codec.decode(it)) else {
                self.confirm(1, sent);
                return;
            };
            snapshot = again;
            sleep(inbox::RETRY_INTERVAL).await;
        }
        self.losses.explain(Some(key), "the next holder has ended");
    }

    /// Sends the queue of a late entity, and then the entity.
    async fn transfer(
        &self,
        next: &dyn HeldShard,
        key: &dyn AnyKey,
        snapshot: Snapshot,
        mut queue: Option<Queue>,
    ) -> Result<(), AskError> {
        let mut sent = 0;
        queue.take_if(|_| self.host.omits(Safeguard::QueueMoves));
        while let Some((message, envelope)) = queue.as_mut().and_then(Queue::pop) {
            match next.requeue(key, message.take_boxed()).await {
                Ok(()) if envelope.caller.is_none() => sent += 1,
                Ok(()) => self.host.router.shared.state.lock().has_moved_asks = true,
                Err(why) => {
                    let exit = Exit::Failed(format!("its queue could not move: {why}"));
                    let message = why.into_message();
                    self.host.totals().lost_messages += u64::from(!message.is_evaluation());
                    self.host.refuse(key, [message], DeadLetterReason::Unread(exit));
                }
            }
        }
        let restore = |reply, asking| next.ask(key, Request::Restore(snapshot, reply), asking);
        Asking::ask(TRANSFER_TIMEOUT, restore).await.inspect_err(|why| {
            let why = match why {
                AskError::LinkLost(node) | AskError::Unreachable(node) => {
                    Unanswered::LinkLost(node.clone())
                }
                AskError::Closed => Unanswered::NoSuchActor,
                _ => return,
            };
            self.host.totals().lost_messages += sent as u64;
            self.host.report(key, sent, DeadLetterReason::Refused(why));
        })
    }

    /// Encodes the state of an entity, if states move.
    fn snapshot(&self, key: &dyn AnyKey, Parted { entity, snapshot }: Parted) -> Snapshot {
        let Some(written) = entity.and_then(|entity| entity.write()) else { return snapshot };
        Snapshot { state: written.map_err(|why| self.losses.add(Some(key), why)).ok(), ..snapshot }
    }

    /// Waits for the turn of an entity, and then runs its hook `stopped`.
    fn part(
        &self,
        Migrating { key, activity, queue, mut timers }: Migrating,
        why: Parting,
    ) -> Late {
        let host = self.host.clone();
        let permit = self.permit.clone();
        let late_key = key.clone();
        let parted = async move {
            let mut outcome = match activity {
                Activity::Idle(entity) => Outcome::Runs(entity, Vec::new()),
                Activity::Busy(parked) => parked.finish().await,
                Activity::Dormant => return Parted::new(None, timers),
            };
            host.totals().failed_last_turns += u64::from(matches!(outcome, Outcome::Failed(_)));
            if let Outcome::Runs(entity, changes) = outcome {
                TimerChange::apply(changes, &mut timers);
                outcome = stop(&host, permit, entity, why).await;
                host.totals().failed_partings += u64::from(matches!(outcome, Outcome::Failed(_)));
            }
            match outcome {
                Outcome::Runs(entity, changes) => {
                    TimerChange::apply(changes, &mut timers);
                    Parted::new(Some(entity), timers)
                }
                Outcome::Ended(why) => {
                    let has_stopped = why == Parting::Stopped;
                    Parted {
                        entity: None,
                        snapshot: Snapshot { has_stopped, ..Snapshot::default() },
                    }
                }
                Outcome::Failed(why) => {
                    host.failed(&*key, &why);
                    Parted::new(None, Vec::new())
                }
            }
        };
        Late { key: late_key, parted: Box::pin(parted), queue }
    }
}

impl Drop for Departure {
    fn drop(&mut self) {
        self.permit.revoke();
    }
}

impl Parted {
    fn new(entity: Option<Box<dyn Instance>>, timers: Vec<Timer>) -> Self {
        Self { entity, snapshot: Snapshot { timers, ..Snapshot::default() } }
    }
}

/// Runs the hook `stopped` of an entity that has left its worker, while the lease and `permit` are valid.
async fn stop(
    host: &Arc<Host>,
    permit: Arc<Lease>,
    entity: Box<dyn Instance>,
    why: Parting,
) -> Outcome {
    let subject = Subject { entity: host.identity(entity.key()), method: Method::STOPPED };
    let mut turn = Turn::new(turn::hook(entity, Hook::Stopped(why)));
    if host.lease.is_valid() && permit.is_valid() {
        match turn::begin(host, &mut host.scope.clone(), subject, &mut turn) {
            Polled::Ended(outcome) => return outcome,
            Polled::Waits(_, rest) => turn = rest,
        }
    }
    Parked::new(host.clone(), permit, subject, turn, || ()).finish().await
}
