//! The decisions of a holder of one kind: which turn starts, what is read, what is committed, who is answered.
//!
//! The engine is pure. It knows states and messages only as JSON, so undoing a turn means dropping a text.
//! A shard is in at most one commit at a time. The turns that end meanwhile form the next one.

mod actor;
mod attempts;
mod batch;
mod cache;
mod calls;
mod control;
mod ending;
mod erasure;
mod flights;
mod locks;
mod order;
mod planning;
mod rate;
mod reading;
mod requests;
mod shard;
mod shard_set;
mod suspects;
#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::rendezvous::mixed;

use self::actor::{Actor, Job};
use self::batch::Done;
use self::cache::Cache;
pub(crate) use self::ending::{Change, Effects, Ending};
use self::erasure::Erasure;
use self::flights::Flights;
pub(crate) use self::flights::{Call, Reply};
pub(crate) use self::rate::RESERVED_WAIT_MAX;
use self::rate::Rate;
use self::shard::Shard;
use self::shard_set::ShardSet;
pub use self::suspects::MARK;
use self::suspects::Suspects;
use self::turns::Ready;
pub(crate) use self::turns::Start;
use crate::isolation::Isolation;
use crate::options::Options;
use crate::probe::{Probe, Safeguard, Step};
use crate::recent::Recent;
use crate::request::{Caller, Outcome};
use crate::store::{Mail, Overlap, SHARDS, shard_of};

/// Interval at which a holder reads its mail without a hint. This also shows a lost shard.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time on both clocks.
#[derive(Clone, Copy)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
    /// The wall clock, in milliseconds since 1970.
    pub(crate) wall: i64,
}

/// The facts about a kind on a node. Only the options can change.
#[derive(Clone)]
pub(crate) struct Profile {
    pub(crate) kind: &'static str,
    pub(crate) is_pure: bool,
    /// True on a cluster, which may have granted a shard of this node to another one.
    pub(crate) shares_shards: bool,
    pub(crate) options: Arc<Options>,
    pub(crate) probe: Option<Arc<dyn Probe>>,
}

