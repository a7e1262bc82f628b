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
pub(crate) mod isolation;
mod locks;
mod order;
mod planning;
mod polls;
pub(crate) mod publication;
mod rate;
mod reading;
mod requests;
mod shard;
mod shard_set;
mod suspects;
mod turns;
pub(crate) mod uses;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::__private::rendezvous::mixed;

use self::actor::{Actor, Job};
use self::batch::Unsent;
use self::cache::Cache;
pub(crate) use self::ending::{Change, Effects, Ending};
use self::erasure::Erasure;
pub(crate) use self::erasure::{STEP_ROWS, parts_of};
use self::flights::Flights;
pub(crate) use self::flights::{Call, Reply};
use self::isolation::Isolation;
use self::order::Order;
use self::polls::Polls;
pub(crate) use self::rate::RESERVED_WAIT_MAX;
use self::rate::Rate;
use self::reading::Reads;
use self::shard::{Doubts, Shard};
use self::shard_set::ShardSet;
use self::suspects::Suspects;
pub(crate) use self::turns::Start;
use self::turns::Turns;
use crate::options::Options;
use crate::requests::request::{Caller, Outcome};
use crate::store::probe::{Probe, Safeguard, Step};
use crate::store::{Mail, SHARDS, shard_of};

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
    /// The identity of the database.
    pub(crate) identity: i64,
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
    /// A call is refused, because the new state of its actor violates a unique index. `why` is the store's text.
    NotUnique { key: Arc<str>, why: String },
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
    doubts: Doubts,
    cache: Cache,
    /// The requests and the mail that this holder has taken and not finished.
    requests: Load,
    letters: Load,
    /// The time at which the next waiting request may have expired.
    expiry: Option<Instant>,
    order: Order,
    polls: Polls,
    reads: Reads,
    turns: Turns,
    rate: Option<Rate>,
    suspects: Suspects,
    isolation: Arc<Isolation>,
    erasures: VecDeque<Erasure>,
    unsent: Unsent,
    flights: Flights,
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
            doubts: Doubts::default(),
            requests: Load::default(),
            letters: Load::default(),
            expiry: None,
            order: Order::default(),
            polls: Polls::new(now.instant),
            reads: Reads::default(),
            turns: Turns::default(),
            suspects: Suspects::default(),
            isolation,
            erasures: VecDeque::new(),
            unsent: Unsent::default(),
            flights: Flights::new(),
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
        self.poll_if_due();
        for number in self.timed.iter() {
            let shard = &mut self.shards[usize::from(number)];
            if shard.next_due.take_if(|due| *due <= now.wall).is_some() {
                self.polls.is_idle = false;
                self.reads.wants_mail.insert(number);
            }
            if shard.next_due.is_none() && shard.leaves_at.or(shard.claims_at).is_none() {
                self.timed.remove(number);
            }
            if shard.leaves_at.is_some_and(|it| it <= now.instant || shard.actors.is_empty()) {
                self.revoke(number);
            }
        }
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
        times.flatten().fold(self.polls.next_at, Instant::min)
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
            self.reads.wants_mail.insert(shard_of(job.key()));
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
