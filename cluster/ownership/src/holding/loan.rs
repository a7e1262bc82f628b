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
use umbel_actors::wire::{ActorPath, Imported};
use umbel_actors::{Address, AskError};
use umbel_grants::{Key, SessionId};

use crate::holding::inbox::{self, Handoff};
use crate::holding::shared::Shared;
use crate::holding::{Holding, Successor};

/// The share of a loan that its borrower uses. Clock rates may differ by the rest.
const USABLE: f64 = 0.95;

/// Number of renewals in the time of one lease.
const RENEWALS: u32 = 12;

/// The time by which a freeze puts off the end of a loan. The thaw sets the real end.
const SUSPENSION: Duration = Duration::from_secs(365 * 24 * 3600);

/// A loan, on the node that has borrowed it. Dropping it ends the turns.
pub(crate) struct Loan {
    shared: Arc<Shared>,
    key: Key,
    epoch: u64,
    lender: SessionId,
    interval: Duration,
    /// Valid as long as the loan.
    permit: Arc<Lease>,
}

/// The loans of a node that has given them: for each shard, the borrower's epoch and the end.
pub(crate) struct Loans {
    given: BTreeMap<Key, (u64, Instant)>,
    /// The end of the node's lease. A loan with the same end outlasts a freeze.
    lease_end: Instant,
}

impl Loan {
    /// Borrows from the next holder, before the shard is released.
    pub(crate) async fn take(
        holding: &Holding,
        next: &Successor,
        permit: Arc<Lease>,
    ) -> Option<Self> {
        let Holding { shared, key, epoch, .. } = holding;
        let (shared, key, epoch) = (shared.clone(), key.clone(), *epoch);
        let interval = next.enrolment.lease / RENEWALS;
        // The next process of a lender that crashes must see this loan.
        shared.links.update(|status| status.loans += 1);
        let loan = Self { shared, key, epoch, lender: next.session, interval, permit };
        let renewal = async {
            let since = Instant::now();
            let mut end = loan.ask(inbox::ANSWER_TIMEOUT).await?;
            // The time counts from the request, so the answer of a lender that was busy leaves too little.
            if since.elapsed() > next.enrolment.lease / 2 {
                end = loan.ask(inbox::ANSWER_TIMEOUT).await?;
            }
            loan.permit.end_at(end);
            Ok(())
        };
        inbox::while_enrolled(&holding.shared, next.session, renewal).await.ok()?;
        Some(loan)
    }

    /// Renews the loan. Returns when the lender has confirmed nothing for a lease. The turns are
    /// frozen while the lender is. For entities that cannot be frozen, this returns at the end of the loan.
    pub(crate) async fn keep(&self) {
        let mut silence = Duration::ZERO;
        while silence < self.interval * RENEWALS && !self.permit.is_lost() {
            let (since, within) = (Instant::now(), self.interval * RENEWALS / 2);
            sleep(self.interval.min(self.permit.lost_in() / 2)).await;
            match self.renew(within.min(self.permit.lost_in())).await {
                Ok(()) => silence = Duration::ZERO,
                // A longer time was a freeze of this node.
                Err(_) => silence += since.elapsed().min(within),
            }
        }
    }

    async fn renew(&self, within: Duration) -> Result<(), AskError> {
        self.ask(within).await.map(|end| self.permit.end_at(end))
    }

    /// Returns the end of the time that the lender gives.
    async fn ask(&self, within: Duration) -> Result<Instant, AskError> {
        let (key, epoch, lender, since) =
            (self.key.clone(), self.epoch, self.lender, Instant::now());
        let inbox = self.inbox().ok_or(AskError::NoSuchActor)?;
        let lent = inbox.ask_within(within, |reply| Handoff::Borrow { key, epoch, lender, reply });
        Ok(since + lent.await?.min(self.interval * RENEWALS).mul_f64(USABLE))
    }

    /// Returns the inbox of the lender's current incarnation, unless its session has ended.
    fn inbox(&self) -> Option<Address<Handoff>> {
        let lender = self.shared.state.lock().table.sessions().get(&self.lender)?.enrolment.clone();
        inbox::of(&self.shared.node, &lender)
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
        self.permit.revoke();
        let returned = Handoff::Return { key: self.key.clone(), epoch: self.epoch };
        let Some(inbox) = self.inbox() else { return };
        // Otherwise the loan ends by itself.
        let _ = timeout(self.interval, inbox.tell(returned)).await;
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.shared.links.update(|status| status.loans = status.loans.saturating_sub(1));
    }
}

impl Loans {
    pub(crate) fn new(lease_end: Instant) -> Self {
        Self { given: BTreeMap::new(), lease_end }
    }

    /// Records a later end of the node's lease. After a freeze, the loans that it has interrupted get that end.
    pub(crate) fn follow_lease(&mut self, lease_end: Instant) {
        let before = std::mem::replace(&mut self.lease_end, lease_end);
        if before <= Instant::now() {
            for (_, end) in self.given.values_mut().filter(|(_, end)| *end == before) {
                *end = lease_end;
            }
        }
    }

    /// Gives or renews a loan, and returns its time. Once a loan has ended, `may_begin` must be false.
    pub(crate) fn lend(&mut self, key: &Key, epoch: u64, may_begin: bool) -> Option<Duration> {
        let now = Instant::now();
        self.given.retain(|_, (_, end)| *end > now || *end == self.lease_end);
        let is_allowed = self.given.get(key).map_or(may_begin, |(lent, _)| *lent == epoch);
        is_allowed.then(|| {
            self.given.insert(key.clone(), (epoch, self.lease_end));
            self.lease_end.saturating_duration_since(now)
        })
    }

    pub(crate) fn take_back(&mut self, key: &Key, epoch: u64) {
        if self.given.get(key).is_some_and(|(lent, _)| *lent == epoch) {
            self.given.remove(key);
        }
    }

    /// Returns the time until which the previous holder of a shard may run entities, unless it has passed.
    pub(crate) fn end(&self, key: &Key) -> Option<Instant> {
        match *self.given.get(key)? {
            (_, end) if end > Instant::now() => Some(end),
            (_, end) => (end == self.lease_end).then(|| end + SUSPENSION),
        }
    }

    pub(crate) fn have_ended(&self) -> bool {
        self.given.keys().all(|key| self.end(key).is_none())
    }
}