/// An instruction for the shell.
pub(crate) enum Output {
    Answer(Caller, Outcome),
    /// The turn of this number must stop.
    Cancel(u64),
    /// The holder of this kind and shard has new mail.
    Hint(&'static str, u8),
    Note(Note),
}

/// A fact for operators.
pub(crate) enum Note {
    /// A call of the store has failed, after one that had succeeded.
    Outage(String),
    /// A call of the store has succeeded, after an outage.
    Recovered,
    /// Another holder has claimed a shard that is granted to this node.
    Fenced { shard: u8 },
    /// A shard has a lower version than this node has seen.
    WentBack { shard: u8, commits: i64 },
    /// The failure of an attempt is committed. `mail` has the reason and the time of the next one.
    Failed(Mail),
    /// The success of mail that had failed before is committed.
    Passed(Mail),
    /// Another transaction has locked a row of this actor.
    Locked(Arc<str>),
    /// Mail starts again, although processes have ended during this number of its turns.
    Suspect { key: Arc<str>, turns: u8 },
    /// A state of this length is committed, which is a large part of the limit.
    Large { key: Arc<str>, bytes: usize },
    /// Several ticks of a reminder of this actor have become one.
    MergedTicks(Arc<str>),
    /// This number of turns is committed.
    Committed(usize),
}

/// The holder of one kind on one node.
pub(crate) struct Engine {
    profile: Profile,
    now: Now,
    random: u64,
    shards: [Shard; SHARDS],
    /// The shards that may have a time for their next mail, their claim or their end.
    timed: ShardSet,
    wants_mail: ShardSet,
    /// The shards in which an ask was deferred since the last lookup began.
    wants_lookup: ShardSet,
    cache: Cache,
    ready: Ready,
    rate: Option<Rate>,
    suspects: Suspects,
    erasures: VecDeque<Erasure>,
    isolation: Arc<Isolation>,
    /// True if the last read has come from the store's queues.
    has_queues: bool,
    /// True if the holder must learn of pauses, even if it has no room for mail.
    wants_pauses: bool,
    /// The actors that need their state or a receipt.
    unread: VecDeque<Arc<str>>,
    /// The keys and ids of the mail in the lookup that is in progress.
    sought: Vec<(Arc<str>, i64)>,
    /// The tenures and ids of the mail whose turn this holder has committed. It spares most lookups.
    taken: Recent<(u64, i64), ()>,
    /// The number of tells that this holder has stored.
    told: u64,
    running: usize,
    /// The length of the state of each pure turn that runs on a large one, and the sum of those.
    large_turns: BTreeMap<u64, usize>,
    running_bytes: usize,
    /// For each job that ran at the last change of the options, whether it began as a last attempt.
    last_attempts: BTreeMap<u64, bool>,
    /// The turns that have ended and wait for a commit, in order.
    pending: VecDeque<Done>,
    pending_shards: ShardSet,
    /// The turns that have ended and wait only for a read of their stamps.
    checks: Vec<Done>,
    /// The length of the turns in both lists.
    pending_bytes: usize,
    overlap: Overlap,
    flights: Flights,
    /// A bit for each shard that must not be claimed before the cluster has confirmed its grant.
    doubted: u64,
    /// The bits of those for which no check has begun.
    unchecked: u64,
    /// The requests and the mail that this holder has taken and not finished.
    requests: Load,
    letters: Load,
    /// The time at which the next waiting request may have expired.
    expiry: Option<Instant>,
    poll_at: Instant,
    /// The time from which the polls count, if they keep step with those of other kinds.
    polls_from: Option<Instant>,
    /// True if the last tick has begun a poll while the kind made no call and expected no mail.
    polls_idly: bool,
    outputs: Vec<Output>,
}

/// A number of messages, and their length.
#[derive(Default)]
struct Load {
    count: usize,
    bytes: usize,
}

impl Engine {
    pub(crate) fn new(profile: Profile, isolation: Arc<Isolation>, now: Now, seed: u64) -> Self {
        Self {
            cache: Cache::new(profile.options.cache_bytes_max),
            rate: profile.options.rate.map(|it| Rate::new(it, now.instant)),
            profile,
            now,
            random: seed,
            shards: std::array::from_fn(|_| Shard::default()),
            timed: ShardSet::default(),
            wants_mail: ShardSet::default(),
            wants_lookup: ShardSet::default(),
            ready: Ready::default(),
            suspects: Suspects::default(),
            erasures: VecDeque::new(),
            isolation,
            has_queues: false,
            wants_pauses: false,
            unread: VecDeque::new(),
            sought: Vec::new(),
            taken: Recent::default(),
            told: 0,
            running: 0,
            large_turns: BTreeMap::new(),
            running_bytes: 0,
            last_attempts: BTreeMap::new(),
            pending: VecDeque::new(),
            pending_shards: ShardSet::default(),
            checks: Vec::new(),
            pending_bytes: 0,
            overlap: Overlap::None,
            flights: Flights::new(),
            doubted: 0,
            unchecked: 0,
            requests: Load::default(),
            letters: Load::default(),
            expiry: None,
            poll_at: now.instant + POLL_INTERVAL,
            polls_from: None,
            polls_idly: false,
            outputs: Vec::new(),
        }
    }

    /// Sets the time for the next steps, and does all that is due.
    pub(crate) fn tick(&mut self, now: Now) {
        self.now = now;
        if self.expiry.is_some_and(|it| it <= now.instant) {
            self.expire();
        }
        self.retry_suspects();
        self.polls_idly = false;
        if self.poll_at <= now.instant {
            self.polls_idly = self.wants_mail.is_empty() && self.flights.all.is_empty();
            self.wants_pauses = self.has_queues;
            self.cache.hot.expire(now.instant);
            self.poll_at = now.instant + self.poll_pause();
            if !self.omits(Safeguard::Polls) {
                self.wants_mail = ShardSet::ALL;
            }
        }
        for number in self.timed.iter() {
            let shard = &mut self.shards[usize::from(number)];
            if shard.next_due.take_if(|due| *due <= now.wall).is_some() {
                self.polls_idly = false;
                self.wants_mail.insert(number);
            }
            if shard.next_due.is_none() && shard.leaves_at.or(shard.claims_at).is_none() {
                self.timed.remove(number);
            }
            if shard.leaves_at.is_some_and(|it| it <= now.instant || shard.actors.is_empty()) {
                self.revoke(number);
            }
        }
    }

    /// Returns the time until the next poll. Idle kinds keep step, and busy ones drift apart, because each reads by itself.
    fn poll_pause(&mut self) -> Duration {
        let Some(from) = self.polls_from else { return POLL_INTERVAL };
        let early_ns = match self.polls_idly {
            true => (self.now.instant - from).as_nanos() % POLL_INTERVAL.as_nanos(),
            false => u128::from(self.draw()) % (POLL_INTERVAL.as_nanos() / 4),
        };
        POLL_INTERVAL.saturating_sub(Duration::from_nanos(early_ns as u64))
    }

