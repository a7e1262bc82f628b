//! The departure of the entities of a shard from its holder.
//!
//! An entity that is between two turns goes ahead of the shard. A *late* one finishes its turn here,
//! under a [loan](crate::loan), and follows with its queue. So no entity waits for another one.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep_until, timeout_at};
use umbel_actors::__private::owned::Lease;
use umbel_actors::supervision::__private::contained::Contained;
use umbel_actors::wire::Unanswered;
use umbel_actors::{Address, AskError, DeadLetterReason, Exit, TellError};

use super::host::Host;
use super::losses::Losses;
use super::mail::{Mail, Notice};
use super::map::sender_of;
use super::parcel::{self, Luggage, Parcel};
use super::queue::Queue;
use super::shard::{Departing, Shard};
use super::timers::{Timer, TimerChange, after};
use super::turn::{self, Hook, Outcome, Parked};
use super::{AsyncEntity, Parting, state};
use crate::holding::{Holding, Successor};
use crate::inbox;
use crate::loan::Loan;
use crate::probe::Safeguard;

/// Maximum number of late entities of one shard that are in transfer at once.
const TRANSFERS_MAX: usize = 256;

/// Time in which the next holder must confirm the late entities, after the time for their turns.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

const TOO_SLOW: &str = "its turn did not end in the time for a move";

/// An entity that has left its worker, with its timers.
pub(super) struct Traveller<E: AsyncEntity> {
    pub(super) key: E::Key,
    pub(super) entity: Departing<E>,
    pub(super) queue: Option<Queue<E>>,
    pub(super) timers: Vec<Timer<E::Message>>,
}

/// A shard that has left its worker. Dropping it cancels its turns, and reports what it has lost.
pub(super) struct Departure<E: AsyncEntity> {
    host: Arc<Host<E>>,
    permit: Arc<Lease>,
    shard: u16,
    epoch: u64,
    losses: Losses<E>,
}

/// An entity after its last turn on this node.
struct Parted<E: AsyncEntity> {
    entity: Option<Contained<E>>,
    luggage: Luggage<E::Message>,
}

/// An entity whose last turn on this node may still run.
struct Late<E: AsyncEntity> {
    key: E::Key,
    parted: BoxFuture<'static, Parted<E>>,
    queue: Option<Queue<E>>,
}

/// The worker of the next holder, and its epoch.
type Destination<E> = (Address<Mail<E>>, u64);

impl<E: AsyncEntity> Departure<E> {
    pub(super) fn new(host: Arc<Host<E>>, shard: &Shard<E>) -> Arc<Self> {
        let (permit, losses) = (shard.permit.clone(), Losses::new(&host, shard.number));
        Arc::new(Self { host, permit, shard: shard.number, epoch: shard.epoch, losses })
    }

    /// Hands the entities to a node of this release. The late ones follow in the background. `unsaved`
    /// has the starts and stops that the store of keys lacks. Returns whether that node has them now.
    pub(super) async fn hand_over(
        self: Arc<Self>,
        holding: &Holding,
        next: &Successor,
        travellers: Vec<Traveller<E>>,
        unsaved: Vec<(E::Key, bool)>,
    ) -> bool {
        // Each key was encoded for its messages, so a parcel with only a key never fails.
        let pack = |parcel: Parcel<&E::Key, &Luggage<E::Message>>| parcel::encode(&parcel).ok();
        let unsaved = unsaved.iter().filter_map(|(key, runs)| pack(Parcel::Unsaved(key, *runs)));
        let (mut parcels, mut late, mut ahead) = (unsaved.collect::<Vec<_>>(), Vec::new(), 0);
        let mut bare = Vec::new();
        self.losses.expect(travellers.len());
        for traveller in travellers {
            consume_budget().await;
            let mut entity = self.part(traveller, Parting::Moving);
            if entity.queue.as_ref().is_none_or(|queue| queue.len() == 0)
                && let Some(parted) = (&mut entity.parted).now_or_never()
            {
                let luggage = self.pack(&entity.key, parted);
                if luggage.is_empty() {
                    self.losses.spare(1);
                    continue;
                }
                if !next.checks_layouts
                    && luggage.timers.is_empty()
                    && let Some(state) = &luggage.state
                    && let Some(state) = state::bare(&entity.key, state)
                {
                    bare.push(state);
                    continue;
                }
                // This fails if a timer's message has an address or a reply. Only a worker can get those.
                if let Some(parcel) = pack(Parcel::Entity(&entity.key, &luggage)) {
                    parcels.push(parcel);
                    ahead += 1;
                    continue;
                }
                entity.parted = Box::pin(async { Parted { entity: None, luggage } });
            }
            parcels.extend(pack(Parcel::Late(&entity.key)));
            late.push(entity);
        }
        self.confirm(bare.len(), &inbox::send_states(holding, next, bare).await);
        let sent = inbox::send_parcels(holding, next, parcels).await;
        self.confirm(ahead, &sent);
        let loan = match sent {
            Ok(()) if !late.is_empty() => Loan::take(holding, next, self.permit.clone()).await,
            _ => None,
        };
        match loan {
            Some(loan) => holding.linger(Box::pin(self.follow(late, loan))),
            None if late.is_empty() => {}
            None => {
                self.losses.explain(None, "the next holder does not answer");
                self.finish(late, after(holding.shared.move_within)).await;
            }
        }
        sent.is_ok()
    }

