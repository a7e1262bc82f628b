//! The answers that a simulated thread gets from the operating system to calls for time, randomness
//! and threads.
//!
//! Umbel receives its clock and its randomness as arguments, but other code does not. A `HashMap`
//! seeds its hasher, `rand::rng()` seeds itself, and `Instant::now()` reads a clock. This crate
//! therefore defines the functions of libc in which these calls end. The linker prefers them to
//! libc's in every binary that contains the crate. On a simulated thread they answer from its
//! [`Ambient`]. On all other threads they call libc.
//!
//! Not everything goes through libc. The instructions `rdrand` and `rdtsc`, system calls in
//! assembly (which rustix uses) and addresses (from which hashbrown's default hasher draws its
//! seed) are not simulated. Counters of the process (`ThreadId`, ids of tokio's tasks, ractor's
//! `ActorId`) are not simulated either, except the counter from which tokio draws its randomness:
//! [`Runtimes`] seeds it. Values that a thread drew before it was simulated stay as well. std draws
//! the keys of `RandomState` once per thread, and rand the seed of its generator. So each run uses
//! a fresh thread.
//!
//! **Invariant:** all state is in the thread's [`context`](crate::context), so the functions can be called at any time.
//! Outside a [`kernel`](crate::kernel), they do not allocate, panic, or call themselves.

mod force;
// This relies on libc's functions as they are on 64-bit Linux, and on the dynamic linker, which
// finds the functions that these replace.
#[cfg(all(
    target_os = "linux",
    target_env = "gnu",
    target_pointer_width = "64",
    not(target_feature = "crt-static")
))]
mod libc_names;
#[cfg(all(
    target_os = "linux",
    target_env = "gnu",
    target_pointer_width = "64",
    not(target_feature = "crt-static")
))]
mod probes;
#[cfg(not(all(
    target_os = "linux",
    target_env = "gnu",
    target_pointer_width = "64",
    not(target_feature = "crt-static")
)))]
mod probes {
    pub(super) fn try_all() -> Result<(), super::NotInForce> {
        Err(super::NotInForce::Platform)
    }
}
mod runtimes;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use crate::chance::Chance;
use crate::context::CONTEXT;

pub use force::{NotInForce, in_force};
#[cfg(all(
    target_os = "linux",
    target_env = "gnu",
    target_pointer_width = "64",
    not(target_feature = "crt-static")
))]
pub(crate) use libc_names::unlock_records;
pub(crate) use runtimes::Runtimes;

/// 2026-01-01T00:00:00Z, since 1970. Simulated runs start some time later.
const WALL_LEAST: Duration = Duration::from_secs(1_767_225_600);

/// Eight and a half years, so that runs end before 2038.
const WALL_SPAN_SECONDS: u64 = 1 << 28;

/// An uptime of 34 years. Linux counts `CLOCK_MONOTONIC` from boot, so no real machine is ahead of
/// it, and an `Instant` from before the simulation is never later than one in it.
const MONOTONIC_LEAST: Duration = Duration::from_secs(1 << 30);

/// Two years. In nanoseconds, every time stays well within 63 bits.
const MONOTONIC_SPAN_SECONDS: u64 = 1 << 26;

/// The operating system of a simulated thread, as a function of a seed.
///
/// The clocks advance only by [`set_now`]. There is one CPU. Starting a thread without a kernel is a breach.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ambient {
    /// The start of the random sequence.
    entropy: u64,
    /// The position in the random sequence, in steps of 8 bytes.
    drawn: u64,
    /// The wall clock at the start, since 1970.
    wall: Duration,
    /// The monotonic clock at the start.
    monotonic: Duration,
    /// The time by which the clocks have advanced since the start.
    now: Duration,
    is_perturbed: bool,
}

impl Ambient {
    /// Returns the values for all runs of `seed`.
    pub(crate) fn new(seed: u64) -> Self {
        Self::drawn_from(Chance::new(seed))
    }

    /// Returns other random numbers and clocks than [`new`](Self::new). A run must not depend on
    /// either.
    pub(crate) fn perturbed(seed: u64) -> Self {
        let mut apart = Chance::new(!seed);
        Self { is_perturbed: true, ..Self::drawn_from(Chance::new(apart.next())) }
    }

    fn drawn_from(mut chance: Chance) -> Self {
        let entropy = chance.next();
        let mut after = |least: Duration, span_seconds| {
            let seconds = chance.next() % span_seconds;
            least + Duration::new(seconds, (chance.next() % 1_000_000_000) as u32)
        };
        Self {
            entropy,
            drawn: 0,
            wall: after(WALL_LEAST, WALL_SPAN_SECONDS),
            monotonic: after(MONOTONIC_LEAST, MONOTONIC_SPAN_SECONDS),
            now: Duration::ZERO,
            is_perturbed: false,
        }
    }