    /// Sets the time from which the polls count.
    pub(crate) fn set_polls_from(&mut self, from: Option<Instant>) {
        self.polls_from = from;
    }

    /// Returns whether a new call is the poll of a kind that has no other work.
    pub(crate) fn is_idle_poll(&self, call: &Call) -> bool {
        self.polls_idly
            && self.requests.count + self.letters.count == 0
            && matches!(call, Call::Read(read, _) if !read.mail.is_empty())
    }

    /// Returns the time of the next [`tick`](Self::tick) that has something to do.
    pub(crate) fn wake_at(&self) -> Instant {
        let Now { instant, wall } = self.now;
        let of_shards = self.timed.iter().flat_map(|number| {
            let shard = &self.shards[usize::from(number)];
            let due = shard.next_due.map(|due| (due - wall).clamp(1, 1000).unsigned_abs());
            let leaves_at =
                shard.leaves_at.map(|it| if shard.actors.is_empty() { instant } else { it });
            let claims_at = shard.claims_at.filter(|it| *it > instant);
            [due.map(|it| instant + Duration::from_millis(it)), leaves_at, claims_at]
        });
        let pauses = [
            self.flights.retry_at,
            self.flights.overlap_at,
            self.flights.locked_until,
            self.rate.as_ref().map(|it| it.next_at),
        ];
        let pauses = pauses.map(|it| it.filter(|it| *it > instant));
        let times = of_shards.chain(pauses).chain([self.expiry, self.suspects.retry_at]);
        times.flatten().fold(self.poll_at, Instant::min)
    }

    /// Returns the instructions since the last call.
    pub(crate) fn outputs(&mut self) -> impl Iterator<Item = Output> {
        self.outputs.drain(..)
    }

    fn actor(&mut self, key: &str) -> Option<&mut Actor> {
        self.shards[usize::from(shard_of(key))].actors.get_mut(key)
    }

    /// Returns the actor of a key, and activates it if it has no work yet.
    fn activate(&mut self, key: &Arc<str>) -> &mut Actor {
        let shard = &mut self.shards[usize::from(shard_of(key))];
        shard
            .actors
            .entry(key.clone())
            .or_insert_with(|| Actor::new(self.cache.take(key, shard.tenure)))
    }

    /// Ends a job for good. A request gets the outcome, and mail stays in the store unless it was taken.
    fn finish(&mut self, job: Job, outcome: Outcome) {
        match job {
            Job::Request(asked) => {
                self.requests.remove(&asked.request.message);
                self.outputs.push(Output::Answer(asked.caller, outcome));
            }
            Job::Mail(waiting) => {
                self.letters.remove(&waiting.mail.message);
                self.suspects.dropped(&waiting);
            }
        }
    }

    /// Ends a job of an actor that is still active. The caller then [advances](Self::advance) the actor.
    fn settle(&mut self, job: Job, outcome: Outcome) {
        if self.actor(job.key()).is_some_and(|actor| actor.release(&job)) {
            // Reads have skipped the actor until now.
            self.wants_mail.insert(shard_of(job.key()));
        }
        self.finish(job, outcome);
    }

    /// Stops a turn whose handler runs.
    fn cancel(&mut self, turn: u64) {
        self.stopped(turn);
        self.observe(Step::Dropped { turn });
        self.outputs.push(Output::Cancel(turn));
    }

    /// Returns the next number of a SplitMix generator.
    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mixed(self.random)
    }

    fn note(&mut self, note: Note) {
        self.outputs.push(Output::Note(note));
    }

    fn observe(&self, step: Step<'_>) {
        if let Some(probe) = &self.profile.probe {
            probe.observe(self.profile.kind, step);
        }
    }

    fn omits(&self, safeguard: Safeguard) -> bool {
        cfg!(feature = "mutants")
            && self.profile.probe.as_ref().is_some_and(|probe| probe.omits(safeguard))
    }
}

impl Load {
    /// Maximum number of requests, and of letters, that a holder has at a time.
    const COUNT_MAX: usize = 16_384;
    const BYTES_MAX: usize = 64 << 20;

    fn is_full(&self) -> bool {
        self.count >= Self::COUNT_MAX || self.bytes >= Self::BYTES_MAX
    }

    fn add(&mut self, message: &str) {
        (self.count, self.bytes) = (self.count + 1, self.bytes + message.len());
    }

    fn remove(&mut self, message: &str) {
        (self.count, self.bytes) = (self.count - 1, self.bytes - message.len());
    }
}
