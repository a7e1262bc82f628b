//! The limits of a run with real processes, in real time on a machine that does other work as well.

use std::time::Duration;

/// Interval at which the run checks whether something is due.
pub(super) const TICK: Duration = Duration::from_millis(50);

/// Interval at which each node reports its state, which the invariants judge.
pub(super) const TELLS_EVERY: Duration = Duration::from_millis(200);

/// A node that has not reported for this long had no processor time, and is judged as if it had
/// been paused.
pub(super) const DROWSY_AFTER: Duration = Duration::from_secs(1);

/// Additional time beyond the limits of the invariants. A simulation keeps these exactly, two busy
/// cores do not.
pub(super) const SLACK: Duration = Duration::from_secs(5);

/// The shortest and the longest time between two periods of recovery.
pub(super) const RECOVERY_AFTER: (Duration, Duration) =
    (Duration::from_secs(20), Duration::from_secs(30));

/// The shortest and the longest time between two faults.
pub(super) const FAULT_AFTER: (Duration, Duration) =
    (Duration::from_millis(200), Duration::from_millis(2_500));

/// Default of the time after the faults within which everything must be healthy: half as much again
/// as in a simulated world.
pub(super) const SETTLES_WITHIN_SECONDS: u64 = 60;

/// Interval of messages about what is not healthy yet.
pub(super) const TROUBLE_TOLD_EVERY: Duration = Duration::from_secs(2);

/// Time for which everything must stay healthy.
pub(super) const STAYS: Duration = Duration::from_secs(1);

/// Maximum time for a node to leave: its own deadline, and the rest of its work.
pub(super) const LEAVES_WITHIN: Duration = Duration::from_secs(30);

/// Time that a node has for its goodbyes.
pub(super) const GOODBYE: Duration = Duration::from_secs(5);

/// Maximum time until the tasks that a node has aborted are gone.
pub(super) const TASKS_GONE_WITHIN: Duration = Duration::from_secs(5);

/// Maximum number of lines of all processes that wait to be judged. Further lines wait in the
/// pipes, and then the processes wait, too.
pub(super) const LINES_WAITING_MAX: usize = 1024;

/// Number of lines of each machine that are kept for the report of a violation.
pub(super) const LAST_LINES: usize = 16;

/// Maximum number of open connections from one node to another. A node has three per link, and some
/// more from cancelled dials.
pub(super) const CONNECTIONS_MAX: usize = 256;

/// Maximum number of bytes of one direction that are forwarded at a time.
pub(super) const CARRIED_BYTES_MAX: usize = 16 << 10;
