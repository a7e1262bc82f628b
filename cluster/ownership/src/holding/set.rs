//! The names and shards that this node holds under its session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::owned::{Lease, Placement};
use umbel_actors::__private::task;
use umbel_cluster::protocol::NodeName;

use crate::grants::{Defect, Grant, Grants, Key, Kind, Purpose, SessionId};
use crate::holding::inbox::{self, Opening};
use crate::holding::loan::Loans;
use crate::holding::shared::{Runners, Shared};
use crate::holding::{Holding, Lapse, Order, Runner, Transfer, withdrawn};

/// Maximum length of the states that wait for their shards to open.
const ARRIVED_BYTES_MAX: usize = 1 << 30;

/// Everything that runs under one session. Dropping it kills the actors.
pub(crate) struct Holdings {
    pub(crate) session: SessionId,
    lease: Arc<Lease>,
    /// The lease of the holdings with [`Lapse::End`]. Each thaw begins a new one.
    unbroken: Arc<Lease>,
    /// The lease of revocable shards, which ends only with the session.
    endless: Arc<Lease>,
    /// True from the moment at which the node has noticed a lapse.
    pub(crate) is_frozen: bool,
    /// The defects for which the node gives way.
    pub(crate) verdict: BTreeSet<Defect>,
    /// True until the node has had all its links, or the leader has had the time for a verdict.
    pub(crate) awaits_links: bool,
    freezes: watch::Sender<()>,
    held: BTreeMap<Key, Held>,
    /// The markers that this node sends for the moves in progress, with the epochs that they end.
    markers: BTreeMap<Key, (u64, AbortOnDropHandle<()>)>,
    arrived: BTreeMap<Key, Arrived>,
    /// The actors that their holders have announced, until the table has them.
    openings: BTreeMap<Key, Opening>,
    pub(crate) loans: Loans,
    /// The shards that have moved on, and whose late entities still run here.
    lingering: Vec<(Key, AbortOnDropHandle<()>)>,
    is_closing: bool,
}

struct Held {
    epoch: u64,
    order: watch::Sender<Order>,
    /// The kind and the runner, unless the name is claimed or the grant is declined.
    placed: Option<(Kind, Weak<dyn Runner>)>,
    /// The nodes that have sent their last message to this epoch.
    marked_by: BTreeSet<NodeName>,
    _task: AbortOnDropHandle<()>,
}

/// The entities that the holder of an epoch has sent ahead.
#[derive(Default)]
struct Arrived {
    epoch: u64,
    transfer: Transfer,
    bytes: usize,
}

impl Holdings {
    /// Creates the holdings of a session. Its lease lasts until `end`.
    pub(crate) fn new(session: SessionId, end: Instant) -> Self {
        let (held, markers, arrived, openings, lingering, is_closing) = Default::default();
        let now = Instant::now();
        let (lease, unbroken, loans) = (Lease::freezing(now), Lease::new(now), Loans::new(end));
        lease.end_at(end);
        unbroken.end_at(end);
        let endless = Lease::new(now);
        endless.set_end(Duration::from_nanos(u64::MAX));
        Self {
            session,
            lease,
            unbroken,
            endless,
            is_frozen: false,
            verdict: BTreeSet::new(),
            awaits_links: true,
            freezes: watch::Sender::default(),
            held,
            markers,
            arrived,
            openings,
            loans,
            lingering,
            is_closing,
        }
    }

    pub(crate) fn has_lease(&self) -> bool {
        self.lease.is_valid()
    }

    /// Sets a later end of the lease. Returns whether it had lapsed.
    pub(crate) fn extend(&mut self, end: Instant) -> bool {
        let had_lapsed = !self.has_lease();
        if had_lapsed {
            std::mem::replace(&mut self.unbroken, Lease::new(Instant::now())).revoke();
        }
        self.loans.follow_lease(end);
        self.unbroken.end_at(end);
        self.lease.end_at(end);
        had_lapsed
    }

    /// Ends the actors that cannot be frozen, after the lease has lapsed. The others have stopped by the clock.
    pub(crate) fn freeze(&mut self) {
        self.is_frozen = true;
        self.unbroken.revoke();
        self.freezes.send_replace(());
    }

