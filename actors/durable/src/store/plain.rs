//! The queues of a store that has only the required calls.

use std::sync::Arc;

use umbel_actors::System;

use super::queues::{Erase, Erased, Heads, NewError, Numbers, Queues, Share};
use super::{Mailbox, Read, Snapshot, Store, StoreError, Stored, Waiting, Which, done};
use crate::limits::millis;

/// The adapter for a store without [`Store::queues`]. It refuses the calls that need further tables or indexes.
pub(crate) struct PlainQueues {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) system: System,
}

impl Queues for PlainQueues {
    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        if share.in_order {
            return unsupported();
        }
        Box::pin(async { Ok(heads_of(read, self.store.read(read).await?)) })
    }

    fn retry_in_place<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.store.retry(kind, which, millis(self.system.clock().now()))
    }

    fn with_pauses(&self, _: Vec<String>) -> Stored<'_, Vec<String>> {
        done(Vec::new())
    }

    fn purged<'a>(&'a self, _: &'a str, _: &'a [Numbers]) -> Stored<'a, u64> {
        done(0)
    }

    fn set_errors<'a>(&'a self, _: &'a str, _: &'a [NewError]) -> Stored<'a, ()> {
        done(())
    }

    fn keep_answers<'a>(&'a self, _: &'a str) -> Stored<'a, Option<i64>> {
        done(None)
    }

    fn set_keep_answers<'a>(&'a self, _: &'a str, _: i64) -> Stored<'a, ()> {
        unsupported()
    }

    fn pause<'a>(&'a self, _: &'a str, _: &'a str) -> Stored<'a, ()> {
        unsupported()
    }

    fn resume<'a>(&'a self, _: &'a str, _: &'a str) -> Stored<'a, ()> {
        unsupported()
    }

    fn paused<'a>(&'a self, _: &'a str, _: Option<&'a str>, _: usize) -> Stored<'a, Vec<Arc<str>>> {
        unsupported()
    }

    fn is_paused<'a>(&'a self, _: &'a str, _: &'a str) -> Stored<'a, bool> {
        unsupported()
    }

    fn mail_of<'a>(&'a self, _: &'a str, _: &'a str, _: usize) -> Stored<'a, Vec<Waiting>> {
        unsupported()
    }

    fn erase<'a>(&'a self, _: &'a Erase) -> Stored<'a, Erased> {
        unsupported()
    }

    fn reserve<'a>(&'a self, _: &'a str, _: i64, _: i64, _: i64) -> Stored<'a, i64> {
        unsupported()
    }
}

/// Returns the error of a call that needs the store's own queues.
pub(crate) fn lacks_queues() -> StoreError {
    let why = "this call needs `MemoryStore`, or a `SqlStore` whose migration has finished";
    StoreError::Unavailable(why.into())
}

fn unsupported<'a, T>() -> Stored<'a, T> {
    Box::pin(async { Err(lacks_queues()) })
}

/// Returns the result of a read, less the mail that unread mail may have to precede.
fn heads_of(read: &Read, mut snapshot: Snapshot) -> Heads {
    if snapshot.is_cut() && snapshot.mail.len() > 1 {
        // The last shard has had only the rest of the room. It is read again.
        snapshot.mail.pop();
    }
    let (is_cut, mut more) = (snapshot.is_cut(), Vec::new());
    for (number, Mailbox { timed, plain, .. }) in read.mail.iter().zip(&mut snapshot.mail) {
        let end = |list: &[Waiting], is_cut| {
            list.last().filter(|_| is_cut || list.len() >= read.mail_max).map(|it| it.mail.time())
        };
        let (last_due, last_sent) = (end(timed, false), end(plain, is_cut));
        more.extend((is_cut || last_due.or(last_sent).is_some()).then_some(*number));
        let is_early = |it: &&Waiting| last_due.is_none_or(|due| it.mail.sent <= due);
        plain.truncate(plain.iter().take_while(is_early).count());
        if let Some(sent) = last_sent.filter(|_| !plain.is_empty()) {
            timed.retain(|it| it.mail.due < sent);
        }
    }
    Heads { snapshot, more, paused: Vec::new(), is_plain: true }
}
