//! The asks that wait for an earlier tell of their caller.
//!
//! Such an ask names the mail of that tell. It is deferred until the mail is in the actor's queue, or has had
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
        if self.flight.is_sent || !self.sought.is_empty() {
            return None;
        }
        for shard in &mut self.shards {
            // Before the claim, the former holder could still take mail that a lookup has found.
            if shard.held.is_none() || !take(&mut shard.wants_lookup) {
                continue;
            }
            for job in shard.actors.values_mut().flat_map(|actor| &mut actor.deferred) {
                if let Job::Request(asked) = job
                    && let Some(id) = asked.unsought.take()
                {
                    self.sought.push((asked.request.key.clone(), id));
                }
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
