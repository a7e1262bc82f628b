//! The faults within a process: the order and the speed of its turns, and the moment of its crash.

use serde::{Deserialize, Serialize};

use crate::chance::Chance;

/// A fault within the processes of a world. A *turn* is the handling of one message, by any kind of actor.
///
/// ```
/// use umbel_sims::{Interruption, Plan, Point, ProcessFault};
///
/// // Kills the process that makes the third commit of this method, before it can answer.
/// let kill = ProcessFault::interrupt(Point::Commit, Some("Playlist::add"), 2, Interruption::Kill(100));
/// let plan = Plan::new().at(0, kill);
/// assert_eq!(plan.to_string().parse::<Plan>()?, plan);
/// # Ok::<(), umbel_sims::NotFaults>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ProcessFault {
    /// From now on, turns and tells let other ready tasks go first. That takes no time.
    #[non_exhaustive]
    Reorder {
        /// The probability at each attempt, up to 95.
        percent: u8,
    },
    /// Until the faults end, the turns of your actors stall at their beginning and after an `await`.
    #[non_exhaustive]
    SlowTurns {
        /// The share of the actors that are affected.
        actors_percent: u8,
        /// The probability at each such place.
        percent: u8,
        /// The longest stall.
        max_ms: u64,
    },
    /// The process that reaches a point next is interrupted there. Clients are spared.
    #[non_exhaustive]
    Interrupt {
        /// The kind of the point.
        at: Point,
        /// The only method whose points count, such as `Account::withdraw`. A sync and a write have no method.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        method: Option<String>,
        /// The number of such points that pass first.
        skip: u32,
        /// The effect.
        by: Interruption,
    },
    /// From now on, a process that is killed runs its destructors only after the run was judged.
    #[non_exhaustive]
    NoDestructors {},
    /// Until the faults end, a server's answer to another machine may be lost, by a reset of its connection.
    /// This affects the sockets of your programs and of [`World::outside`](crate::World::outside).
    #[non_exhaustive]
    LostAnswers {
        /// The probability for each answer.
        percent: u8,
    },
    /// Until the faults end, such an answer may be late.
    #[non_exhaustive]
    LateAnswers {
        /// The probability for each answer.
        percent: u8,
        /// The delay.
        ms: u64,
    },
    /// The application's runtime runs no task, as if its handlers computed. The node's control thread goes on, so this
    /// costs neither its membership nor its lease, unless the application counts as hung.
    #[non_exhaustive]
    Busy {
        /// The machine.
        node: usize,
        /// The duration.
        ms: u64,
    },
}

/// A moment in the work of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Point {
    /// A turn waits at an `await`.
    Await,
    /// A turn has ended, and its answer has not reached another machine.
    Answer,
    /// Durable turns have ended, and their commit was not sent.
    BeforeCommit,
    /// The store has committed durable turns, and their process does not know it.
    Commit,
    /// A file or a directory is about to be synced, or a thread is about to write to a real file.
    BeforeSync,
    /// A sync has taken effect, and has not returned.
    Sync,
    /// A statement of your own SQL that changes rows is about to reach the database. On SQLite, this is no point within a
    /// transaction.
    BeforeWrite,
}

/// The effect of [`ProcessFault::Interrupt`]. Times are in milliseconds of the world's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Interruption {
    /// The process is killed, and is down for this time. Its data in transit is lost.
    Kill(u64),
    /// The machine loses its power for this time.
    PowerLoss(u64),
    /// The process is paused for this time. The faults of the world last until a second after that.
    Pause(u64),
    /// All connections of the machine are reset, also those of clients.
    Reset,
}

impl ProcessFault {
    /// The names of the variants in JSON.
    pub(crate) const NAMES: [&str; 7] = [
        "reorder",
        "slow_turns",
        "interrupt",
        "no_destructors",
        "lost_answers",
        "late_answers",
        "busy",
    ];

