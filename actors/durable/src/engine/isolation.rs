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

/// A place in a count, until it is dropped.
pub(crate) type Permit = Arc<()>;

pub(crate) struct Isolation {
    started: Instant,
    /// The turns of mail that run, or are about to.
    turns: Permit,
    group: Permit,
    single: Permit,
    alone: Permit,
    admission: Mutex<()>,
}

impl Isolation {
    pub(crate) fn new(now: Instant) -> Self {
        let (turns, group, single, alone) = Default::default();
        Self { started: now, turns, group, single, alone, admission: Mutex::new(()) }
    }

    /// Counts a turn of mail.
    pub(crate) fn turn(&self) -> Permit {
        self.turns.clone()
    }

    /// Admits a letter with this number of unfinished turns, if there is room for it.
    pub(crate) fn admit(&self, unfinished: u8) -> Option<Permit> {
        let _admission = self.admission.lock();
        let (permit, most) = match unfinished {
            0 => return Some(Permit::default()),
            1 => (&self.group, GROUP_MAX),
            2 => (&self.single, 1),
            _ => (&self.alone, 1),
        };
        (count(permit) < most).then(|| permit.clone())
    }

    /// Returns whether other mail must wait, because a letter runs alone.
    pub(crate) fn is_closed(&self) -> bool {
        count(&self.alone) > 0
    }

    /// Returns whether the letter that runs alone can start. It counts as a turn itself.
    pub(crate) fn is_quiet(&self, now: Instant) -> bool {
        count(&self.turns) <= 1 && now >= self.started + AGE_MIN
    }
}

fn count(permit: &Permit) -> usize {
    Arc::strong_count(permit) - 1
}
