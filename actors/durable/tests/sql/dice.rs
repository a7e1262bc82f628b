//! Random arguments for the calls of a store. They are few, so that calls often meet, and most are valid.

use std::collections::BTreeSet;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use umbel::durable::store::{
    Commit, EventRow, Fence, Forgotten, Mail, Meta, NEVER, NewReceipt, Posted, Read, Receipt,
    State, Waiting, shard_of,
};

use crate::calls::trace;

pub(crate) const KINDS: [&str; 2] = ["order", "Zoë's \\ $1"];

/// Texts that SQL, JSON or a collation could change, confuse or take for a number.
const NAMES: [&str; 10] =
    ["a", "A", "a ", "7", "07", "null", "it's \\' $2; --", "\"[1]\"\n", "é", "\u{1F980}"];

const VALUES: [&str; 10] = [
    "null",
    "1.0",
    "1e400",
    "18446744073709551615",
    "\"\"",
    "\"it's \\\\ \\\" $1 \\u00e9 \\\\u0000 \u{1F980}\"",
    "{\"b\":1, \"a\":2,\"a\":3}",
    "[]",
    "true",
    "-0",
];

pub(crate) struct Dice {
    random: StdRng,
    /// The names, and further keys in the shard of the first one.
    keys: Vec<Arc<str>>,
}

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        let near = (0..).map(|it| format!("k{it}")).filter(|it| shard_of(it) == shard_of(NAMES[0]));
        let keys = NAMES.into_iter().map(Arc::from).chain(near.take(4).map(Arc::from)).collect();
        Self { random: StdRng::seed_from_u64(seed), keys }
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.random.random_range(0..bound)
    }

    pub(crate) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(crate) fn number(&mut self) -> i64 {
        self.random.random()
    }

    pub(crate) fn time(&mut self) -> i64 {
        self.random.random_range(1..8)
    }

    pub(crate) fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| items[self.below(items.len())].clone())
    }

    pub(crate) fn kind(&mut self) -> &'static str {
        KINDS[usize::from(self.one_in(4))]
    }

    pub(crate) fn key(&mut self) -> Arc<str> {
        let at = self.below(self.keys.len());
        self.keys[at].clone()
    }

    /// Returns the shards that have keys, in ascending order.
    pub(crate) fn all_shards(&self) -> Vec<u8> {
        Vec::from_iter(self.keys.iter().map(|it| shard_of(it)).collect::<BTreeSet<_>>())
    }

    /// Returns at least one shard, in ascending order.
    pub(crate) fn shards(&mut self) -> Vec<u8> {
        Vec::from_iter((0..=self.below(4)).map(|_| shard_of(&self.key())).collect::<BTreeSet<_>>())
    }

    fn name(&mut self) -> Arc<str> {
        NAMES[self.below(NAMES.len())].into()
    }

    fn value(&mut self) -> Arc<str> {
        VALUES[self.below(VALUES.len())].into()
    }

    fn some<T>(&mut self, most: usize, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(most + 1)).map(|_| make(self)).collect()
    }

    pub(crate) fn read(&mut self, kind: &'static str) -> Read {
        let mut mail = if self.one_in(4) { self.shards() } else { self.all_shards() };
        let first = self.below(mail.len());
        mail.rotate_left(first);
        mail.retain(|_| !self.one_in(8));
        Read {
            kind,
            stamps: if self.one_in(8) { Vec::new() } else { self.shards() },
            states: self.some(6, Self::key),
            receipts: self.some(20, |it| (it.key(), it.name())),
            mail,
            skipped: self.some(3, Self::key),
            now: self.time(),
            mail_max: 1 + self.below(4),
        }
    }

    /// Returns a commit on shards that are held, or were held. `waiting` is mail that the kind has or had.
    pub(crate) fn commit(
        &mut self,
        kind: &'static str,
        held: &[Fence],
        waiting: &[Waiting],
    ) -> Commit {
        let mut commit = Commit { kind, stamp: self.number(), ..Commit::default() };
        for &Fence { shard, stamp, version, events: last } in held {
            let events = last + self.below(4) as u64;
            commit.shards.push(Fence { shard, stamp, version: version + 1, events });
            commit.events.extend((last + 1..=events).map(|number| EventRow {
                shard,
                number,
                key: self.key(),
                at: self.time(),
                json: self.value(),
            }));
        }
        for it in waiting {
            if self.one_in(6) {
                commit.taken.push((it.place(), it.mail.id ^ i64::from(self.one_in(30))));
            }
        }
        commit.forgotten = self.some(2, |it| match it.pick(waiting).filter(|_| !it.one_in(3)) {
            Some(Waiting { mail, .. }) => Forgotten { key: mail.key, name: mail.name },
            None => Forgotten { key: it.key(), name: it.one_in(2).then(|| it.name()) },
        });
        for key in BTreeSet::from_iter(self.some(4, Self::key)) {
            let format = [1, 2, i32::MAX.cast_unsigned()][self.below(3)];
            commit.states.push((key, State { format, json: self.value() }));
        }
        commit.mail = self.some(6, |it| Posted { kind: it.kind(), mail: it.mail() });
        commit.receipts = self.some(3, |it| NewReceipt {
            key: it.key(),
            id: it.name(),
            receipt: Receipt { digest: it.number(), answer: it.value() },
            until: it.time(),
        });
        commit
    }

    pub(crate) fn mail(&mut self) -> Mail {
        let mut meta = Meta::default();
        meta.trace = self.one_in(4).then(|| Arc::new(trace()));
        meta.is_buffered = self.one_in(4);
        meta.is_postponed = self.one_in(8);
        meta.crashes = [0, 0, 1, 4][self.below(4)];
        Mail {
            id: self.number(),
            key: self.key(),
            message: self.value(),
            name: self.one_in(3).then(|| self.name()),
            repeat: self.one_in(4).then(|| self.name()),
            sent: self.time(),
            due: [0, 0, self.time(), self.time(), NEVER][self.below(5)],
            attempts: [0, 3, u32::MAX][self.below(3)],
            error: self.one_in(3).then(|| self.value()),
            meta,
        }
    }
}
