//! A shard on its holder, from its grant to its loss.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::actor::{Actor, Job};
use super::{Engine, Note};
use crate::DurableError::Unavailable;
use crate::requests::request::Outcome;
use crate::store::probe::{Safeguard, Step};
use crate::store::{Claimed, Fence};

/// The shortest pause before a fenced holder claims again. The longest is twice as long.
const CLAIM_PAUSE_MS: u64 = 250;

pub(super) const MOVING: &str = "the actor changes its holder";

#[derive(Default)]
pub(super) struct Shard {
    /// True if this node should hold the shard.
    pub(super) is_granted: bool,
    /// The time from which a granted shard is claimed, unless it is held.
    pub(super) claims_at: Option<Instant>,
    /// The row in the store, while this node holds the shard.
    pub(super) held: Option<Fence>,
    /// The time at which a shard that is being released drops its turns.
    pub(super) leaves_at: Option<Instant>,
    /// True while the shard starts no stored mail, because it will move.
    pub(super) is_draining: bool,
    /// True while the whole kind starts none.
    pub(super) is_suspended: bool,
    /// A number that grows whenever the memory of the shard is dropped.
    pub(super) tenure: u64,
    /// The last version that the store has confirmed to this node.
    pub(super) version: i64,
    /// The stamp of the last claim.
    claim: i64,
    /// The wall clock at the last claim.
    pub(super) claimed_at: i64,
    pub(super) actors: BTreeMap<Arc<str>, Actor>,
    pub(super) next_due: Option<i64>,
}

/// The shards that must not be claimed before the cluster has confirmed their grants.
#[derive(Default)]
pub(super) struct Doubts {
    /// A bit for each such shard.
    shards: u64,
    /// The bits of the shards for which no check has begun.
    unchecked: u64,
}

impl Shard {
    /// Returns whether the shard takes new work.
    pub(super) fn is_open(&self) -> bool {
        self.is_granted && self.leaves_at.is_none()
    }

    /// Returns whether the shard starts only the mail that an ask must follow.
    pub(super) fn defers_mail(&self) -> bool {
        self.is_draining || self.is_suspended
    }

    /// Returns whether the shard takes further mail from the store.
    pub(super) fn takes_mail(&self) -> bool {
        self.is_open()
            && (!self.defers_mail() || self.actors.keys().any(|it| self.takes_mail_of(it)))
    }

    /// Returns whether an actor takes further mail. In a shard that drains, an ask must wait for it.
    pub(super) fn takes_mail_of(&self, key: &str) -> bool {
        !self.defers_mail() || self.actors.get(key).is_some_and(|it| !it.deferred.is_empty())
    }
}

impl Engine {
    /// Makes this node the holder of a shard.
    pub(crate) fn grant(&mut self, number: u8) {
        let shard = &mut self.shards[usize::from(number)];
        (shard.is_granted, shard.leaves_at) = (true, None);
        shard.is_draining = false;
        shard.claims_at = shard.held.is_none().then_some(self.now.instant);
        self.timed.insert(number);
        self.doubts.shards &= !(1 << number);
    }

    /// Starts no further stored mail in a shard until its next grant. Requests go on.
    pub(crate) fn drain(&mut self, number: u8) {
        self.shards[usize::from(number)].is_draining = true;
        self.dismiss(number, |job| matches!(job, Job::Mail(_)), &Outcome::Later(MOVING.into()));
    }

    /// Returns the number of handlers that run in a shard.
    pub(crate) fn running_in(&self, number: u8) -> usize {
        self.shards[usize::from(number)].actors.values().filter(|it| it.running.is_some()).count()
    }

    /// Returns whether a shard has turns that run, or impure turns whose writes are not committed.
    pub(crate) fn has_open_turns(&self, number: u8) -> bool {
        let mut actors = self.shards[usize::from(number)].actors.values();
        actors.any(|it| it.running.is_some() || !self.profile.is_pure && it.uncommitted > 0)
    }

    /// Starts no further turn in a shard, and ends its grant when the running ones are committed.
    /// A further call can shorten the time.
    pub(crate) fn release(&mut self, number: u8, within: Duration) {
        let shard = &mut self.shards[usize::from(number)];
        if !shard.is_open() {
            shard.leaves_at = shard.leaves_at.map(|it| it.min(self.now.instant + within));
            return;
        }
        (shard.leaves_at, shard.claims_at) = (Some(self.now.instant + within), None);
        self.timed.insert(number);
        self.dismiss(number, |_| true, &Outcome::Later(MOVING.into()));
    }

    /// Ends the grant of a shard at once.
    pub(crate) fn revoke(&mut self, number: u8) {
        let shard = &mut self.shards[usize::from(number)];
        (shard.is_granted, shard.leaves_at) = (false, None);
        self.lose(number, MOVING);
    }

    /// Drops the turns of a shard whose lease has ended. The end of its grant follows.
    pub(crate) fn lapsed(&mut self, number: u8) {
        self.lose(number, MOVING);
    }

