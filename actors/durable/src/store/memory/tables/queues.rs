//! The effects of the calls for the mail of single keys.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use super::{Budget, Kind, Tables};
use crate::store::queues::{ALL_KEYS, Crashes, Heads, Share, merged, start_of};
use crate::store::{Mailbox, NEVER, Place, Read, Waiting, shard_of};

#[expect(missing_docs, reason = "`Store` describes each of them")]
impl Tables {
    #[must_use]
    pub fn read_queues(&self, read: &Read, share: Share) -> Heads {
        let mut heads = Heads { snapshot: self.read(read), ..Heads::default() };
        let Some(kind) = self.kinds.get(read.kind) else { return heads };
        if kind.paused.contains(ALL_KEYS) {
            return Heads { paused: vec![ALL_KEYS.into()], ..heads };
        }
        heads.paused =
            read.skipped.iter().filter(|it| kind.paused.contains(*it)).cloned().collect();
        let mut passed: BTreeSet<_> = read.skipped.iter().cloned().collect();
        let (mut budget, mut complete) = (Budget::default(), 0);
        for (&shard, Mailbox { timed, plain, .. }) in read.mail.iter().zip(&mut heads.snapshot.mail)
        {
            if !budget.takes(0) {
                break;
            }
            complete += 1;
            let keys = kind.keys(shard, read).filter(|it| !kind.paused.contains(it));
            let first = Share { rows_max: 1, ..share };
            let has_mail = |key: &Arc<str>| !kind.queue(shard, key, read.now, first).is_empty();
            let keys = keys.filter(|it| passed.insert(it.clone())).filter(has_mail);
            let keys: Vec<_> = keys.take(read.mail_max).collect();
            for key in &keys {
                let share =
                    Share { rows_max: share.rows_max.min(read.mail_max / keys.len()), ..share };
                let queue = kind.queue(shard, key, read.now, share).into_iter();
                for row in queue.take_while(|it| budget.takes(it.mail.message.len())) {
                    if row.mail.due == 0 { plain.push(row) } else { timed.push(row) }
                }
            }
            heads.more.extend((keys.len() == read.mail_max || !budget.takes(0)).then_some(shard));
        }
        heads.snapshot.mail.truncate(complete);
        heads
    }

    pub fn pause(&mut self, kind: &str, key: &str) {
        self.kind_mut(kind).paused.insert(key.into());
    }

    pub fn resume(&mut self, kind: &str, key: &str) {
        self.kind_mut(kind).paused.remove(key);
    }

    #[must_use]
    pub fn paused(&self, kind: &str, after: Option<&str>, limit: usize) -> Vec<Arc<str>> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let keys = self.kinds.get(kind).into_iter().flat_map(|it| it.paused.range::<str, _>(range));
        keys.take(limit).cloned().collect()
    }

    #[must_use]
    pub fn is_paused(&self, kind: &str, key: &str) -> bool {
        self.kinds.get(kind).is_some_and(|it| it.paused.contains(key))
    }

    #[must_use]
    pub fn mail_of(&self, kind: &str, key: &str, limit: usize) -> Vec<Waiting> {
        let Some(kind) = self.kinds.get(kind) else { return Vec::new() };
        let mut budget = Budget::default();
        [(1, NEVER - 1), (0, 0), (NEVER, NEVER)]
            .into_iter()
            .flat_map(|(first, last)| kind.places(key, (first, i64::MIN), last).take(limit))
            .map(|it| Waiting { n: it.n, mail: kind.mail[&it].clone() })
            .take_while(|it| budget.takes(it.mail.message.len()))
            .collect()
    }

    pub fn reserve(&mut self, name: &str, now: i64, span: i64, wait_max: i64) -> i64 {
        let until = self.reserved.entry(name.into()).or_default();
        let wait = (*until - now).max(0);
        if wait <= wait_max {
            *until = now + wait + span;
        }
        wait
    }

    pub fn set_crashes(&mut self, kind: &str, counts: &[Crashes]) {
        let all = &mut self.kind_mut(kind).mail;
        for (place, id, crashes) in counts {
            if let Some(mail) = all.get_mut(place).filter(|it| it.id == *id) {
                mail.meta.crashes = *crashes;
            }
        }
    }

    pub fn set_keep_answers(&mut self, kind: &str, ms: i64) {
        self.kind_mut(kind).keep_answers = Some(ms);
    }

    #[must_use]
    pub fn keep_answers(&self, kind: &str) -> Option<i64> {
        self.kinds.get(kind)?.keep_answers
    }
}

impl Kind {
    /// Returns the places of a key's mail after a `due` and an `n`, up to a last `due`.
    pub(super) fn places(
        &self,
        key: &str,
        (due, n): (i64, i64),
        last: i64,
    ) -> impl Iterator<Item = Place> {
        let shard = shard_of(key);
        let range = (Bound::Excluded(Place { shard, due, n }), Bound::Unbounded);
        let places = self.keyed.get(&(shard, key.into())).into_iter();
        places.flat_map(move |it| it.range(range)).copied().take_while(move |it| it.due <= last)
    }

    /// Returns the keys of a shard's oldest mail. If there is more, all keys with mail follow.
    fn keys(&self, shard: u8, read: &Read) -> impl Iterator<Item = Arc<str>> {
        let all = merged(self.due(shard, 0..=0), self.due(shard, 1..=read.now));
        let oldest: Vec<_> = all.take(read.mail_max).map(|it| it.mail.key).collect();
        let has_more = oldest.len() == read.mail_max;
        let others = self.keyed.range((shard, ALL_KEYS.into())..).map(|(it, _)| it);
        let others = others.take_while(move |it| has_more && it.0 == shard);
        oldest.into_iter().chain(others.map(|(_, key)| key.clone()))
    }

    /// Returns the start of a key's queue.
    fn queue(&self, shard: u8, key: &Arc<str>, now: i64, share: Share) -> Vec<Waiting> {
        let places = &self.keyed[&(shard, key.clone())];
        let due = |due: RangeInclusive<i64>| {
            let places = places.range(Place { shard, due: *due.start(), n: i64::MIN }..);
            let places = places.take_while(move |it| it.due <= *due.end());
            places.map(|it| Waiting { n: it.n, mail: self.mail[it].clone() })
        };
        let is_held = share.in_order && due(1..=NEVER - 1).any(|it| it.mail.is_retry());
        let timed = due(1..=now).filter(|it| !is_held || it.mail.is_retry());
        start_of(share, due(0..=0).take_while(|_| !is_held), timed).collect()
    }
}