    /// Creates [`ProcessFault::Reorder`].
    #[must_use]
    pub fn reorder(percent: u8) -> Self {
        Self::Reorder { percent }
    }

    /// Creates [`ProcessFault::SlowTurns`].
    #[must_use]
    pub fn slow_turns(actors_percent: u8, percent: u8, max_ms: u64) -> Self {
        Self::SlowTurns { actors_percent, percent, max_ms }
    }

    /// Creates [`ProcessFault::Interrupt`].
    #[must_use]
    pub fn interrupt(at: Point, method: Option<&str>, skip: u32, by: Interruption) -> Self {
        Self::Interrupt { at, method: method.map(str::to_owned), skip, by }
    }

    /// Creates [`ProcessFault::NoDestructors`].
    #[must_use]
    pub fn no_destructors() -> Self {
        Self::NoDestructors {}
    }

    /// Creates [`ProcessFault::LostAnswers`].
    #[must_use]
    pub fn lost_answers(percent: u8) -> Self {
        Self::LostAnswers { percent }
    }

    /// Creates [`ProcessFault::LateAnswers`].
    #[must_use]
    pub fn late_answers(percent: u8, ms: u64) -> Self {
        Self::LateAnswers { percent, ms }
    }

    /// Creates [`ProcessFault::Busy`].
    #[must_use]
    pub fn busy(node: usize, ms: u64) -> Self {
        Self::Busy { node, ms }
    }

    /// Returns whether the fault is possible among this many nodes, and takes at most `ms_max`.
    pub(crate) fn fits(&self, nodes: usize, ms_max: u64) -> bool {
        match *self {
            Self::Reorder { percent } => percent <= 95,
            Self::SlowTurns { actors_percent, percent, max_ms } => {
                actors_percent.max(percent) <= 100 && max_ms <= ms_max
            }
            Self::Interrupt {
                at: Point::BeforeSync | Point::Sync | Point::BeforeWrite,
                method: Some(_),
                ..
            } => false,
            Self::Interrupt { mut by, .. } => by.ms().is_none_or(|ms| *ms <= ms_max),
            Self::NoDestructors {} => true,
            Self::Busy { node, ms } => node < nodes && ms <= ms_max,
            Self::LostAnswers { percent } => percent <= 100,
            Self::LateAnswers { percent, ms } => percent <= 100 && ms <= ms_max,
        }
    }

    /// Returns earlier, shorter or milder versions of the fault, for the reduction of a failed run.
    pub(crate) fn milder(&self) -> Vec<Self> {
        let changed = |is_first| {
            let mut fault = self.clone();
            match &mut fault {
                Self::SlowTurns { actors_percent, .. } if is_first => *actors_percent /= 2,
                Self::SlowTurns { max_ms, .. } => *max_ms /= 4,
                Self::Interrupt { skip, .. } if is_first => *skip /= 8,
                Self::Interrupt { by, .. } => {
                    by.ms().into_iter().for_each(|ms| *ms = ms.div_ceil(8))
                }
                Self::LostAnswers { percent } | Self::LateAnswers { percent, .. } if is_first => {
                    *percent /= 2
                }
                Self::LateAnswers { ms, .. } => *ms /= 4,
                Self::Busy { ms, .. } => *ms = if is_first { 0 } else { *ms / 2 },
                Self::Reorder { .. } | Self::NoDestructors {} | Self::LostAnswers { .. } => {}
            }
            (fault != *self).then_some(fault)
        };
        [true, false].into_iter().filter_map(changed).collect()
    }
}

impl Interruption {
    fn ms(&mut self) -> Option<&mut u64> {
        match self {
            Self::Kill(ms) | Self::PowerLoss(ms) | Self::Pause(ms) => Some(ms),
            Self::Reset => None,
        }
    }
}

/// Draws a busy application. Half of them outlast a default lease.
pub fn draw_busy(chance: &mut Chance, nodes: usize) -> ProcessFault {
    ProcessFault::busy(chance.below(nodes), 1 + chance.below(11_000) as u64)
}