    /// Returns whether a shard is granted, or is still being released. A release also removes the marks of dropped turns.
    pub(crate) fn has(&self, number: u8) -> bool {
        self.shards[usize::from(number)].is_granted || self.writes_marks(number)
    }

    /// Notes that a shard may have new mail.
    pub(crate) fn hint(&mut self, number: u8) {
        self.polls.is_idle = false;
        self.reads.wants_mail.insert(number);
    }

    /// Ends the waiting jobs of a shard for which `leaves` is true.
    pub(super) fn dismiss(
        &mut self,
        number: u8,
        mut leaves: impl FnMut(&Job) -> bool,
        why: &Outcome,
    ) {
        let actors = self.shards[usize::from(number)].actors.values_mut();
        for job in actors.flat_map(|actor| actor.extract(&mut leaves)).collect::<Vec<_>>() {
            let key = job.key().clone();
            self.settle(job, why.clone());
            self.advance(&key);
        }
    }

    /// Drops a shard whose stamp is no longer known.
    pub(super) fn fenced(&mut self, number: u8) {
        let shard = &self.shards[usize::from(number)];
        // A read and a commit can both find the same loss.
        if shard.is_open() && shard.held.is_some() {
            self.observe(Step::Fenced { shard: number, claim: shard.claim });
            self.note(Note::Fenced { shard: number });
        }
        self.lose(number, "another holder has claimed the actor, or the database went back");
    }

    /// Drops the memory of a shard. Its turns in a call in progress end with that call.
    pub(super) fn lose(&mut self, number: u8, why: &str) {
        let pause = Duration::from_millis(CLAIM_PAUSE_MS + self.draw() % CLAIM_PAUSE_MS);
        let (claims, forgets) =
            (!self.omits(Safeguard::ClaimsAgain), !self.omits(Safeguard::DropsMemory));
        self.doubt(number);
        let shard = &mut self.shards[usize::from(number)];
        (shard.held, shard.next_due) = (None, None);
        shard.claims_at = (shard.is_open() && claims).then(|| self.now.instant + pause);
        self.timed.insert(number);
        shard.tenure += u64::from(forgets);
        for actor in take(&mut shard.actors).into_values() {
            if let Some((turn, job)) = actor.running {
                self.cancel(turn);
                self.finish(job, self.dropped(why));
            }
            for job in [actor.asks, actor.mail, actor.tells, actor.deferred].into_iter().flatten() {
                self.finish(job, Outcome::Later(why.into()));
            }
        }
        self.lose_erasures(number, why);
        for done in self.take_unsent(|done| done.shard == number) {
            self.undone(done, why);
        }
    }

    /// Returns the outcome of a turn that has run, and was certainly not committed.
    pub(super) fn dropped(&self, why: &str) -> Outcome {
        // A pure turn has left no trace. Its shard can move after a short stall, which must fail no call.
        match self.profile.is_pure && self.profile.shares_shards {
            true => Outcome::Later(why.into()),
            false => Outcome::Failed(Unavailable(why.into())),
        }
    }

    /// Lets the next claim of a shard wait until the cluster has confirmed its grant.
    pub(super) fn doubt(&mut self, number: u8) {
        let checks = self.profile.shares_shards && !self.omits(Safeguard::ChecksGrant);
        if checks && self.shards[usize::from(number)].is_open() {
            self.doubts.shards |= 1 << number;
            self.doubts.unchecked |= 1 << number;
        }
    }

    /// Returns whether the shell must ask the cluster for this node's grants. No other check may be in progress.
    pub(crate) fn next_check(&mut self) -> bool {
        take(&mut self.doubts.unchecked) != 0
    }

    /// Takes the result of a check. It is too old for a shard that was lost after the check began.
    pub(crate) fn checked(&mut self, granted: &[u8]) {
        let granted = granted.iter().fold(0_u64, |all, number| all | 1 << number);
        self.doubts.shards &= !granted | self.doubts.unchecked;
    }

    /// Returns the shards whose time for a claim has come.
    pub(super) fn unclaimed(&self) -> impl Iterator<Item = u8> {
        let is_due = |it: &u8| {
            self.shards[usize::from(*it)].claims_at.is_some_and(|at| at <= self.now.instant)
        };
        self.timed.iter().filter(is_due).filter(|it| self.doubts.shards & (1 << it) == 0)
    }

    pub(super) fn claimed(
        &mut self,
        Claimed { shard: number, version, events }: Claimed,
        stamp: i64,
    ) {
        let shard = &mut self.shards[usize::from(number)];
        let known = std::mem::replace(&mut shard.version, version);
        if shard.is_open() {
            shard.held = Some(Fence { shard: number, stamp, version, events });
            (shard.claims_at, shard.claim) = (None, stamp);
            self.reads.wants_mail.insert(number);
            shard.claimed_at = self.now.wall;
            for key in shard.actors.keys().cloned().collect::<Vec<_>>() {
                self.advance(&key);
            }
        }
        if version <= known {
            self.note(Note::WentBack { shard: number, commits: known - version + 1 });
        }
    }
}
