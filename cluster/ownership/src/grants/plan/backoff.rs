//! The rows that wait for their next holder, because their holders keep hanging.
//!
//! An actor that blocks its node would otherwise do so on one node after the other. Only the end of a late
//! session counts, so the failover after a crash never waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::grants::row::{Grant, Key, SessionId};
use crate::grants::table::Grants;

/// Wait after the second end of a holder. It grows only for an actor that was starting, because most other rows
/// only shared a node with the cause.
const FIRST: Duration = Duration::from_secs(10);
/// Maximum wait. A row that then loses no holder for as long begins anew.
const LONGEST: Duration = Duration::from_secs(300);

/// The waits of rows before their next assignments.
#[derive(Clone, Debug, Default)]
pub(super) struct Backoff {
    /// The rows of late sessions at the last step. If a session was starting actors, only those.
    suspects: Vec<(Key, Grant)>,
    waits: BTreeMap<Key, Wait>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    length: Duration,
    ends_at: Duration,
}

impl Backoff {
    /// Records the late sessions that have ended since the last step.
    pub(super) fn observe(&mut self, now: Duration, table: &Grants, late: &BTreeSet<SessionId>) {
        for (key, grant) in self.suspects.drain(..) {
            if !table.sessions().contains_key(&grant.session) {
                let longest = if is_starting(&key, grant) { LONGEST } else { FIRST };
                let length = self
                    .waits
                    .get(&key)
                    .map_or(Duration::ZERO, |last| (2 * last.length).clamp(FIRST, longest));
                self.waits.insert(key, Wait { length, ends_at: now + length });
            }
        }
        self.waits
            .retain(|key, wait| now < wait.ends_at + LONGEST && table.rows().contains_key(key));
        if late.is_empty() {
            return;
        }
        let stays = |id| table.sessions().get(&id).is_some_and(|it| !it.is_leaving);
        let grants = table.rows().iter().filter_map(|(key, row)| Some((key, row.grant?)));
        let held = grants.filter(|(_, it)| late.contains(&it.session) && stays(it.session));
        let starting: BTreeSet<_> = held
            .clone()
            .filter(|(key, it)| is_starting(key, *it))
            .map(|(_, it)| it.session)
            .collect();
        let suspects =
            held.filter(|(key, it)| is_starting(key, *it) || !starting.contains(&it.session));
        self.suspects.extend(suspects.map(|(key, grant)| (key.clone(), grant)));
    }

    pub(super) fn delays(&self, now: Duration, key: &Key) -> bool {
        self.waits.get(key).is_some_and(|wait| now < wait.ends_at)
    }
}

/// Returns whether a row may be in a start hook. A shard opens without running one.
fn is_starting(key: &Key, grant: Grant) -> bool {
    key.shard.is_none() && grant.actor.is_none()
}
