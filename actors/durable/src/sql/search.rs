//! The choice of the keys whose queues a read brings. Both databases make it in the same way.
//!
//! A read looks at the oldest `mail_max` rows of a shard's timed mail, and of its plain mail. If such a list is full,
//! it can hide other keys. A *search* then steps from key to key in an index, until it has found half of `mail_max`
//! keys that may run. The next search goes on from there, so no key starves.
//!
//! A search also stops after many paused or held keys. The read then adds the newest mail, so that does not wait
//! for later searches.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::sql::rows::Lists;
use crate::store::{Read, Share};

/// The number of steps that the shards of a read divide among them. A step to a skipped key does not count.
const READ_STEPS: usize = 4096;

/// Maximum number of the steps of one search.
const STEPS_MAX: usize = 512;

/// A shard, and true for its timed mail.
type List = (u8, bool);

/// A shard, true for its timed mail, and the key at which its search has stopped.
pub(crate) type Stop = (u8, bool, String);

/// The keys after which the next searches of each kind begin.
#[derive(Default)]
pub(crate) struct Searches(Mutex<BTreeMap<&'static str, BTreeMap<List, String>>>);

/// A read of queues.
pub(crate) struct Search<'a> {
    pub(crate) read: &'a Read,
    pub(crate) share: Share,
    pub(crate) starts: BTreeMap<List, String>,
    pub(crate) mail_max: usize,
    pub(crate) steps_max: usize,
}

/// The result of a read of queues.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) lists: Lists,
    pub(crate) paused: Vec<String>,
    /// The searches that have not seen all keys.
    pub(crate) stops: Vec<Stop>,
}

impl Searches {
    pub(crate) fn begin<'a>(&self, read: &'a Read, share: Share) -> Search<'a> {
        let mut starts = self.0.lock().get(read.kind).cloned().unwrap_or_default();
        starts.retain(|(shard, _), _| read.mail.contains(shard));
        let steps_max = (READ_STEPS / read.mail.len().max(1)).min(STEPS_MAX);
        Search { read, share, starts, mail_max: read.mail_max.max(1), steps_max }
    }

    /// Remembers where the searches of some shards have stopped.
    pub(crate) fn end(&self, kind: &'static str, shards: &[u8], stops: Vec<Stop>) {
        let mut kinds = self.0.lock();
        let starts = kinds.entry(kind).or_default();
        starts.retain(|(shard, _), _| !shards.contains(shard));
        let stops = stops.into_iter().filter(|(shard, ..)| shards.contains(shard));
        starts.extend(stops.map(|(shard, is_timed, key)| ((shard, is_timed), key)));
    }
}