    /// Runs `work` with this thread simulated, from the start of the clocks and of the random
    /// sequence. Afterwards, also after a panic, the thread is as it was before. [`take_breaches`]
    /// returns what `work` did against the rules, until the next `enter`.
    ///
    /// At the end, the monotonic clock goes *back*, so an `Instant` from inside is useless outside.
    pub(crate) fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        take_breaches();
        let _after = Restored(replace(Some(*self)));
        work()
    }

    fn wall_now(&self) -> Duration {
        self.wall.saturating_add(self.now)
    }

    fn monotonic_now(&self) -> Duration {
        self.monotonic.saturating_add(self.now)
    }

    fn draw(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(size_of::<u64>()) {
            let word = Chance::new(self.entropy.wrapping_add(self.drawn)).next();
            self.drawn += 1;
            for (byte, drawn) in chunk.iter_mut().zip(word.to_le_bytes()) {
                *byte = drawn;
            }
        }
    }
}

/// Returns `Some` on a simulated thread.
fn current() -> Option<Ambient> {
    CONTEXT.with(|it| it.ambient.get())
}

fn replace(ambient: Option<Ambient>) -> Option<Ambient> {
    CONTEXT.with(|it| it.ambient.replace(ambient))
}

/// Adds one to a counter, and returns its previous value.
fn count(counter: &Cell<u64>) -> u64 {
    counter.replace(counter.get().saturating_add(1))
}

/// Restores the previous state of the thread when dropped.
struct Restored(Option<Ambient>);

impl Drop for Restored {
    fn drop(&mut self) {
        replace(self.0);
    }
}

/// Sets both clocks of this thread to `since_start`. Has no effect on a thread that is not
/// simulated.
pub(crate) fn set_now(since_start: Duration) {
    if let Some(ambient) = current() {
        CONTEXT.with(|it| it.readings.set(0));
        replace(Some(Ambient { now: since_start, ..ambient }));
    }
}

/// Advances both clocks of this thread.
pub(crate) fn advance(by: Duration) {
    replace(current().map(|it| Ambient { now: it.now + by, ..it }));
}

/// Sets the wall clock of this thread to that of a machine. A perturbed thread keeps its own.
pub(crate) fn set_wall(wall: Duration) {
    if let Some(ambient) = current().filter(|it| !it.is_perturbed) {
        replace(Some(Ambient { wall: wall.saturating_sub(ambient.now), ..ambient }));
    }
}

/// Runs `work` with the operating system's own time, randomness and threads, on any thread. For
/// measurements and for writing files.
pub(crate) fn real<T>(work: impl FnOnce() -> T) -> T {
    let _after = Restored(replace(None));
    work()
}

/// A violation of the rules by simulated code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Breach {
    /// The code started threads. They are real, and the simulation does not control them.
    Thread {
        /// The number of calls.
        times: u64,
    },
    /// The code read the machine's wall clock instead of its node's.
    WallClock {
        /// The number of calls.
        reads: u64,
    },
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Thread { times } => write!(
                f,
                "simulated code has started a thread ({times}x), whose time is not the world's: use \
                 tokio::spawn, and no spawn_blocking"
            ),
            Self::WallClock { reads } => write!(
                f,
                "simulated code read the machine's wall clock ({reads}x): ask the node's Clock, not \
                 SystemTime::now"
            ),
        }
    }
}

/// Returns the breaches on this thread since the last call, or since [`Ambient::enter`].
pub(crate) fn take_breaches() -> Vec<Breach> {
    let (times, reads) = CONTEXT.with(|it| (it.threads_started.take(), it.wall_clock_reads.take()));
    let mut breaches = Vec::new();
    if times > 0 {
        breaches.push(Breach::Thread { times });
    }
    if reads > 0 {
        breaches.push(Breach::WallClock { reads });
    }
    breaches
}

// The functions below answer the calls to libc.

fn is_simulated() -> bool {
    current().is_some()
}

/// Fills `bytes` if this thread is simulated. Returns whether it is.
fn draw(bytes: &mut [u8]) -> bool {
    let Some(mut ambient) = current() else { return false };
    ambient.draw(bytes);
    replace(Some(ambient));
    true
}

/// Returns the wall clock of a simulated thread, and counts the call.
fn read_wall_clock() -> Option<Duration> {
    let ambient = current()?;
    CONTEXT.with(|it| count(&it.wall_clock_reads));
    Some(ambient.wall_now())
}

/// Returns the monotonic clock of a simulated thread.
pub(crate) fn read_monotonic_clock() -> Option<Duration> {
    current().map(|ambient| ambient.monotonic_now())
}

/// Counts a reading of the monotonic clock. After very many, each takes time, so that a loop that waits for the
/// clock ends. The crate quanta has one.
fn note_reading() {
    if is_simulated() && CONTEXT.with(|it| count(&it.readings)) >= 200_000 {
        advance(Duration::from_nanos(100));
    }
}

/// Counts a started thread. Simulated code must not start threads, but it does get them: tokio
/// would wait for ever for a thread that was refused.
fn note_thread() {
    if is_simulated() {
        CONTEXT.with(|it| count(&it.threads_started));
    }
}
