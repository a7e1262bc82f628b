use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The children that are restarted together with a failed one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Strategy {
    /// Only the failed child is restarted. OTP's default.
    #[default]
    OneForOne,
    /// All children are stopped in reverse start order, then started in start order.
    OneForAll,
    /// The failed child and those started after it are stopped in reverse start order, then started
    /// in start order. Earlier children keep running.
    RestForOne,
}

/// The condition under which a child is restarted after it has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// The child is always restarted.
    #[default]
    Permanent,
    /// The child is restarted only after an abnormal end, see
    /// [`ChildExit::is_abnormal`](crate::ChildExit::is_abnormal). After a normal end it stays declared, and
    /// `restart_child` can start it again. Its senders wait for that, unless it is
    /// [`expendable`](crate::ChildSpec::expendable).
    Transient,
    /// The child is never restarted, not even if the supervisor stopped it because of a sibling. It
    /// is removed from the supervisor when it has ended.
    Temporary,
}

/// The way in which a child is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shutdown {
    /// The child is asked to stop: it finishes the current message and runs `post_stop`. It is
    /// killed if it has not ended within this time. The default for actors, with OTP's 5 s.
    ///
    /// A child that was declared through a system first drains its mailbox, for at most three
    /// quarters of this time.
    Timeout(Duration),
    /// The child is killed at once. Its `post_stop` does not run.
    BrutalKill,
    /// The child is asked to stop, and the supervisor waits without a limit. The default for
    /// supervisors, so that their own children have enough time.
    Infinity,
}

impl Shutdown {
    /// OTP's default for workers: 5 s.
    pub const DEFAULT: Self = Self::Timeout(Duration::from_secs(5));
}

impl Default for Shutdown {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// The condition under which the end of significant children stops their supervisor
/// (`auto_shutdown` in OTP 24 and later).
///
/// Only an end without a restart counts: any end of a temporary child, or a normal end of a
/// transient one. A child that the supervisor itself stopped does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutoShutdown {
    /// The supervisor does not stop automatically. OTP's default.
    #[default]
    Never,
    /// The supervisor stops when any significant child has ended.
    AnySignificant,
    /// The supervisor stops when the last significant child has ended.
    AllSignificant,
}

/// The restart limit of a supervisor. It gives up if more than `restarts` restarts are needed
/// within `period`.
///
/// The time that a group restart waits for siblings to stop does not count. A supervisor therefore
/// gives up on a child that fails at each start, however slowly the others stop. All other time
/// counts. Choose a `period` longer than `restarts` times the time that a child needs to fail: its
/// [`Backoff`](crate::Backoff), its start and, if it is a supervisor, the stops of its own
/// children. With a shorter period, a child that always fails is restarted forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intensity {
    /// The allowed number of restarts within one period. With 0, the supervisor gives up at the
    /// first failure.
    pub restarts: u32,
    /// The length of the sliding window.
    pub period: Duration,
}

impl Default for Intensity {
    /// OTP's default: 1 restart in 5 s.
    fn default() -> Self {
        Self { restarts: 1, period: Duration::from_secs(5) }
    }
}
