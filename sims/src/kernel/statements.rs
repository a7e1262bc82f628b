//! The faults of the store, as the statements of SQLite meet them.

use std::time::Duration;

use super::{Caller, Kernel, TICK, Wait};
use crate::own_sql::{is_own, is_own_write};
use crate::process_fault::Point;
use crate::store::Access;
use crate::turns::FAILS;

/// A statement that begins.
pub(crate) struct Statement<'a> {
    pub(crate) sql: &'a str,
    pub(crate) is_read_only: bool,
    /// The access of the transaction that is open, if there is one.
    pub(crate) transaction: Option<Access>,
}

impl Statement<'_> {
    /// Returns whether a failure leaves the transaction as the program expects it.
    ///
    /// SQLite would end a transaction in which a write fails, and commit each later statement by itself. So such a
    /// write succeeds, and the commit fails.
    fn can_fail(&self) -> bool {
        let word = self.sql.trim_start().get(.."ROLLBACK".len());
        self.transaction.is_none()
            || self.is_read_only && !word.is_some_and(|it| it.eq_ignore_ascii_case("ROLLBACK"))
    }

    pub(crate) fn access(&self) -> Access {
        if self.is_read_only { self.transaction.unwrap_or(Access::Read) } else { Access::Write }
    }
}

impl Caller {
    /// Takes the time of a statement. Returns `false` if it has to fail.
    pub(crate) fn runs(&self, statement: &Statement<'_>) -> bool {
        let Kernel { shared, place, .. } = &*self.kernel;
        shared.store().databases.are_used = true;
        let is_own_write = is_own_write(statement.sql);
        if is_own_write {
            shared.turns().statement(place.machine, statement.sql);
        }
        // A process that stood still in a transaction would keep the file's only lock from all others.
        if statement.transaction.is_none()
            && is_own_write
            && shared.turns().scheduler.reaches(Point::BeforeWrite, place.machine, &[])
        {
            self.sleep(TICK);
        }
        if !self.meets_faults() || !statement.can_fail() {
            return true;
        }
        if statement.transaction.is_none() {
            let extra = shared.store().extra_time();
            self.wait_during_faults(extra);
        }
        let refusal = shared.store().refusal(place.machine, statement.access());
        let Some(refusal) = refusal else { return true };
        self.wait_during_faults(refusal.delay().unwrap_or_default());
        let why = refusal.error();
        shared.network().note(format_args!("m{} store: a statement: {why}", place.machine));
        if is_own(statement.sql) {
            shared.turns().statement(place.machine, &format!("{FAILS} {}", statement.sql));
        }
        false
    }

    /// Notes a commit that has taken effect. Returns `false` if it `can_fail`, and has to fail all the same.
    pub(crate) fn has_committed(&self, can_fail: bool) -> bool {
        let Kernel { shared, place, .. } = &*self.kernel;
        shared.store().databases.commits_to_files += 1;
        let is_lost = can_fail && self.meets_faults() && {
            let mut store = shared.store();
            store.refusal(place.machine, Access::Read).is_some()
                || store.loses_commit(place.machine)
        };
        if is_lost {
            shared
                .network()
                .note(format_args!("m{} store: the answer to a commit is lost", place.machine));
        }
        !is_lost
    }

    /// The threads of a process that has ended only finish their work.
    fn meets_faults(&self) -> bool {
        self.kernel.shared.store().databases.files_have_faults && self.kernel.runtime().is_ok()
    }

    fn wait_during_faults(&self, time: Duration) {
        if !time.is_zero() {
            let shared = self.kernel.shared.clone();
            self.wait(Wait::new(Some(time), move || shared.faults_over()));
        }
    }
}
