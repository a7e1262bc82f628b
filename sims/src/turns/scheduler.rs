//! The decisions of [`ProcessFault`]s: which turn waits, and which process is interrupted.

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

use crate::chance::Chance;
use crate::process_fault::{Interruption, Point, ProcessFault};

/// The purposes of the scheduler's random numbers.
const ORDER: u64 = u64::MAX - 4;
const STALLS: u64 = u64::MAX - 5;
const ANSWERS: u64 = u64::MAX - 7;

/// The process faults that are in effect.
#[derive(Default)]
pub(crate) struct Scheduler {
    seed: u64,
    /// The number of the first machine of a client.
    clients_from: usize,
    reorder_percent: u8,
    /// The stalls, and the interruptions that still wait for their points.
    faults: Vec<ProcessFault>,
    chances: BTreeMap<[u64; 2], Chance>,
    /// The end of the stall of each turn. The entry stays until the turn is polled after that.
    stalls: BTreeMap<u64, Duration>,
    wakers: BTreeMap<(Duration, u64), Waker>,
    /// The interruptions whose points were reached, with their machines.
    pub(crate) due: Vec<(usize, Point, Interruption)>,
    /// True if a killed process must not run its destructors.
    pub(crate) skips_destructors: bool,
}

impl Scheduler {
    pub(crate) fn new(seed: u64, clients_from: usize) -> Self {
        Self { seed, clients_from, ..Self::default() }
    }

    pub(crate) fn befall(&mut self, fault: &ProcessFault) {
        match fault {
            ProcessFault::Reorder { percent } => self.reorder_percent = *percent,
            ProcessFault::NoDestructors {} => self.skips_destructors = true,
            _ => self.faults.push(fault.clone()),
        }
    }

    /// Ends the stalls and the interruptions. Returns the wakers of the stalled turns.
    pub(crate) fn heal(&mut self) -> Vec<Waker> {
        self.faults.clear();
        self.stalls.clear();
        self.woken(Duration::MAX)
    }

    /// Returns the wakers of the turns whose stalls have ended.
    pub(crate) fn woken(&mut self, now: Duration) -> Vec<Waker> {
        self.wakers.extract_if(..=(now, u64::MAX), |_, _| true).map(|(_, waker)| waker).collect()
    }

    /// Returns the time at which the next stall ends.
    pub(crate) fn next_wake(&self) -> Option<Duration> {
        self.wakers.keys().next().map(|(at, _)| *at)
    }

    pub(super) fn yields(&mut self, machine: usize) -> bool {
        self.reorder_percent > 0
            && self.chance(ORDER, machine).below(100) < usize::from(self.reorder_percent)
    }

    /// Returns the time at which a turn may go on, and whether that was drawn just now.
    pub(super) fn stall(
        &mut self,
        turn: u64,
        (machine, actor): (usize, &str),
        now: Duration,
        waker: &Waker,
    ) -> (Duration, bool) {
        let known = self.stalls.remove(&turn);
        let until = known.unwrap_or_else(|| now + self.draw_stall(machine, actor)).max(now);
        if until > now {
            self.stalls.insert(turn, until);
            self.wakers.insert((until, turn), waker.clone());
        }
        (until, known.is_none())
    }

    /// Keeps a turn from going on within this step, at whose end its process is interrupted.
    pub(super) fn hold(&mut self, turn: u64, now: Duration) {
        self.stalls.insert(turn, now + Duration::from_nanos(1));
    }

    /// Notes that these methods have reached a point. Returns whether their process is interrupted.
    pub(crate) fn reaches(&mut self, point: Point, machine: usize, methods: &[&str]) -> bool {
        let before = self.due.len();
        self.faults.retain_mut(|fault| {
            let ProcessFault::Interrupt { at, method, skip, by } = fault else { return true };
            let is_named = method.as_deref().is_none_or(|it| methods.contains(&it));
            if *at != point || !is_named || machine >= self.clients_from {
                return true;
            }
            let is_due = *skip == 0;
            *skip = skip.saturating_sub(1);
            self.due.extend(is_due.then_some((machine, point, *by)));
            !is_due
        });
        self.due.len() > before
    }

    /// Notes that a write has reached its point. If that interrupts its process, returns the time for which it is paused.
    pub(crate) fn reaches_write(&mut self, machine: usize) -> Option<Duration> {
        let before = self.due.len();
        self.reaches(Point::BeforeWrite, machine, &[]);
        let pause_ms = |(.., by): &(_, _, Interruption)| match *by {
            Interruption::Pause(ms) => ms,
            _ => 0,
        };
        self.due[before..].iter().map(pause_ms).max().map(Duration::from_millis)
    }

    /// Returns an interruption that names a method, and has not reached its point.
    pub(crate) fn unmet(&self) -> Option<&ProcessFault> {
        self.faults.iter().find(|it| matches!(it, ProcessFault::Interrupt { method: Some(_), .. }))
    }

    /// Returns the delay of a server's answer, or `None` if it is lost.
    pub(super) fn answer_delay(&mut self, machine: usize) -> Option<Duration> {
        let mut chance = Chance::new(self.chance(ANSWERS, machine).next());
        let mut strikes = |percent: u8| chance.below(100) < usize::from(percent);
        self.faults.iter().try_fold(Duration::ZERO, |delay, fault| match *fault {
            ProcessFault::LostAnswers { percent } if strikes(percent) => None,
            ProcessFault::LateAnswers { percent, ms } if strikes(percent) => {
                Some(Duration::from_millis(ms))
            }
            _ => Some(delay),
        })
    }

    fn draw_stall(&mut self, machine: usize, actor: &str) -> Duration {
        let latest = self.faults.iter().rfind(|it| matches!(it, ProcessFault::SlowTurns { .. }));
        let Some(&ProcessFault::SlowTurns { actors_percent, percent, max_ms }) = latest else {
            return Duration::ZERO;
        };
        let name: Vec<_> = actor.bytes().map(u64::from).collect();
        let is_affected = Chance::of(self.seed, &name).below(100) < usize::from(actors_percent);
        let chance = self.chance(STALLS, machine);
        let (strikes, ms) = (chance.below(100) < usize::from(percent), chance.logarithmic(max_ms));
        Duration::from_millis(if is_affected && strikes { ms } else { 0 })
    }

    fn chance(&mut self, purpose: u64, machine: usize) -> &mut Chance {
        self.chances
            .entry([purpose, machine as u64])
            .or_insert_with_key(|name| Chance::of(self.seed, name))
    }
}