    /// Returns all leases under which actors run.
    pub(crate) fn leases(&self) -> Vec<Arc<Lease>> {
        vec![self.lease.clone(), self.unbroken.clone(), self.endless.clone()]
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        let moving = self.markers.keys().chain(self.arrived.keys()).chain(self.openings.keys());
        self.held.keys().chain(moving)
    }

    /// Starts, instructs or kills the actor of a row, so that it agrees with the table.
    pub(crate) fn follow(
        &mut self,
        shared: &Arc<Shared>,
        table: &Grants,
        key: &Key,
        runners: &Runners,
    ) {
        let row = table.rows().get(key);
        let grant = row.and_then(|row| row.grant);
        let has_ended = |epoch| table.index() > epoch && grant.is_none_or(|it| it.epoch != epoch);
        if self.held.get(key).is_some_and(|held| has_ended(held.epoch)) {
            self.held.remove(key);
        }
        let is_open = |epoch| grant.is_some_and(|it| it.epoch == epoch && it.actor.is_some());
        if self.openings.get(key).is_some_and(|it| has_ended(it.epoch) || is_open(it.epoch)) {
            self.openings.remove(key);
        }
        let is_complete = self.arrived.get(key).is_some_and(|it| has_ended(it.epoch));
        let arrived = is_complete.then(|| self.arrived.remove(key)).flatten();
        let own = grant.filter(|grant| grant.session == self.session && !self.is_closing);
        let Some((row, grant)) = row.zip(own).filter(|_| !key.is_reserved()) else { return };
        let held = self.held.entry(key.clone()).or_insert_with(|| {
            let runner = match &row.purpose {
                Purpose::Claimed { token } => runners.claimed.get(token).cloned(),
                Purpose::Placed { kind, .. } => runners.for_grant(kind, grant),
            };
            let running = runner.as_ref().filter(|it| !withdrawn::declines(&***it));
            let placed = row.kind().cloned().zip(running.map(Arc::downgrade));
            let transfer =
                arrived.filter(|it| grant.follows == Some(it.epoch)).unwrap_or_default().transfer;
            let lease = match (&row.purpose, runner.as_ref().map(|it| it.at_lapse())) {
                _ if table.is_revocable(key) => &self.endless,
                // A program may use a claim as a lock, and learns of its loss by the actor's end.
                (Purpose::Claimed { .. }, _) | (_, Some(Lapse::End)) => &self.unbroken,
                (_, Some(Lapse::Freeze) | None) => &self.lease,
            };
            let (order, orders) = watch::channel(Order::Run);
            let holding = Holding {
                shared: shared.clone(),
                key: key.clone(),
                row: row.clone(),
                session: self.session,
                epoch: grant.epoch,
                lease: lease.clone(),
                freezes: self.freezes.subscribe(),
                resists_freeze: OnceLock::new(),
                orders,
            };
            let task = AbortOnDropHandle::new(task::spawn_on(
                &shared.runtime,
                Box::pin(holding.run(runner, transfer)),
            ));
            Held { epoch: grant.epoch, order, placed, marked_by: BTreeSet::new(), _task: task }
        });
        if let Some(moving) = grant.moving {
            held.order.send_replace(Order::Move(moving));
        } else if row.is_stopping {
            held.order.send_replace(Order::Stop);
        }
    }

    /// Sends this node's marker to the holder of a row that has begun to move. `left` is the
    /// placement that senders on this node may still be using.
    pub(crate) fn mark(
        &mut self,
        shared: &Shared,
        table: &Grants,
        key: &Key,
        left: Option<Arc<Placement>>,
    ) {
        let Some((_, Grant { session, epoch, actor: Some(actor), moving: Some(_), .. })) =
            table.holder(key)
        else {
            self.markers.remove(key);
            return;
        };
        if self.markers.get(key).is_some_and(|(marked, _)| *marked == epoch) {
            return;
        }
        let holder = table.sessions()[&session].enrolment.clone();
        let (node, marked) = (shared.node.clone(), key.clone());
        let task = AbortOnDropHandle::new(task::spawn_on(
            &shared.runtime,
            Box::pin(async move {
                if let Some(left) = left {
                    left.vacated().await;
                }
                node.flush_large_messages(&holder.node, actor).await;
                inbox::send_marker(&node, &holder, marked, epoch).await;
            }),
        ));
        self.markers.insert(key.clone(), (epoch, task));
    }

