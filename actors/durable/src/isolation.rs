//! The limits under which all kinds of a process run mail that may have killed earlier processes.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of unfinished turns after which mail runs alone. After one more it is a dead letter.
pub(crate) const ALONE: u8 = 3;

/// Maximum number of the running letters that have one unfinished turn.
const GROUP_MAX: usize = 32;

/// The age from which a process runs mail alone. One that fails at each start for another reason blames no mail.
const AGE_MIN: Duration = Duration::from_secs(5);

/// Maximum time for which a letter waits to be alone. Other mail then waits as long again for it.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A place in a count, until it is dropped.
pub(crate) type Permit = Arc<()>;

pub(crate) struct Isolation {
    started: Instant,
    /// The turns of mail that run, or are about to.
    turns: Permit,
    group: Permit,
    single: Permit,
    alone: Permit,
    /// The time at which the last letter began its wait to be alone. The lock also orders all admissions.
    alone_since: Mutex<Instant>,
}

impl Isolation {
    pub(crate) fn new(now: Instant) -> Self {
        let (turns, group, single, alone) = Default::default();
        Self { started: now, turns, group, single, alone, alone_since: Mutex::new(now) }
    }

    /// Counts a turn of mail.
    pub(crate) fn turn(&self) -> Permit {
        self.turns.clone()
    }

    /// Admits a letter with this number of unfinished turns, if there is room for it.
    pub(crate) fn admit(&self, unfinished: u8, now: Instant) -> Option<Permit> {
        let mut alone_since = self.alone_since.lock();
        match unfinished {
            0 => Some(Permit::default()),
            1 => (count(&self.group) < GROUP_MAX).then(|| self.group.clone()),
            2 => (count(&self.single) == 0).then(|| self.single.clone()),
            _ => (count(&self.alone) == 0 && now >= self.started + AGE_MIN).then(|| {
                *alone_since = now;
                self.alone.clone()
            }),
        }
    }

    /// Returns whether other mail must wait, because a letter runs alone.
    pub(crate) fn is_closed(&self, now: Instant) -> bool {
        count(&self.alone) > 0 && now < *self.alone_since.lock() + 2 * WAIT_MAX
    }

    /// Returns whether the letter that runs alone can start. It counts as a turn itself.
    pub(crate) fn is_quiet(&self, now: Instant) -> bool {
        count(&self.turns) <= 1 || now >= *self.alone_since.lock() + WAIT_MAX
    }
}

fn count(permit: &Permit) -> usize {
    Arc::strong_count(permit) - 1
}
