//! The right of a shard's previous holder to finish the turns of late entities.
//!
//! The next holder lends the rest of its own lease, and starts none of these entities until the loan
//! is returned or has ended. The voters give the shard to a third node only after that lease has
//! ended, or after the next holder has released the shard, for which it waits. So an entity never
//! runs twice, whichever node fails.
//!
//! The shard's senders would wait for that release, and a late entity can be one of them. So the leader
//! does not move a shard while its holder announces a loan.

pub(crate) mod renewals;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::owned::Lease;
use umbel_actors::wire::{ActorPath, Imported};
use umbel_actors::{Address, AskError};

use crate::grants::{Key, SessionId};
use crate::holding::inbox::{self, Handoff};
use crate::holding::shared::Shared;
use crate::holding::{Holding, Successor};
use crate::table::packet::Renewed;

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
    terms: Arc<Terms>,
    /// Valid as long as the loan.
    permit: Arc<Lease>,
}

/// The part of a loan that the borrower's control thread shares.
struct Terms {
    epoch: u64,
    lender: SessionId,
    /// The length of the lender's lease.
    lease: Duration,
    time: Mutex<Time>,
}

struct Time {
    /// The latest end that the lender has confirmed.
    end: Instant,
    /// The permit that follows the end, from the start of the loan to its return.
    permit: Option<Arc<Lease>>,
}

/// The loans of a node.
pub(crate) struct Loans {
    taken: Vec<Weak<Terms>>,
    given: BTreeMap<Key, Given>,
    /// The end of the node's lease. A loan with the same end outlasts a freeze.
    lease_end: Instant,
}

/// A loan, on its lender.
struct Given {
    /// The borrower's epoch.
    epoch: u64,
    end: Instant,
    /// The time by which a borrower that runs has asked again.
    renewal_due: Instant,
}

impl Given {
    fn new(epoch: u64, end: Instant) -> Self {
        let now = Instant::now();
        Self { epoch, end, renewal_due: now + end.saturating_duration_since(now) * 2 / RENEWALS }
    }
}

impl Loan {
    /// Borrows from the next holder, before the shard is released.
    pub(crate) async fn take(
        holding: &Holding,
        next: &Successor,
        permit: Arc<Lease>,
    ) -> Option<Self> {
        let Holding { shared, key, epoch, .. } = holding;
        let (since, lease) = (Instant::now(), next.enrolment.lease);
        let time = Mutex::new(Time { end: since, permit: None });
        let terms = Arc::new(Terms { epoch: *epoch, lender: next.session, lease, time });
        shared.state.lock().holdings.as_mut()?.loans.add_taken(&terms);
        // The next process of a lender that crashes must see this loan.
        shared.links.update(|status| status.loans += 1);
        let loan = Self { shared: shared.clone(), key: key.clone(), terms, permit };
        let renewal = async {
            loan.renew(inbox::ANSWER_TIMEOUT).await?;
            // The time counts from the request, so the answer of a lender that was busy leaves too little.
            if since.elapsed() > lease / 2 && loan.terms.end() < Instant::now() + lease / 2 {
                loan.renew(inbox::ANSWER_TIMEOUT).await?;
            }
            Ok(())
        };
        inbox::while_enrolled(shared, next.session, renewal).await.ok()?;
        loan.terms.bind(loan.permit.clone());
        Some(loan)
    }

    /// Renews the loan on the data lane, beside the [`renewals`]. Returns when the lender has
    /// confirmed nothing on either lane for a lease. The turns are frozen while the lender is. For
    /// entities that cannot be frozen, this returns at the end of the loan.
    pub(crate) async fn keep(&self) {
        let (lease, mut silence) = (self.terms.lease, Duration::ZERO);
        while silence < lease && !self.permit.is_lost() {
            let (since, end, within) = (Instant::now(), self.terms.end(), lease / 2);
            sleep((lease / RENEWALS).min(self.permit.lost_in() / 2)).await;
            let renewed = self.renew(within.min(self.permit.lost_in())).await;
            if renewed.is_ok() || self.terms.end() > end {
                silence = Duration::ZERO;
            } else {
                // A longer time was a freeze of this node.
                silence += since.elapsed().min(within);
            }
        }
    }

