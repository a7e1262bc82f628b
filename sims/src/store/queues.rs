//! The calls for the mail of single keys.

use std::sync::Arc;

use umbel_durable::__private::{
    Erase, Erased, FeedProbe, Heads, MARK, NewError, Numbers, Part, Queues, Share,
};
use umbel_durable::store::{Read, Stored, Waiting, Which};

use super::data::Data;
use super::server::Access;
use super::{SimStore, wall_ms};

impl SimStore {
    fn write<T: Send + 'static>(
        &self,
        name: &'static str,
        kind: &str,
        effect: impl FnOnce(&mut Data, &str) -> T + Send + 'static,
    ) -> Stored<'_, T> {
        let kind = kind.to_owned();
        self.call((name, Access::Write), move |it| Ok(effect(it, &kind)))
    }
}

impl Queues for SimStore {
    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        let read = read.clone();
        self.shared.store().data.ledger.sees_time(self.place.machine, wall_ms(&self.clock));
        self.call(("read", Access::Read), move |it| Ok(it.read_queues(&read, share)))
    }

    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        let key = key.to_owned();
        self.write("pause", kind, move |it, kind| {
            it.tables_mut().pause(kind, &key);
            it.ledger.paused().insert((kind.into(), key));
        })
    }

    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        let key = key.to_owned();
        self.write("resume", kind, move |it, kind| {
            it.tables_mut().resume(kind, &key);
            it.ledger.paused().remove(&(kind.into(), key));
        })
    }

    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>> {
        let (kind, after) = (kind.to_owned(), after.map(str::to_owned));
        self.call(("paused", Access::Read), move |it| {
            Ok(it.tables().paused(&kind, after.as_deref(), limit))
        })
    }

    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool> {
        let (kind, key) = (kind.to_owned(), key.to_owned());
        self.call(("paused", Access::Read), move |it| Ok(it.tables().is_paused(&kind, &key)))
    }

    fn mail_of<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
        limit: usize,
    ) -> Stored<'a, Vec<Waiting>> {
        let (kind, key) = (kind.to_owned(), key.to_owned());
        self.call(("mail", Access::Read), move |it| Ok(it.tables().mail_of(&kind, &key, limit)))
    }

    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        let erase = erase.clone();
        self.call(("erase", Access::Write), move |it| {
            it.ledger.erases(erase.kind);
            if erase.part == Part::Events {
                it.feeds.of_store.purges(erase.kind, &erase.key);
            }
            it.tables_mut().erase(&erase)
        })
    }

    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64> {
        let (kind, ranges) = (kind.to_owned(), ranges.to_vec());
        self.call(("purged", Access::Read), move |it| Ok(it.tables().purged(&kind, &ranges)))
    }

    fn reserve<'a>(&'a self, name: &'a str, _: i64, span: i64, wait_max: i64) -> Stored<'a, i64> {
        // As a database does, the store uses one clock for all machines.
        let now = self.shared.now().as_micros() as i64;
        self.write("reserve", name, move |it, name| {
            it.ledger.controls.rated.extend(name.rsplit_once('/').map(|(kind, _)| kind.to_owned()));
            it.tables_mut().reserve(name, now, span, wait_max)
        })
    }

    fn set_errors<'a>(&'a self, kind: &'a str, errors: &'a [NewError]) -> Stored<'a, ()> {
        let errors = errors.to_vec();
        self.write("mark", kind, move |it, kind| {
            let mut texts = errors.iter().filter_map(|(.., error)| error.as_ref());
            it.ledger.controls.isolates |=
                texts.any(|it| matches!(it.rsplit_once(MARK), Some((_, "2"))));
            it.tables_mut().set_errors(kind, &errors);
        })
    }

    fn retry_in_place<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        self.write("retry", kind, move |it, kind| {
            it.ledger.end_dead(kind, which, true);
            it.tables_mut().retry_in_place(kind, which)
        })
    }

    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()> {
        self.write("options", kind, move |it, kind| it.tables_mut().set_keep_answers(kind, ms))
    }

    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>> {
        let kind = kind.to_owned();
        self.call(("options", Access::Read), move |it| Ok(it.tables().keep_answers(&kind)))
    }
}
