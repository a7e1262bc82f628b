//! The asks that wait for an earlier tell of their caller.
//!
//! Such an ask names the mail of that tell. It is deferred until the mail has begun
//! its turn. The holder remembers its recent turns. For any other mail, a lookup asks the store.
//!
//! Mail that the store lacks has had its turn for good. So a lookup needs no stamp, and runs beside the
//! other calls: it may have to pass a long backlog.

use std::collections::BTreeSet;
use std::mem::take;

use super::Engine;
use super::actor::Job;
use crate::request::Outcome;
use crate::store::{Lookup, StoreError, shard_of};

impl Engine {
    /// Returns the lookup that the shell must make now, if there is one.
    pub(crate) fn next_lookup(&mut self) -> Option<Lookup> {
        // The call in progress mostly brings the mail, or commits its turn.
        let waits = !take(&mut self.flights.has_returned)
            && self.flights.main().any(|it| it.sent_at.is_some());
        if waits || !self.sought.is_empty() {
            return None;
        }
        for number in self.wants_lookup.iter() {
            let shard = &mut self.shards[usize::from(number)];
            // Before the claim, the former holder could still take mail that a lookup has found.
            if shard.held.is_none() {
                continue;
            }
            self.wants_lookup.remove(number);
            for (key, actor) in &mut shard.actors {
                let unsought = actor.deferred.iter_mut().filter_map(|job| match job {
                    Job::Request(asked) => asked.unsought.take(),
                    Job::Mail(_) => None,
                });
                let unknown =
                    unsought.collect::<Vec<_>>().into_iter().filter(|id| !actor.has_mail(*id));
                self.sought.extend(unknown.map(|id| (key.clone(), id)));
            }
        }
        (!self.sought.is_empty()).then(|| Lookup {
            kind: self.profile.kind,
            shards: self.sought.iter().map(|(key, _)| shard_of(key)).collect(),
            keys: self.sought.iter().map(|(key, _)| key.clone()).collect(),
            ids: self.sought.iter().map(|(_, id)| *id).collect(),
        })
    }

    /// Takes the result of the lookup: the ids of the mail that still waits.
    pub(crate) fn looked_up(&mut self, result: Result<Vec<i64>, StoreError>) {
        let result = result.map(BTreeSet::from_iter);
        for (key, id) in take(&mut self.sought) {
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