    async fn renew(&self, within: Duration) -> Result<(), AskError> {
        let Terms { epoch, lender, .. } = *self.terms;
        let (key, since) = (self.key.clone(), Instant::now());
        let inbox = self.inbox().ok_or(AskError::NoSuchActor)?;
        let lent = inbox.ask_within(within, |reply| Handoff::Borrow { key, epoch, lender, reply });
        self.terms.confirm(since, lent.await?);
        Ok(())
    }

    /// Returns the inbox of the lender's current incarnation, unless its session has ended.
    fn inbox(&self) -> Option<Address<Handoff>> {
        let lender =
            self.shared.state.lock().table.sessions().get(&self.terms.lender)?.enrolment.clone();
        inbox::of(&self.shared.node, &lender)
    }

    /// Waits until the next holder has opened the shard. Returns its worker and its epoch, or `None`
    /// if the shard has gone to another session.
    pub(crate) fn worker(&self) -> BoxFuture<'_, Option<(ActorPath, Imported, u64)>> {
        Box::pin(self.shared.until(|state| match state.table.holder(&self.key) {
            Some((_, grant)) if grant.epoch == self.terms.epoch => None,
            Some((node, grant)) if grant.follows == Some(self.terms.epoch) => {
                let actor = state.holdings.as_ref()?.actor(&self.key, grant)?;
                let (path, actor) = self.shared.node.import(node, actor);
                Some(Some((path, actor, grant.epoch)))
            }
            _ => Some(None),
        }))
    }

    /// Ends the turns, and lets the next holder go on at once.
    pub(crate) async fn give_back(&self) {
        self.terms.revoke();
        let returned = Handoff::Return { key: self.key.clone(), epoch: self.terms.epoch };
        let Some(inbox) = self.inbox() else { return };
        // Otherwise the loan ends by itself.
        let _ = timeout(self.terms.lease / RENEWALS, inbox.tell(returned)).await;
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.terms.revoke();
        self.shared.links.update(|status| status.loans = status.loans.saturating_sub(1));
    }
}

impl Terms {
    fn end(&self) -> Instant {
        self.time.lock().end
    }

    /// Limits a permit to the confirmed time, from now on.
    fn bind(&self, permit: Arc<Lease>) {
        let mut time = self.time.lock();
        permit.end_at(time.end);
        time.permit = Some(permit);
    }

    /// Records the time that the lender has given for a request that was sent at `since`.
    fn confirm(&self, since: Instant, lent: Duration) {
        let mut time = self.time.lock();
        time.end = time.end.max(since + lent.min(self.lease).mul_f64(USABLE));
        if let Some(permit) = time.permit.as_ref().filter(|it| !it.is_lost()) {
            permit.end_at(time.end);
        }
    }

    /// Ends the permit, so that no answer on its way can extend it.
    fn revoke(&self) {
        if let Some(permit) = self.time.lock().permit.take() {
            permit.revoke();
        }
    }
}

impl Loans {
    pub(crate) fn new(lease_end: Instant) -> Self {
        Self { taken: Vec::new(), given: BTreeMap::new(), lease_end }
    }

    fn add_taken(&mut self, terms: &Arc<Terms>) {
        self.taken.retain(|it| it.strong_count() > 0);
        self.taken.push(Arc::downgrade(terms));
    }

    /// Records a later end of the node's lease. The loans that a freeze has interrupted get that end. So do those
    /// whose renewal is not due yet, because a freeze can begin before it.
    pub(crate) fn follow_lease(&mut self, lease_end: Instant) {
        let before = std::mem::replace(&mut self.lease_end, lease_end);
        let now = Instant::now();
        for given in self.given.values_mut().filter(|it| it.end == before) {
            if before <= now || now < given.renewal_due {
                given.end = lease_end;
            }
        }
    }

