//! The asks that wait for an earlier tell of their caller.
//!
//! Such an ask names the mail of that tell. It is deferred until the mail has begun
//! its turn. The holder remembers its recent turns. For any other mail, a lookup asks the store.
//!
//! Mail that the store lacks has had its turn for good. So a lookup needs no stamp, and runs beside the
//! other calls: it may have to pass a long backlog.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use super::Engine;
use super::actor::Job;
use super::shard_set::ShardSet;
use crate::requests::recent::Recent;
use crate::requests::request::Outcome;
use crate::store::{Lookup, StoreError, shard_of};

/// A holder's knowledge of the tells that asks may follow.
#[derive(Default)]
pub(super) struct Order {
    /// The shards in which an ask was deferred since the last lookup began.
    pub(super) wants_lookup: ShardSet,
    /// The keys and ids of the mail in the lookup that is in progress.
    sought: Vec<(Arc<str>, i64)>,
    /// The tenures and ids of the mail whose turn this holder has committed. It spares most lookups.
    pub(super) taken: Recent<(u64, i64), ()>,
    /// The number of tells that this holder has stored.
    pub(super) told: u64,
}

impl Engine {
    /// Returns the lookup that the shell must make now, if there is one.
    pub(crate) fn next_lookup(&mut self) -> Option<Lookup> {
        // The call in progress mostly brings the mail, or commits its turn.
        let waits = !take(&mut self.flights.has_returned)
            && self.flights.main().any(|it| it.sent_at.is_some());
        if waits || !self.order.sought.is_empty() {
            return None;
        }
        for number in self.order.wants_lookup.iter() {
            let shard = &mut self.shards[usize::from(number)];
            // Before the claim, the former holder could still take mail that a lookup has found.
            if shard.held.is_none() {
                continue;
            }
            self.order.wants_lookup.remove(number);
            for (key, actor) in &mut shard.actors {
                let unsought = actor.deferred.iter_mut().filter_map(|job| match job {
                    Job::Request(asked) => asked.unsought.take(),
                    Job::Mail(_) => None,
                });
                let unknown =
                    unsought.collect::<Vec<_>>().into_iter().filter(|id| !actor.has_mail(*id));
                self.order.sought.extend(unknown.map(|id| (key.clone(), id)));
            }
        }
        (!self.order.sought.is_empty()).then(|| Lookup {
            kind: self.profile.kind,
            shards: self.order.sought.iter().map(|(key, _)| shard_of(key)).collect(),
            keys: self.order.sought.iter().map(|(key, _)| key.clone()).collect(),
            ids: self.order.sought.iter().map(|(_, id)| *id).collect(),
        })
    }

    /// Takes the result of the lookup: the ids of the mail that still waits.
    pub(crate) fn looked_up(&mut self, result: Result<Vec<i64>, StoreError>) {
        let result = result.map(BTreeSet::from_iter);
        for (key, id) in take(&mut self.order.sought) {
            let Some(actor) = self.actor(&key) else { continue };
            match &result {
                Ok(waiting) if waiting.contains(&id) => continue,
                Ok(_) => actor.admit(id),
                Err(why) => {
                    for job in actor.take_deferred(id) {
                        self.settle(job, Outcome::Later(why.to_string()));
                    }
                }
            }
            self.advance(&key);
        }
    }
}