    pub(crate) fn add_marker(&mut self, key: &Key, epoch: u64, from: NodeName) {
        if let Some(held) = self.held.get_mut(key).filter(|held| held.epoch == epoch) {
            held.marked_by.insert(from);
        }
    }

    pub(crate) fn is_marked_by(&self, key: &Key, node: &NodeName) -> bool {
        self.held.get(key).is_some_and(|held| held.marked_by.contains(node))
    }

    pub(crate) fn add_opening(&mut self, key: &Key, opening: Opening) {
        if self.openings.get(key).is_none_or(|known| known.epoch < opening.epoch) {
            self.openings.insert(key.clone(), opening);
        }
    }

    /// Returns the actor of a grant, as soon as the table or its holder has named it.
    pub(crate) fn actor(&self, key: &Key, grant: Grant) -> Option<u64> {
        let is_it = |it: &&Opening| (it.session, it.epoch) == (grant.session, grant.epoch);
        grant.actor.or_else(|| Some(self.openings.get(key).filter(is_it)?.actor))
    }

    /// Keeps entities until their shard opens here. Returns `false` if they are refused.
    pub(crate) fn add_transfer(&mut self, key: &Key, epoch: u64, transfer: Transfer) -> bool {
        if self.arrived.values().map(|it| it.bytes).sum::<usize>() > ARRIVED_BYTES_MAX {
            return false;
        }
        let arrived = self.arrived.entry(key.clone()).or_default();
        if arrived.epoch < epoch {
            *arrived = Arrived { epoch, ..Arrived::default() };
        }
        if arrived.epoch == epoch {
            arrived.bytes +=
                transfer.records.iter().map(|it| it.len() + size_of_val(it)).sum::<usize>();
            arrived.transfer.records.extend(transfer.records);
        }
        arrived.epoch == epoch
    }

    /// Gives or renews a loan to the holder of an epoch. A new one needs a shard that has not opened here.
    pub(crate) fn lend(&mut self, key: &Key, epoch: u64) -> Option<Duration> {
        let may_begin =
            !self.is_closing && self.arrived.get(key).is_some_and(|it| it.epoch == epoch);
        self.loans.lend(key, epoch, may_begin)
    }

    pub(crate) fn linger(&mut self, key: Key, task: AbortOnDropHandle<()>) {
        self.lingering.retain(|(_, task)| !task.is_finished());
        self.lingering.push((key, task));
    }

    /// Returns the names and shards of which something still runs here.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = &Key> {
        let held = self.held.iter().filter(|(_, held)| !held.order.is_closed());
        let lingering = self.lingering.iter().filter(|(_, task)| !task.is_finished());
        held.map(|(key, _)| key).chain(lingering.map(|(key, _)| key))
    }

    /// Returns the runner of an actor that has not ended.
    pub(crate) fn runner(&self, key: &Key) -> Option<&Weak<dyn Runner>> {
        let held = self.held.get(key).filter(|held| !held.order.is_closed())?;
        held.placed.as_ref().map(|(_, runner)| runner)
    }

    /// Returns whether a singleton or any entities of a kind still run here.
    pub(crate) fn runs(&self, kind: &Kind) -> bool {
        let keys = kind.keys();
        self.of_kind(kind).any(|held| !held.order.is_closed())
            || self.lingering.iter().any(|(key, task)| keys.contains(key) && !task.is_finished())
    }

    /// Asks the singleton or the shards of a kind to stop, unless they have another order.
    pub(crate) fn stop(&self, kind: &Kind) {
        for held in self.of_kind(kind).filter(|held| *held.order.borrow() == Order::Run) {
            held.order.send_replace(Order::Stop);
        }
    }

    fn of_kind(&self, kind: &Kind) -> impl Iterator<Item = &Held> {
        let held = self.held.range(kind.keys()).map(|(_, held)| held);
        held.filter(move |held| held.placed.as_ref().is_some_and(|(its, _)| its == kind))
    }

    /// Asks all actors to stop, and starts no more.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
        for held in self.held.values() {
            held.order.send_replace(Order::Close);
        }
    }

    /// Returns whether all actors have stopped, also those under a loan of this node.
    pub(crate) fn is_idle(&self) -> bool {
        self.unfinished().next().is_none() && self.loans.have_ended()
    }
}

impl Drop for Holdings {
    fn drop(&mut self) {
        self.leases().iter().for_each(|lease| lease.revoke());
    }
}