    /// Ends the entities before their shard is released. Their states go to `next`, if that is a node
    /// of an older release.
    pub(super) async fn end(
        self: Arc<Self>,
        holding: &Holding,
        (why, next): (Parting, Option<&Successor>),
        travellers: Vec<Traveller<E>>,
        deadline: Instant,
    ) {
        self.losses.expect(travellers.len());
        let late = travellers.into_iter().map(|traveller| self.part(traveller, why)).collect();
        let mut states = Vec::new();
        for (key, Parted { entity, luggage }) in self.finish(late, deadline).await {
            let why = DeadLetterReason::Timer("no node can take the timers of its entity");
            self.host.report(&key, luggage.timers.len(), why);
            let (Some(entity), Some(codec)) = (entity, &self.host.options.codec) else {
                self.losses.spare(1);
                continue;
            };
            let keyed = Contained::new((key, entity.into_inner()));
            match (codec.write_by_order)(&keyed) {
                Ok(state) => states.push(state),
                Err(why) => self.losses.explain(Some(&keyed.0), why),
            }
        }
        let count = states.len();
        match next {
            Some(next) => self.confirm(count, &inbox::send_states(holding, next, states).await),
            None => self.losses.explain(None, "the next holder has ended"),
        }
    }

    /// Returns the entities whose last turns end before the deadline.
    async fn finish(&self, late: Vec<Late<E>>, deadline: Instant) -> Vec<(E::Key, Parted<E>)> {
        let finish = async |Late { key, parted, queue: _queue }| {
            let parted = timeout_at(deadline, parted).await;
            let parted = parted.map_err(|_| self.losses.explain(Some(&key), TOO_SLOW)).ok()?;
            Some((key, parted))
        };
        join_all(late.into_iter().map(finish)).await.into_iter().flatten().collect()
    }

    fn confirm(&self, count: usize, sent: &Result<(), AskError>) {
        match sent {
            Ok(()) => {
                self.losses.spare(count);
                self.host.totals().moved += count as u64;
            }
            Err(why) => self.losses.explain(None, why),
        }
    }

    /// Sends each late entity when its turn has ended, as long as the loan lasts.
    async fn follow(self: Arc<Self>, late: Vec<Late<E>>, loan: Loan) {
        let deadline = after(self.host.options.finish_within);
        let (destination, transfers) = (loan.worker().shared(), Semaphore::new(TRANSFERS_MAX));
        let out_of_time = &self.host.entities.shared.state.lock().out_of_time.clone();
        let send = |Late { key, parted, queue }| {
            let (this, destination, transfers) = (&self, destination.clone(), &transfers);
            async move {
                let luggage =
                    match timeout_at(deadline, out_of_time.run_until_cancelled(parted)).await {
                        Ok(Some(parted)) => this.pack(&key, parted),
                        Ok(None) | Err(_) => {
                            this.losses.add(Some(&key), TOO_SLOW);
                            Luggage::none(false)
                        }
                    };
                let Some(destination) = destination.await else {
                    return this.losses.explain(Some(&key), "the next holder has ended");
                };
                let _transfer = transfers.acquire().await;
                this.confirm(1, &this.transfer(destination, key, luggage, queue).await);
            }
        };
        tokio::select! {
            biased;
            () = loan.keep() => self.losses.explain(None, "the next holder does not answer"),
            () = sleep_until(deadline + TRANSFER_TIMEOUT) => {}
            _ = late.into_iter().map(send).collect::<FuturesUnordered<_>>().count() => {}
        }
        loan.give_back().await;
    }

