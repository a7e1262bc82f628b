//! The right of a shard's previous holder to finish the turns of late entities.
//!
//! The next holder lends the rest of its own lease, and starts none of these entities until the loan
//! is returned or has ended. The voters give the shard to a third node only after that lease has
//! ended, or after the next holder has released the shard, for which it waits. So an entity never
//! runs twice, whichever node fails.
//!
//! The shard's senders would wait for that release, and a late entity can be one of them. So the leader
//! does not move a shard while its holder announces a loan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::owned::Lease;
use umbel_actors::Address;
use umbel_actors::wire::{ActorPath, Imported};
use umbel_grants::{Key, SessionId};

use crate::holding::inbox::{self, Handoff};
use crate::holding::shared::Shared;
use crate::holding::{Holding, Successor};

/// The share of a loan that its borrower uses. Clock rates may differ by the rest.
const USABLE: f64 = 0.95;

/// Number of renewals in the time of one lease.
const RENEWALS: u32 = 12;

/// A loan, on the node that has borrowed it. Dropping it ends the turns.
pub(crate) struct Loan {
    shared: Arc<Shared>,
    key: Key,
    epoch: u64,
    lender: SessionId,
    inbox: Address<Handoff>,
    interval: Duration,
    /// Valid as long as the loan.
    permit: Arc<Lease>,
}

/// The loans of a node that has given them: for each shard, the borrower's epoch and the end.
#[derive(Default)]
pub(crate) struct Loans(BTreeMap<Key, (u64, Instant)>);

impl Loan {
    /// Borrows from the next holder, before the shard is released.
    pub(crate) async fn take(
        holding: &Holding,
        next: &Successor,
        permit: Arc<Lease>,
    ) -> Option<Self> {
        let Holding { shared, key, epoch, .. } = holding;
        let inbox = inbox::of(&shared.node, &next.enrolment)?;
        let (shared, key, epoch) = (shared.clone(), key.clone(), *epoch);
        let interval = next.enrolment.lease / RENEWALS;
        let loan = Self { shared, key, epoch, lender: next.session, inbox, interval, permit };
        loan.renew(next.enrolment.lease).await.then_some(loan)
    }

    /// Renews the loan. Returns when it has ended.
    pub(crate) async fn keep(&self) {
        while self.permit.is_valid() {
            sleep(self.interval.min(self.permit.remaining() / 2)).await;
            self.renew(self.permit.remaining()).await;
        }
    }

    async fn renew(&self, within: Duration) -> bool {
        let (key, epoch, lender, since) =
            (self.key.clone(), self.epoch, self.lender, Instant::now());
        let lent =
            self.inbox.ask_within(within, |reply| Handoff::Borrow { key, epoch, lender, reply });
        let Ok(time) = lent.await else { return false };
        self.permit.end_at(since + time.min(self.interval * RENEWALS).mul_f64(USABLE));
        true
    }

    /// Waits until the next holder has opened the shard. Returns its worker and its epoch, or `None`
    /// if the shard has gone to another session.
    pub(crate) fn worker(&self) -> BoxFuture<'_, Option<(ActorPath, Imported, u64)>> {
        Box::pin(self.shared.until(|state| match state.table.holder(&self.key) {
            Some((_, grant)) if grant.epoch == self.epoch => None,
            Some((node, grant)) if grant.follows == Some(self.epoch) => {
                let actor = state.holdings.as_ref()?.actor(&self.key, grant)?;
                let (path, actor) = self.shared.node.import(node, actor);
                Some(Some((path, actor, grant.epoch)))
            }
            _ => Some(None),
        }))
    }

    /// Ends the turns, and lets the next holder go on at once.
    pub(crate) async fn give_back(&self) {
        self.permit.set_end(Duration::ZERO);
        let returned = Handoff::Return { key: self.key.clone(), epoch: self.epoch };
        // Otherwise the loan ends by itself.
        let _ = timeout(self.interval, self.inbox.tell(returned)).await;
    }
}

impl Loans {
    /// Gives or renews a loan, and returns its time. Once a loan has ended, `may_begin` must be false.
    pub(crate) fn lend(
        &mut self,
        key: &Key,
        epoch: u64,
        lease: &Lease,
        may_begin: bool,
    ) -> Option<Duration> {
        let (time, now) = (lease.remaining(), Instant::now());
        self.0.retain(|_, (_, end)| *end > now);
        let is_allowed = self.0.get(key).map_or(may_begin, |(lent, _)| *lent == epoch);
        is_allowed.then(|| {
            self.0.insert(key.clone(), (epoch, now + time));
            time
        })
    }

    pub(crate) fn take_back(&mut self, key: &Key, epoch: u64) {
        if self.0.get(key).is_some_and(|(lent, _)| *lent == epoch) {
            self.0.remove(key);
        }
    }

    /// Returns the time until which the previous holder of a shard may run entities, unless it has passed.
    pub(crate) fn end(&self, key: &Key) -> Option<Instant> {
        self.0.get(key).map(|(_, end)| *end).filter(|end| *end > Instant::now())
    }

    pub(crate) fn have_ended(&self) -> bool {
        self.0.keys().all(|key| self.end(key).is_none())
    }
}
