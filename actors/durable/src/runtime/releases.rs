//! The end of shards on their holder, which waits for their running turns.
//!
//! A shard that is being released is *closed* while all its turns may be short, so that they soon end together. It is
//! open while a long one runs, so that no other key waits for that. `docs/internals/durable-moves.md` has the reasons.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use umbel_actors::__private::FAR_OFF;

use crate::engine::{Engine, Profile};
use crate::requests::inbox::Notice;
use crate::store::{SHARDS, shards};

/// The age from which a turn counts as long.
const LONG: Duration = Duration::from_secs(2);

/// The age below which no turn is cancelled. Calls begin until the last moment of a release.
const TURN_MIN: Duration = Duration::from_millis(500);

/// The time for the commit of a shard's last turns.
const COMMIT_WITHIN: Duration = Duration::from_secs(4);

/// The releases in progress in one worker.
pub(crate) struct Releases {
    is_pure: bool,
    pub(crate) turn_within: Duration,
    shards: BTreeMap<u8, Release>,
    /// True once no shard starts further jobs.
    is_draining: bool,
    /// The waiters for the end of all jobs.
    drains: Vec<oneshot::Sender<()>>,
    wake_at: Option<Instant>,
}

/// A turn whose handler runs.
#[derive(Clone, Copy)]
pub(crate) struct RunningTurn {
    pub(crate) shard: u8,
    pub(crate) began: Instant,
    pub(crate) is_mail: bool,
}

struct Release {
    began: Instant,
    /// The time at which its turns are cancelled.
    until: Instant,
    is_closed: bool,
    /// The time since which the shard starts no stored mail.
    drained_at: Option<Instant>,
    /// The time since which only commits are left.
    idle_at: Option<Instant>,
    has_lost_turns: bool,
    is_cut_off: bool,
    waiters: Vec<oneshot::Sender<bool>>,
}

/// The first and the last start of the running turns of a shard.
#[derive(Clone, Copy)]
struct Starts {
    first: Instant,
    last: Instant,
}

impl Releases {
    pub(crate) fn new(profile: &Profile) -> Self {
        Self {
            is_pure: profile.is_pure,
            turn_within: profile.options.turn_within,
            shards: BTreeMap::new(),
            is_draining: false,
            drains: Vec::new(),
            wake_at: None,
        }
    }

    /// Grants a shard, and forgets the release of its earlier grant.
    pub(crate) fn grant(&mut self, engine: &mut Engine, shard: u8) {
        self.shards.remove(&shard);
        engine.grant(shard);
        if self.is_draining {
            engine.drain(shard);
        }
    }

    pub(crate) fn take(&mut self, engine: &mut Engine, notice: Notice) {
        match notice {
            Notice::Drain(_) if self.is_pure => {}
            Notice::Drain(waiter) => {
                if !std::mem::replace(&mut self.is_draining, true) {
                    shards().for_each(|shard| engine.drain(shard));
                }
                self.drains.push(waiter);
            }
            Notice::Release(shard, until, waiter) => {
                let release = self.shards.entry(shard).or_insert_with(|| Release::new(until));
                release.until = release.until.min(until);
                release.waiters.push(waiter);
            }
        }
    }

    /// Closes, opens and cuts off shards. The worker calls this before it starts turns.
    pub(crate) fn step(&mut self, engine: &mut Engine, turns: impl Iterator<Item = RunningTurn>) {
        self.wake_at = None;
        if self.shards.is_empty() && self.drains.is_empty() {
            return;
        }
        let mut starts = [None; SHARDS];
        let mut has_jobs = false;
        for RunningTurn { shard, began, is_mail } in turns {
            let it = starts[usize::from(shard)].get_or_insert(Starts { first: began, last: began });
            *it = Starts { first: it.first.min(began), last: it.last.max(began) };
            has_jobs |= is_mail;
        }
        if !has_jobs {
            self.drains.clear();
        }
        let now = Instant::now();
        for (&shard, release) in self.shards.iter_mut().filter(|(_, it)| !it.is_cut_off) {
            if self.is_draining {
                release.drained_at.get_or_insert(now);
            }
            let next = match starts[usize::from(shard)].filter(|_| engine.running_in(shard) > 0) {
                Some(starts) => release.await_turns(engine, shard, starts, self.turn_within, now),
                None => release.await_commit(engine, shard, now),
            };
            self.wake_at = Some(self.wake_at.map_or(next, |it| it.min(next)));
        }
    }

    /// Notifies the waiters of the shards that have ended.
    pub(crate) fn finish(&mut self, engine: &Engine) {
        self.shards.retain(|shard, release| {
            if engine.has(*shard) {
                return true;
            }
            for waiter in release.waiters.drain(..) {
                let _ = waiter.send(!release.has_lost_turns);
            }
            false
        });
    }

    /// Returns the time of the next step that has something to do, or `latest` if that is earlier.
    pub(crate) fn wake_at(&self, latest: Instant) -> Instant {
        self.wake_at.map_or(latest, |it| it.min(latest))
    }
}

impl Release {
    fn new(until: Instant) -> Self {
        Self {
            began: Instant::now(),
            until,
            is_closed: false,
            drained_at: None,
            idle_at: None,
            has_lost_turns: false,
            is_cut_off: false,
            waiters: Vec::new(),
        }
    }

    /// Takes a step for a shard in which handlers run. Returns the time of the next one.
    fn await_turns(
        &mut self,
        engine: &mut Engine,
        shard: u8,
        starts: Starts,
        turn_within: Duration,
        now: Instant,
    ) -> Instant {
        // Long calls could overlap for ever.
        let closes_at = self.drained_at.map_or(self.until, |it| self.until.min(it + turn_within));
        if now >= closes_at {
            return self.close_until(engine, shard, self.until.max(starts.last + TURN_MIN), now);
        }
        if now < starts.first + LONG {
            self.close(engine, shard);
            return closes_at.min(starts.first + LONG);
        }
        let opens = std::mem::take(&mut self.is_closed);
        if opens {
            // A handler runs, so the shard is still held, and this causes no claim.
            engine.grant(shard);
        }
        // One long job delays no mail. Only a second one shows that the shard may never be idle by itself.
        let drains = self.drained_at.is_none() && starts.first >= self.began;
        if drains {
            self.drained_at = Some(now);
        }
        if drains || (opens && self.drained_at.is_some()) {
            engine.drain(shard);
        }
        closes_at
    }

    /// Takes a step for a shard in which no handler runs. Returns the time of the next one.
    fn await_commit(&mut self, engine: &mut Engine, shard: u8, now: Instant) -> Instant {
        let end = *self.idle_at.get_or_insert(now) + COMMIT_WITHIN;
        self.close_until(engine, shard, end, now)
    }

    fn close(&mut self, engine: &mut Engine, shard: u8) {
        if !std::mem::replace(&mut self.is_closed, true) {
            engine.release(shard, FAR_OFF);
        }
    }

    /// Closes the shard, and drops its turns at `end`. Returns that time.
    fn close_until(
        &mut self,
        engine: &mut Engine,
        shard: u8,
        end: Instant,
        now: Instant,
    ) -> Instant {
        self.close(engine, shard);
        if now >= end && engine.has(shard) {
            self.is_cut_off = true;
            self.has_lost_turns = engine.has_open_turns(shard);
            engine.release(shard, Duration::ZERO);
        }
        end
    }
}