    /// Sends the queue of a late entity, and then the entity.
    async fn transfer(
        &self,
        (worker, epoch): Destination<E>,
        key: E::Key,
        luggage: Luggage<E::Message>,
        mut queue: Option<Queue<E>>,
    ) -> Result<(), AskError> {
        let (shard, mut sent) = (self.shard, 0);
        let mail = |notice| Mail::notice(shard, epoch, key.clone(), notice);
        queue.take_if(|_| self.host.omits(Safeguard::QueueMoves));
        while let Some(letter) = queue.as_mut().and_then(Queue::pop) {
            match worker.tell(mail(Notice::Queued(letter.message))).await {
                Ok(()) => sent += usize::from(letter.caller.is_none()),
                Err(why) => {
                    let exit = Exit::Failed(format!("its queue could not move: {why}"));
                    let message = TellError::into_message(why).into_queued();
                    self.host.totals().lost_messages += 1;
                    self.host.refuse(&key, message, DeadLetterReason::Unread(exit));
                }
            }
        }
        let arrived = |reply| mail(Notice::Arrived(luggage, reply));
        worker.ask_within(TRANSFER_TIMEOUT, arrived).await.inspect_err(|why| {
            if let AskError::LinkLost(node) | AskError::Unreachable(node) = why {
                let why = DeadLetterReason::Refused(Unanswered::LinkLost(node.clone()));
                self.host.totals().lost_messages += sent as u64;
                self.host.report(&key, sent, why);
            }
        })
    }

    /// Encodes the state of an entity, if states move.
    fn pack(&self, key: &E::Key, Parted { entity, luggage }: Parted<E>) -> Luggage<E::Message> {
        let Some((entity, codec)) = entity.zip(self.host.options.codec.as_ref()) else {
            return luggage;
        };
        let state = (codec.write)(&entity).map_err(|why| self.losses.add(Some(key), why)).ok();
        Luggage { state, ..luggage }
    }

    /// Waits for the turn of an entity, and then runs its hook `stopped`.
    fn part(&self, traveller: Traveller<E>, why: Parting) -> Late<E> {
        let Traveller { key, entity, queue, mut timers } = traveller;
        let (host, permit, epoch) = (self.host.clone(), self.permit.clone(), self.epoch);
        let late_key = key.clone();
        let parted = async move {
            let mut outcome = match entity {
                Departing::Idle(entity) => Outcome::Runs(entity, Vec::new()),
                Departing::Busy(parked) => parked.finish().await,
                Departing::Dormant => {
                    return Parted {
                        entity: None,
                        luggage: Luggage { timers, ..Luggage::none(false) },
                    };
                }
            };
            if let Outcome::Runs(entity, changes) = outcome {
                TimerChange::apply(changes, &mut timers);
                let hook = Hook::Part(entity, why);
                let mut turn = Box::pin(turn::hook(host.clone(), key.clone(), epoch, hook));
                let may_run = host.lease.is_valid() && permit.is_valid();
                outcome = match may_run.then(|| turn::begin(&host, sender_of(&key), &mut turn)) {
                    Some(Poll::Ready((outcome, _))) => outcome,
                    _ => Parked::new((&host, &permit), &key, turn, || ()).finish().await,
                };
                host.totals().failed_partings += u64::from(matches!(outcome, Outcome::Failed(_)));
            }
            match outcome {
                Outcome::Runs(entity, changes) => {
                    TimerChange::apply(changes, &mut timers);
                    let luggage = Luggage { timers, ..Luggage::none(false) };
                    Parted { entity: Some(Contained::new(entity)), luggage }
                }
                Outcome::Ended(why) => {
                    Parted { entity: None, luggage: Luggage::none(why == Parting::Stopped) }
                }
                Outcome::Failed(why) => {
                    host.failed(&key, &why);
                    Parted { entity: None, luggage: Luggage::none(false) }
                }
            }
        };
        Late { key: late_key, parted: Box::pin(parted), queue }
    }
}

impl<E: AsyncEntity> Drop for Departure<E> {
    fn drop(&mut self) {
        self.permit.set_end(Duration::ZERO);
    }
}