    /// Gives or renews a loan, and returns its time. Once a loan has ended, `may_begin` must be false.
    pub(crate) fn lend(&mut self, key: &Key, epoch: u64, may_begin: bool) -> Option<Duration> {
        let now = Instant::now();
        self.forget_ended();
        let is_allowed = self.given.get(key).map_or(may_begin, |it| it.epoch == epoch);
        is_allowed.then(|| {
            self.given.insert(key.clone(), Given::new(epoch, self.lease_end));
            self.lease_end.saturating_duration_since(now)
        })
    }

    /// Renews those of some loans that have not ended.
    fn renew(&mut self, asked: &BTreeSet<u64>) -> Renewed {
        self.forget_ended();
        let mut epochs = BTreeSet::new();
        for given in self.given.values_mut().filter(|it| asked.contains(&it.epoch)) {
            *given = Given::new(given.epoch, self.lease_end);
            epochs.insert(given.epoch);
        }
        Renewed { epochs, time: self.lease_end.saturating_duration_since(Instant::now()) }
    }

    /// Removes the loans that have ended, so that nothing renews them.
    pub(crate) fn forget_ended(&mut self) {
        let now = Instant::now();
        self.given.retain(|_, it| it.end > now || it.end == self.lease_end);
    }

    pub(crate) fn take_back(&mut self, key: &Key, epoch: u64) {
        if self.given.get(key).is_some_and(|it| it.epoch == epoch) {
            self.given.remove(key);
        }
    }

    /// Returns the time until which the previous holder of a shard may run entities, unless it has passed.
    pub(crate) fn end(&self, key: &Key) -> Option<Instant> {
        match self.given.get(key)?.end {
            end if end > Instant::now() => Some(end),
            end => (end == self.lease_end).then(|| end + SUSPENSION),
        }
    }

    pub(crate) fn have_ended(&self) -> bool {
        self.given.keys().all(|key| self.end(key).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grants::Name;

    const LEASE: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_renewal_neither_begins_a_loan_nor_continues_one_that_has_ended() {
        let keys = ["a", "b", "c"].map(|it| Key::from(Name::new(it).unwrap()));
        let mut loans = Loans::new(Instant::now() + LEASE);
        for (key, epoch) in keys.iter().zip(1..) {
            loans.lend(key, epoch, true).unwrap();
        }
        sleep(LEASE / 5).await;
        loans.follow_lease(Instant::now() + 2 * LEASE);
        loans.take_back(&keys[1], 2);
        assert_eq!(loans.renew(&[1, 2, 4].into()).epochs, BTreeSet::from([1]));
        sleep(LEASE).await;
        assert_eq!(loans.renew(&[1, 3].into()).epochs, BTreeSet::from([1]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_loan_outlasts_a_freeze_that_begins_between_a_longer_lease_and_its_own_renewal() {
        let key = Key::from(Name::new("a").unwrap());
        let mut loans = Loans::new(Instant::now() + LEASE);
        loans.lend(&key, 1, true).unwrap();
        for pause in [LEASE / RENEWALS, 2 * LEASE] {
            sleep(pause).await;
            loans.forget_ended();
            loans.follow_lease(Instant::now() + LEASE);
        }
        assert_eq!(loans.end(&key), Some(Instant::now() + LEASE));
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_neither_shortens_a_loan_nor_undoes_its_return() {
        let start = Instant::now();
        let time = Mutex::new(Time { end: start, permit: None });
        let terms = Terms { epoch: 1, lender: SessionId(1), lease: LEASE, time };
        let permit = Lease::freezing(start);
        terms.bind(permit.clone());
        sleep(LEASE).await;
        terms.confirm(Instant::now(), LEASE);
        terms.confirm(start, LEASE);
        assert!(permit.is_valid());
        terms.revoke();
        terms.confirm(Instant::now(), LEASE);
        assert!(permit.is_lost());
    }
}
