//! The calls of the store that are in progress.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::batch::{BATCH_TURNS_MAX, Done};
use super::shard_set::ShardSet;
use crate::store::queues::{Crashes, Erase, Erased, Heads, Share};
use crate::store::{Claimed, Commit, Overlap, Read};

/// A call of the store.
#[derive(Clone)]
pub(crate) enum Call {
    Claim { shards: Arc<[u8]>, stamp: i64 },
    Read(Arc<Read>, Share),
    Commit(Arc<Commit>),
    Mark(Arc<[Crashes]>),
    Erase(Arc<Erase>),
    Reserve { starts: u32, interval: Duration },
}

/// The result of a successful call.
pub(crate) enum Reply {
    Claimed(Vec<Claimed>),
    Heads(Heads),
    Erased(Erased),
    /// The wait for the first start.
    Reserved(Duration),
    Done,
}

/// A call that is in progress, or that is sent again after a pause.
pub(super) struct Flight {
    pub(super) id: u64,
    pub(super) call: Call,
    /// The turns that end with the call.
    pub(super) batch: Vec<Done>,
    /// The shards of those turns.
    shards: ShardSet,
    /// `None` while the call waits for its repetition.
    pub(super) sent_at: Option<Instant>,
    /// True if it was sent during an outage, so that its success shows the end of that.
    pub(super) is_probe: bool,
    /// True if an earlier try of the commit has an unknown outcome, and so may still take effect.
    pub(super) is_in_doubt: bool,
    /// For a read, the shards and stamps that this holder's commits have replaced since it was sent.
    pub(super) replaced: Vec<(u8, i64)>,
}

/// The state of the calls.
#[derive(Default)]
pub(super) struct Flights {
    /// The calls, in the order in which they were planned or have failed.
    pub(super) all: Vec<Flight>,
    last_id: u64,
    /// The calls that the store allows together.
    pub(super) overlap: Overlap,
    /// The reason why the last call has failed.
    pub(super) outage: Option<String>,
    pub(super) failures: u32,
    pub(super) retry_at: Option<Instant>,
    /// The duration of the quickest call since the last outage, which shows the distance of the database.
    pub(super) quickest: Option<Duration>,
    /// The time at which turns stop waiting for the commits of other shards.
    pub(super) overlap_at: Option<Instant>,
    /// The number of turns in the next commit. It is halved while the turn with a rejected value is sought.
    pub(super) turns_max: usize,
    /// True if a commit has ended since the last read. Reads and commits alternate, so that neither starves.
    pub(super) has_committed: bool,
    /// True if the last call has prepared turns. Such calls alternate with the others.
    pub(super) has_prepared: bool,
    /// The same for the steps of deletions.
    pub(super) has_erased: bool,
    /// True if a main call has ended since the last search for lookups.
    pub(super) has_returned: bool,
    /// The time until which commits leave out the turns of locked actors.
    pub(super) locked_until: Option<Instant>,
}

impl Flight {
    pub(super) fn new(call: Call) -> Self {
        Self::with_turns(call, Vec::new())
    }

    pub(super) fn with_turns(call: Call, batch: Vec<Done>) -> Self {
        Self {
            id: 0,
            call,
            shards: batch.iter().map(|it| it.shard).collect(),
            batch,
            sent_at: None,
            is_probe: false,
            is_in_doubt: false,
            replaced: Vec::new(),
        }
    }

    /// Returns `false` for a read without mail.
    pub(super) fn is_main(&self) -> bool {
        !matches!(&self.call, Call::Read(read, _) if read.mail.is_empty())
    }

    pub(super) fn is_commit(&self) -> bool {
        matches!(self.call, Call::Commit(_))
    }

    /// Returns whether this is a read for anything but mail.
    fn reads_actors(&self) -> bool {
        let Call::Read(read, _) = &self.call else { return false };
        read.mail.is_empty() || read.states.len() + read.receipts.len() + self.batch.len() > 0
    }
}

impl Flights {
    pub(super) fn new() -> Self {
        Self { turns_max: BATCH_TURNS_MAX, ..Self::default() }
    }

    /// Counts a call as sent, and returns it with its id.
    pub(super) fn send(&mut self, flight: Flight, now: Instant) -> (u64, Call) {
        self.last_id += 1;
        let (id, call) = (self.last_id, flight.call.clone());
        self.all.push(Flight { id, sent_at: Some(now), is_probe: self.outage.is_some(), ..flight });
        (id, call)
    }

    pub(super) fn remove(&mut self, id: u64) -> Flight {
        let at = self.all.iter().position(|it| it.id == id);
        self.all.remove(at.expect("only a call in progress has a result"))
    }

    /// Returns all calls but a read without mail.
    pub(super) fn main(&self) -> impl Iterator<Item = &Flight> {
        self.all.iter().filter(|it| it.is_main())
    }

    /// Returns those of some shards that are in no commit.
    pub(super) fn free(&self, shards: ShardSet) -> ShardSet {
        let commits = self.all.iter().filter(|it| it.is_commit());
        commits.fold(shards, |free, it| free.without(it.shards))
    }

    /// Returns whether a read of states, receipts or stamps is in progress.
    pub(super) fn reads_actors(&self) -> bool {
        self.all.iter().any(Flight::reads_actors)
    }

    /// Returns whether a commit in progress writes this stamp.
    pub(super) fn writes_stamp(&self, stamp: i64) -> bool {
        self.all.iter().any(|it| matches!(&it.call, Call::Commit(commit) if commit.stamp == stamp))
    }

    /// Notes the old stamps of a commit for the reads that may have passed it.
    pub(super) fn committed(&mut self, commit: &Commit) {
        for Flight { call, replaced, .. } in &mut self.all {
            if let Call::Read(read, _) = call {
                let shared = commit.shards.iter().filter(|it| read.stamps.contains(&it.shard));
                replaced.extend(shared.map(|it| (it.shard, it.stamp)));
            }
        }
    }
}
